/** Replaces in `text` the login of each URL that is among `args`, also if JSON has escaped it. */
export function hideLogins(text: string, args: readonly string[]): string {
  let hidden = text
  for (const arg of args) {
    const login = /cassios?:\/*(.*:.*@)/is.exec(arg)?.[1]
    if (login === undefined) continue
    hidden = hidden.replaceAll(JSON.stringify(login).slice(1, -1), '***@').replaceAll(login, '***@')
  }
  return hidden
}
