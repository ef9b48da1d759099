import { invalid } from '@cassiopeia/protocol'

/** The address of a Redis, and the number of a database. */
export interface SourceAddress {
  readonly host: string
  readonly port: number
  readonly database: number
  readonly isEncrypted: boolean
  /** Undefined means the user `default`, as in other clients. */
  readonly user: string | undefined
}

const PORT_DEFAULT = 6_379
/** Also accepts valkey://, which clients of Valkey use. */
const SCHEME = /^(?:redis|valkey)(s?):\/\//i

export function isSourceUrl(text: string): boolean {
  return SCHEME.test(text)
}

/**
 * Parses `redis://[USER@]HOST[:PORT][/DATABASE]`; `rediss` means TLS. Pure.
 *
 * @throws CassioError CASSIO_INVALID. Its message never repeats the URL, which may contain a
 *   password.
 */
export function readSourceUrl(text: string): SourceAddress {
  const url = URL.canParse(text) ? new URL(text) : undefined
  if (
    url === undefined ||
    url.hostname === '' ||
    url.port === '0' ||
    url.search !== '' ||
    url.hash !== ''
  ) {
    throw invalid(
      'this is not the address of a Redis; expected redis://[USER@]HOST[:PORT][/DATABASE]',
    )
  }
  if (url.password !== '') {
    throw invalid(
      'the URL contains a password, which other users can read in the list of processes',
      'Remove it. Set the variable REDISCLI_AUTH, or give a file with --password-file.',
    )
  }
  const [, database = '0'] = /^\/?(\d{1,9})?\/?$/.exec(url.pathname) ?? [undefined, 'none']
  if (database === 'none') {
    throw invalid(
      'after the port there can only be the number of a database, as in redis://HOST:6379/0',
    )
  }
  return {
    host: url.hostname.replace(/^\[(.*)\]$/, '$1'),
    port: url.port === '' ? PORT_DEFAULT : Number(url.port),
    database: Number(database),
    isEncrypted: SCHEME.exec(text)![1] !== '',
    user: url.username === '' ? undefined : decodeURIComponent(url.username),
  }
}

/** The address as messages show it: `redis://10.0.0.5:6379/0`. */
export function formatSource({ host, port, database, isEncrypted }: SourceAddress): string {
  const name = host.includes(':') ? `[${host}]` : host
  return `${isEncrypted ? 'rediss' : 'redis'}://${name}:${port}/${database}`
}
