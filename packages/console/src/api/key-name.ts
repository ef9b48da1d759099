/** A key as the API writes it: text, or base64 in `$bytes` if the key is not valid UTF-8. */
export type KeyName = string | { readonly $bytes: string }

/**
 * The key as part of a URL's path. Slashes are escaped as well, as browsers would resolve `..`
 * between them. Pure.
 */
export function escapeKey(key: KeyName): string {
  if (typeof key === 'string') return encodeURIComponent(key)
  return Array.from(atob(key.$bytes), (byte) => `%${hexOf(byte.charCodeAt(0))}`).join('')
}

/** Browsers remove the keys `.` and `..` from a URL's path, even when they are escaped. */
export function isUnaddressable(key: KeyName): boolean {
  return key === '.' || key === '..'
}

/** The key for display; bytes that are not text are shown as `\xFF`. */
export function showKey(key: KeyName): string {
  if (typeof key === 'string') return key
  return Array.from(atob(key.$bytes), (character) => {
    const byte = character.charCodeAt(0)
    return byte >= 0x20 && byte < 0x7f ? character : `\\x${hexOf(byte)}`
  }).join('')
}

export function isSameKey(one: KeyName | undefined, other: KeyName | undefined): boolean {
  return one !== undefined && other !== undefined && escapeKey(one) === escapeKey(other)
}

function hexOf(byte: number): string {
  return byte.toString(16).toUpperCase().padStart(2, '0')
}
