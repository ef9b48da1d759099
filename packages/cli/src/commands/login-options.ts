import type { VerbOption } from '../verbs/verb'

/** The flags for a command's login and TLS. `commands/credentials` reads them. Pure. */
export const LOGIN_OPTIONS: readonly VerbOption[] = Object.freeze([
  {
    name: 'user',
    value: 'NAME',
    summary: 'log in as this user instead of with the secret (env: CASSIO_USER)',
  },
  {
    name: 'password-file',
    value: 'PATH',
    summary:
      "file with the user's password; without one, a terminal asks for it " +
      '(env: CASSIO_PASSWORD_FILE, CASSIO_PASSWORD)',
  },
  {
    name: 'token-file',
    value: 'PATH',
    summary: 'log in with the token in this file (env: CASSIO_TOKEN_FILE, CASSIO_TOKEN)',
  },
  { name: 'tls', summary: 'never connect in plain text (env: CASSIO_TLS=required)' },
  {
    name: 'tls-ca',
    value: 'PATH',
    summary: "the CAs of the nodes' certificates; cassio cert ca prints them (env: CASSIO_TLS_CA)",
  },
  {
    name: 'tls-cert',
    value: 'PATH',
    summary: 'client certificate, which logs in the user that it names (env: CASSIO_TLS_CERT)',
  },
  { name: 'tls-key', value: 'PATH', summary: 'its private key (env: CASSIO_TLS_KEY)' },
  {
    name: 'tls-servername',
    value: 'NAME',
    summary: "the name in the nodes' certificates, if not their hosts (env: CASSIO_TLS_SERVERNAME)",
  },
])

/** All flags that say how to reach a cluster. */
export const CONNECT_OPTIONS: readonly VerbOption[] = Object.freeze([
  { name: 'contact', value: 'HOST:PORT', summary: '' },
  { name: 'config', value: 'FILE', summary: '' },
  { name: 'datacenter', value: 'NAME', summary: '' },
  { name: 'failover', value: 'NAMES', summary: '' },
  { name: 'secret-file', value: 'PATH', summary: '' },
  ...LOGIN_OPTIONS,
])

/** Turns `--user ryan get KEY` into `get --user ryan KEY`, as other tools accept that order. */
export function withCommandFirst(args: readonly string[]): readonly string[] {
  let at = 0
  for (;;) {
    const [flag, inline] = args[at]?.split('=') ?? []
    const option = CONNECT_OPTIONS.find(({ name }) => flag === `--${name}`)
    if (option === undefined) break
    at += option.value === undefined || inline !== undefined ? 1 : 2
  }
  if (at === 0 || at >= args.length) return args
  return [args[at]!, ...args.slice(0, at), ...args.slice(at + 1)]
}
