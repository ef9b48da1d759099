import { fast1a32, fast1a52 } from 'fnv-plus'
import type { KeyHash } from './units'

const NO_BYTES: Uint8Array = Buffer.alloc(0)

/**
 * Presents a range of bytes to `fnv-plus` as a string with one character for each byte. The library
 * takes only strings, and reads only their `length` and `charCodeAt`. Making a real string for each
 * key would more than double the cost of hashing a short one.
 */
class ByteString {
  bytes = NO_BYTES
  start = 0
  length = 0

  charCodeAt(index: number): number {
    return this.bytes[this.start + index]!
  }
}

const shared = new ByteString()

function stringOf(bytes: Uint8Array, start: number, end: number): string {
  shared.bytes = bytes
  shared.start = start
  shared.length = end - start
  return shared as unknown as string
}

/**
 * The hash of a key: 64-bit FNV-1a over `bytes[start..end)`, xor-folded to 52 bits so that it is a
 * safe integer. Placement and SSTables depend on it, so it must never change. The range is not
 * checked against the length of `bytes`.
 *
 * A process hashes the key of a request once, and passes the hash on with the key.
 *
 * @returns 0 to 2^52 − 1.
 * @see draft-eastlake-fnv, sections 2 to 5 (FNV-1a, xor-folding)
 */
export function keyHash(bytes: Uint8Array, start: number, end: number): KeyHash {
  const hash = fast1a52(stringOf(bytes, start, end))
  // The key may lie in a large buffer, which must not stay alive.
  shared.bytes = NO_BYTES
  return hash
}

/** 32-bit FNV-1a over `bytes[start..end)`, as a signed integer. Stored data depends on it. */
export function shortHash(bytes: Uint8Array, start: number, end: number): number {
  const hash = fast1a32(stringOf(bytes, start, end))
  shared.bytes = NO_BYTES
  return hash | 0
}

/** Like {@link shortHash}, over the UTF-16 code units of a text. */
export function shortTextHash(text: string): number {
  return fast1a32(text) | 0
}
