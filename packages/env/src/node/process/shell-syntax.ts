import { IS_WINDOWS } from '../platform'

/** Writes the commands that messages suggest. A `value` comes from `variable` or `fileText`. */
export interface ShellSyntax {
  /** Names the shell after a heading such as 'for HTTP'. Empty if there is no doubt about it. */
  readonly note: string
  /** Quotes a path or a name, if it needs quotes. */
  word(text: string): string
  variable(name: string): string
  /** The text of a file, without its last line end. */
  fileText(path: string): string
  withVariable(name: string, value: string, command: string): string
  /** Calls curl with a bearer token, which does not appear in the arguments of a process. */
  curlWithToken(value: string, caPath: string, url: string): string
}

export const POSIX_SHELL: ShellSyntax = {
  note: '',
  word: (text) => (/^[\w./:@%+=,-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`),
  variable: (name) => `"$${name}"`,
  fileText: (path) => `"$(cat ${POSIX_SHELL.word(path)})"`,
  withVariable: (name, value, command) => `${name}=${value} ${command}`,
  curlWithToken: (value, caPath, url) =>
    `printf 'Authorization: Bearer %s' ${value} | ` +
    `curl -sS --cacert ${POSIX_SHELL.word(caPath)} -H @- ${url}`,
}

/** Words suit both cmd.exe and PowerShell. All else is for PowerShell. */
export const WINDOWS_SHELL: ShellSyntax = {
  note: ', in PowerShell',
  word(text) {
    if (/^[\w./\\:+=-]+$/.test(text)) return text
    // PowerShell would expand these between double quotes. cmd.exe knows no single quotes.
    if (/[$`]/.test(text)) return `'${text.replaceAll("'", "''")}'`
    // A program takes a backslash before a quote for an escape.
    return `"${text.replace(/\\+$/, '$&$&').replaceAll('"', '""')}"`
  },
  variable: (name) => `$env:${name}`,
  fileText: (path) => `(Get-Content -Raw -LiteralPath ${WINDOWS_SHELL.word(path)}).Trim()`,
  withVariable: (name, value, command) => `$env:${name} = ${value}; ${command}`,
  // `curl` alone is another command in PowerShell 5. Windows' curl asks for a list of revoked
  // certificates, which a cluster's own CA does not publish.
  curlWithToken: (value, caPath, url) =>
    `'Authorization: Bearer ' + ${value} | ` +
    `curl.exe -sS --ssl-no-revoke --cacert ${WINDOWS_SHELL.word(caPath)} -H '@-' ${url}`,
}

export const SYSTEM_SHELL: ShellSyntax = IS_WINDOWS ? WINDOWS_SHELL : POSIX_SHELL

/** Quotes a word for the system's shell. */
export function shellWord(text: string): string {
  return SYSTEM_SHELL.word(text)
}
