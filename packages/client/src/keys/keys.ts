import { isUtf8 } from 'node:buffer'
import { isUint8Array } from 'node:util/types'
import { CassioError, encodeText, KEY_BYTES_MAX, keyLengthError } from '@cassiopeia/protocol'

/**
 * A key of 1 to 65,535 bytes. Text stands for its UTF-8 bytes, so `'a'` and `Buffer.from('a')` are
 * the same key. Text with a lone surrogate is refused.
 */
export type Key = string | Uint8Array

/**
 * @returns a copy of the key's bytes.
 * @throws TypeError when `key` is neither text nor bytes; CassioError CASSIO_INVALID if it is
 *   empty, CASSIO_KEY_TOO_LARGE above 65,535 bytes.
 */
export function encodeKey(key: Key): Buffer {
  const bytes = keyBytes(key, 'key')
  if (bytes.length === 0 || bytes.length > KEY_BYTES_MAX) throw keyLengthError(bytes.length)
  return bytes
}

/**
 * Encodes a prefix or a bound of a range. Unlike a key, either may be empty: an empty bound is
 * below every key, and an empty prefix matches every key.
 */
export function encodeBound(bound: Key, name = 'prefix'): Buffer {
  const bytes = keyBytes(bound, name)
  if (bytes.length <= KEY_BYTES_MAX) return bytes
  throw new CassioError(
    'CASSIO_KEY_TOO_LARGE',
    `${name} has ${bytes.length} bytes; keys have at most ${KEY_BYTES_MAX}`,
  )
}

function keyBytes(key: Key, what: string): Buffer {
  if (typeof key === 'string') return encodeText(key, 'key')
  if (isUint8Array(key)) return Buffer.from(key)
  throw new TypeError(`the ${what} must be a string, Buffer or Uint8Array, not ${describe(key)}`)
}

function describe(value: unknown): string {
  return value === null ? 'null' : typeof value
}

/**
 * Decodes a key as UTF-8. Invalid UTF-8 is refused, as a lossy decoding would name another key.
 * @throws CassioError CASSIO_INVALID.
 */
export function decodeTextKey(bytes: Buffer): string {
  const text = bytes.toString('utf8')
  if (!text.includes('\ufffd') || isUtf8(bytes)) return text
  throw new CassioError(
    'CASSIO_INVALID',
    `the key ${bytes.toString('hex', 0, 64)} (hex) is not UTF-8 text; ` +
      "use keyEncoding: 'buffer' to list such keys",
  )
}
