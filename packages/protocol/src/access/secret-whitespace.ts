/**
 * Finds white space at the ends of a secret. Editors and shells leave it there unnoticed, and it
 * changes the secret. Secrets are never trimmed, because some clusters rely on such ones. Pure.
 */

const NAMES: Readonly<Record<string, string>> = Object.freeze({
  ' ': 'a space',
  '\t': 'a tab',
  '\n': 'a line break',
  '\r': 'the line end of an old Mac',
  '\r\n': 'a line break of Windows',
})

/** @returns for example 'ends with a space'; undefined if there is no white space at the ends. */
export function whitespaceIn(secret: string): string | undefined {
  const start = /^\s+/.exec(secret)?.[0]
  const end = /\s+$/.exec(secret)?.[0]
  if (start === undefined && end === undefined) return undefined
  const parts = [start && `begins with ${nameOf(start)}`, end && `ends with ${nameOf(end)}`]
  return parts.filter((part) => part !== undefined).join(' and ')
}

function nameOf(space: string): string {
  return NAMES[space] ?? 'white space'
}

/**
 * Finds out whether two secrets differ only in white space.
 * @param isOther Tests whether a text is the other secret, which the caller may not have as text.
 * @returns `whitespaceIn`'s description of each secret; undefined if the secrets are equal, or
 * differ in more than white space.
 */
export function whitespaceDifference(
  secret: string,
  isOther: (text: string) => boolean,
): { readonly own: string; readonly other: string } | undefined {
  const bare = secret.trim()
  const likely = ['', ...Object.keys(NAMES), '\n\n', '\r\n\r\n'].map((end) => `${bare}${end}`)
  const other = [...likely, ` ${bare}`].find((text) => text !== secret && isOther(text))
  if (other === undefined) return undefined
  return { own: whitespaceIn(secret) ?? NONE, other: whitespaceIn(other) ?? NONE }
}

const NONE = 'has none'
