import { CELL_HEADER_BYTES, cellKeyLength, compareRanges, keyHash } from '@cassiopeia/protocol'

/** Below this size a JavaScript loop is quicker than a call into native code. */
const LOOP_BYTES_MAX = 64

export function sameBytes(
  a: Buffer,
  aFrom: number,
  b: Buffer,
  bFrom: number,
  length: number,
): boolean {
  if (length > LOOP_BYTES_MAX)
    return compareRanges(a, aFrom, aFrom + length, b, bFrom, bFrom + length) === 0
  for (let i = 0; i < length; i += 1) {
    if (a[aFrom + i] !== b[bFrom + i]) return false
  }
  return true
}

/** Compares two ranges of bytes as `Buffer.compare` does. */
export function compareBytes(
  a: Buffer,
  aFrom: number,
  aTo: number,
  b: Buffer,
  bFrom: number,
  bTo: number,
): number {
  const length = Math.min(aTo - aFrom, bTo - bFrom)
  if (length > LOOP_BYTES_MAX) return compareRanges(a, aFrom, aTo, b, bFrom, bTo)
  for (let i = 0; i < length; i += 1) {
    const difference = a[aFrom + i]! - b[bFrom + i]!
    if (difference !== 0) return difference
  }
  return aTo - aFrom - (bTo - bFrom)
}

/**
 * The length of the prefix that two ranges of bytes share.
 * @param known The number of bytes that the ranges are already known to share.
 * @param length The length of the shorter range.
 */
export function sharedBytes(
  a: Buffer,
  aFrom: number,
  b: Buffer,
  bFrom: number,
  known: number,
  length: number,
): number {
  let i = known
  while (i < length && a[aFrom + i] === b[bFrom + i]) i += 1
  return i
}

/** The longest prefix that all keys from `lower` to below `upper` share. */
export function commonPrefix(lower: Buffer, upper: Buffer | undefined): Buffer {
  let length = 0
  while (length < lower.length && lower[length] === upper?.[length]) length += 1
  // If `upper` is `lower` with the last byte raised by one, the range's keys begin with `lower`.
  const isPrefix = length + 1 === lower.length && upper?.length === lower.length
  return isPrefix && upper[length] === lower[length]! + 1 ? lower : lower.subarray(0, length)
}

/** Keys usually differ early, so a loop compares this many bytes before native code takes over. */
const KEY_LOOP_BYTES_MAX = 48

/** Compares the keys of two cells as `Buffer.compare` does: negative, 0 or positive. */
export function compareCellKeys(a: Buffer, aAt: number, b: Buffer, bAt: number): number {
  const aLength = cellKeyLength(a, aAt)
  const bLength = cellKeyLength(b, bAt)
  const common = aLength < bLength ? aLength : bLength
  const aFrom = aAt + CELL_HEADER_BYTES
  const bFrom = bAt + CELL_HEADER_BYTES
  const looped = common < KEY_LOOP_BYTES_MAX ? common : KEY_LOOP_BYTES_MAX
  for (let i = 0; i < looped; i += 1) {
    const difference = a[aFrom + i]! - b[bFrom + i]!
    if (difference !== 0) return difference
  }
  if (looped === common) return aLength - bLength
  return compareRanges(a, aFrom + looped, aFrom + aLength, b, bFrom + looped, bFrom + bLength)
}

/** Maps the key `bytes[from..to)`, whose `keyHash` is `hash`, to its partition. */
export type PartitionOf = (hash: number, bytes: Uint8Array, from: number, to: number) => number

export function cellPartition(
  partitionOf: PartitionOf,
  hash: number,
  cell: Buffer,
  at: number,
): number {
  const keyAt = at + CELL_HEADER_BYTES
  return partitionOf(hash, cell, keyAt, keyAt + cellKeyLength(cell, at))
}

export function cellKeyHash(cell: Buffer, at: number): number {
  const keyAt = at + CELL_HEADER_BYTES
  return keyHash(cell, keyAt, keyAt + cellKeyLength(cell, at))
}

/** The number of key bytes that `headOf` packs into a number. */
const HEAD_BYTES = 4
/** Flipping this bit maps unsigned integers to signed ones, in order. V8 keeps those unboxed. */
const SIGN = 0x8000_0000

/** Packs the first 4 bytes of `bytes[from..to)`, zero-padded, into a number with the same order. */
export function headOf(bytes: Buffer, from: number, to: number): number {
  let head = 0
  for (let at = from; at < from + HEAD_BYTES; at += 1)
    head = (head << 8) | (at < to ? bytes[at]! : 0)
  return head ^ SIGN
}
