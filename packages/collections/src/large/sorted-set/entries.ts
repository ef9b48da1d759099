import { copyBytes } from '@cassiopeia/protocol'
import type { ScoredMember } from '../../scored-items'
import { inconsistent } from '../collection'

/**
 * A member of a sorted set with its score, as stored in the order tree (`order-tree.ts`). An entry
 * may also be a buffered change, which adds or removes the member. The member is `bytes[from, to)`,
 * because creating a Buffer view per entry would cost more than reading the page.
 *
 * Stored as: float64 score; one byte with the member's length and the `REMOVED` bit; the length as
 * u32 if that byte says `LONG`; the member.
 */
export interface Entry {
  readonly score: number
  readonly bytes: Buffer
  readonly from: number
  readonly to: number
  /** -1 for a change that removes the entry, else 1. */
  readonly sign: number
}

export const SCORE_BYTES = 8
const HEAD_BYTES = SCORE_BYTES + 1
const REMOVED = 0x80
const LONG = 0x7f

export const NOTHING: Buffer = Buffer.alloc(0)
/** No entry is below this one. */
export const LOWEST: Entry = entryOf(Number.NEGATIVE_INFINITY, NOTHING)

export function entryOf(score: number, member: Buffer, sign = 1): Entry {
  // Adding 0 turns -0 into 0. Small sorted sets do the same.
  return { score: score + 0, bytes: member, from: 0, to: member.length, sign }
}

export function scoredOf({ score, bytes, from, to }: Entry): ScoredMember {
  return { member: bytes.subarray(from, to), score }
}

/** Returns how much an entry adds to `Collection.bytes`. */
export function sizeOf({ from, to }: Entry): number {
  return SCORE_BYTES + to - from
}

/** Compares by score, then by the member's bytes. */
export function compareEntries(a: Entry, b: Entry): number {
  if (a.score !== b.score) return a.score < b.score ? -1 : 1
  const same = commonLength(a, b)
  const isPrefix = a.from + same === a.to || b.from + same === b.to
  return isPrefix ? sizeOf(a) - sizeOf(b) : a.bytes[a.from + same]! - b.bytes[b.from + same]!
}

function commonLength(a: Entry, b: Entry): number {
  const shorter = Math.min(a.to - a.from, b.to - b.from)
  let same = 0
  while (same < shorter && a.bytes[a.from + same] === b.bytes[b.from + same]) same += 1
  return same
}

/** Returns a separator: `below` < result <= `above`, with the shortest possible member. */
export function separatorOf(below: Entry, above: Entry): Entry {
  const length = below.score === above.score ? commonLength(below, above) + 1 : 0
  return entryOf(above.score, above.bytes.subarray(above.from, above.from + length))
}

/**
 * Applies changes to sorted entries. An entry is only added if it is absent, and only removed if it
 * is present. So the order of the changes does not matter: the `sign`s of a stored entry and of its
 * changes add up to 1 if the entry remains, and to 0 if not.
 * @param changes Is sorted in place.
 */
export function applied(entries: Entry[], changes: Entry[]): Entry[] {
  if (changes.length === 0) return entries
  changes.sort(compareEntries)
  const result: Entry[] = []
  let at = 0
  for (let i = 0; i < changes.length; ) {
    const first = changes[i]!
    while (at < entries.length && compareEntries(entries[at]!, first) < 0) {
      result.push(entries[at++]!)
    }
    const isStored = at < entries.length && compareEntries(entries[at]!, first) === 0
    let sum = first.sign + (isStored ? entries[at++]!.sign : 0)
    for (i += 1; i < changes.length && compareEntries(changes[i]!, first) === 0; i += 1) {
      sum += changes[i]!.sign
    }
    if (sum === 1) result.push(first.sign === 1 ? first : { ...first, sign: 1 })
    else if (sum !== 0) throw inconsistent()
  }
  while (at < entries.length) result.push(entries[at++]!)
  return result
}

export function storedBytesOf({ from, to }: Entry): number {
  return HEAD_BYTES + (to - from < LONG ? 0 : 4) + to - from
}

export function storedBytesOfAll(entries: readonly Entry[]): number {
  let bytes = 0
  for (const entry of entries) bytes += storedBytesOf(entry)
  return bytes
}

/** @returns the offset after the entry. */
export function writeEntry(target: Buffer, at: number, entry: Entry): number {
  const length = entry.to - entry.from
  target.writeDoubleBE(entry.score, at)
  target[at + SCORE_BYTES] = Math.min(length, LONG) | (entry.sign < 0 ? REMOVED : 0)
  const from = length < LONG ? at + HEAD_BYTES : target.writeUInt32BE(length, at + HEAD_BYTES)
  copyBytes(entry.bytes, entry.from, entry.to, target, from)
  return from + length
}

/** Returns a new buffer with the bytes of `earlier`, followed by the encoded `entries`. */
export function encodeEntries(entries: readonly Entry[], earlier: Buffer = NOTHING): Buffer {
  const bytes = Buffer.allocUnsafe(earlier.length + storedBytesOfAll(entries))
  bytes.set(earlier)
  let at = earlier.length
  for (const entry of entries) at = writeEntry(bytes, at, entry)
  return bytes
}

/** Decodes the entry at offset `at`. The next entry begins at the result's `to`. */
export function readEntry(bytes: Buffer, at: number): Entry {
  const head = bytes[at + SCORE_BYTES] ?? 0
  const isLong = (head & LONG) === LONG
  const from = at + HEAD_BYTES + (isLong ? 4 : 0)
  if (from > bytes.length) throw inconsistent()
  const to = from + (isLong ? bytes.readUInt32BE(from - 4) : head & LONG)
  if (to > bytes.length) throw inconsistent()
  return { score: bytes.readDoubleBE(at), bytes, from, to, sign: head < REMOVED ? 1 : -1 }
}

export function decodeEntries(bytes: Buffer): Entry[] {
  const entries: Entry[] = []
  for (let at = 0; at < bytes.length; ) {
    const entry = readEntry(bytes, at)
    entries.push(entry)
    at = entry.to
  }
  return entries
}
