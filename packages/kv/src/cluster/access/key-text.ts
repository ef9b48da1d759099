import { isUtf8 } from 'node:buffer'

const BYTES_SHOWN = 120

/**
 * Returns the beginning of a key as one line of text, for errors and the audit log. Control
 * characters and backslashes are written as `\xNN`, and so are bytes above 127 that are not UTF-8.
 */
export function keyText(key: Uint8Array): string {
  const isText = isUtf8(key)
  let end = Math.min(key.length, BYTES_SHOWN)
  while (isText && end < key.length && (key[end]! & 0xc0) === 0x80) end -= 1
  const text = Buffer.from(key.subarray(0, end)).toString(isText ? 'utf8' : 'latin1')
  const hex = (char: string) => `\\x${char.charCodeAt(0).toString(16).padStart(2, '0')}`
  const shown = text.replace(isText ? /[\p{Cc}\\]/gu : /[^ -[\]-~]/g, hex)
  return end < key.length ? `${shown}…` : shown
}
