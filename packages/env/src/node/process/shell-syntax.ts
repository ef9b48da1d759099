import { IS_WINDOWS } from '../platform'

/**
 * Formats the shell commands that our messages suggest. Each `value` parameter below is a shell
 * expression, as returned by the methods `variable` and `fileText`.
 */
export interface ShellSyntax {
  /** Text that names the shell, to append to a heading such as 'for HTTP'. Empty for POSIX. */
  readonly note: string
  /** Quotes a path or a name, if it needs quotes. */
  word(text: string): string
  variable(name: string): string
  /** Returns an expression for a file's text, without its last line end. */
  fileText(path: string): string
  withVariable(name: string, value: string, command: string): string
  /** Returns a curl command that keeps the bearer token out of the process's arguments. */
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

/** `word` suits both cmd.exe and PowerShell. The other methods are only for PowerShell. */
export const WINDOWS_SHELL: ShellSyntax = {
  note: ', in PowerShell',
  word(text) {
    if (/^[\w./\\:+=-]+$/.test(text)) return text
    // PowerShell expands $ and ` in double quotes. Single quotes stop that, but fail in cmd.exe.
    if (/[$`]/.test(text)) return `'${text.replaceAll("'", "''")}'`
    // Write trailing backslashes twice, or the program would read them as escaping the quote.
    return `"${text.replace(/\\+$/, '$&$&').replaceAll('"', '""')}"`
  },
  variable: (name) => `$env:${name}`,
  fileText: (path) => `(Get-Content -Raw -LiteralPath ${WINDOWS_SHELL.word(path)}).Trim()`,
  withVariable: (name, value, command) => `$env:${name} = ${value}; ${command}`,
  // In PowerShell 5, `curl` without `.exe` is another command. `--ssl-no-revoke` is needed because
  // Windows' curl asks for a revocation list, which a cluster's own CA does not publish.
  curlWithToken: (value, caPath, url) =>
    `'Authorization: Bearer ' + ${value} | ` +
    `curl.exe -sS --ssl-no-revoke --cacert ${WINDOWS_SHELL.word(caPath)} -H '@-' ${url}`,
}

export const SYSTEM_SHELL: ShellSyntax = IS_WINDOWS ? WINDOWS_SHELL : POSIX_SHELL

export function shellWord(text: string): string {
  return SYSTEM_SHELL.word(text)
}
