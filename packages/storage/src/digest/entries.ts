import {
  CELL_STAMP_AT,
  cellKey,
  compareStamps,
  crc32,
  hasGivenStamp,
  STAMP_BYTES,
  stampMs,
  VOTE_BYTES,
  writeVote,
} from '@cassiopeia/protocol'
import { countsIn, isDeadIn } from './digest-builder'

/**
 * An entry describes a key's newest version to another replica, without the value:
 *
 *   0  u16  key length
 *   2  u8   1: dead, which means a tombstone or an expired value
 *   3  16 B stamp
 *  19  u32  CRC-32 over value, kind and expiry; 0 unless the client gave the stamp
 *  23  key
 */
const ENTRY_HEADER_BYTES = 23
const FLAGS_AT = 2
const STAMP_AT = 3
const CHECKSUM_AT = STAMP_AT + STAMP_BYTES
const DEAD = 1

/**
 * Whether a cell is listed when replicas compare their keys. A cell with a stamp above `cutoffMs`
 * is listed, because it may supersede a cell of another replica. A dead cell with a stamp up to
 * `provenMs` is not listed, because another replica may have purged it.
 */
export function isListed(
  cell: Buffer,
  at: number,
  cutoffMs: number,
  provenMs: number,
  judgedMs: number = cutoffMs,
): boolean {
  const isNew = stampMs(cell, at + CELL_STAMP_AT) > cutoffMs
  return isNew || countsIn(cell, at, cutoffMs, provenMs, judgedMs)
}

/** Encodes the cell at `at` as an entry. See `DigestRequest` for `judgedMs`. */
export function entryOf(cell: Buffer, at: number, judgedMs: number): Buffer {
  const key = cellKey(cell, at)
  const dead = isDeadIn(cell, at, judgedMs)
  const entry = Buffer.allocUnsafe(ENTRY_HEADER_BYTES + key.length)
  entry.writeUInt16BE(key.length, 0)
  entry[FLAGS_AT] = dead ? DEAD : 0
  const stampAt = at + CELL_STAMP_AT
  cell.copy(entry, STAMP_AT, stampAt, stampAt + STAMP_BYTES)
  entry.writeUInt32BE(hasGivenStamp(cell, at) && !dead ? checksumOf(cell, at) : 0, CHECKSUM_AT)
  key.copy(entry, ENTRY_HEADER_BYTES)
  return entry
}

/** Tells apart two cells with the same stamp. A vote summarises a cell's header and value. */
function checksumOf(cell: Buffer, at: number): number {
  const vote = Buffer.allocUnsafe(VOTE_BYTES)
  writeVote(vote, 0, cell, at)
  return crc32(vote)
}

/** Splits entries that lie back to back. @throws RangeError when the last one is incomplete. */
export function splitEntries(bytes: Buffer): Buffer[] {
  const entries: Buffer[] = []
  for (let at = 0; at < bytes.length; ) {
    const rest = bytes.length - at
    const size = rest < ENTRY_HEADER_BYTES ? rest + 1 : ENTRY_HEADER_BYTES + bytes.readUInt16BE(at)
    if (size > rest) throw new RangeError('an entry is cut off')
    entries.push(bytes.subarray(at, at + size))
    at += size
  }
  return entries
}

export function entryKey(entry: Buffer): Buffer {
  return entry.subarray(ENTRY_HEADER_BYTES)
}

export function entryStampMs(entry: Buffer): number {
  return stampMs(entry, STAMP_AT)
}

export function hasSameStamp(a: Buffer, b: Buffer): boolean {
  return compareStamps(a, STAMP_AT, b, STAMP_AT) === 0
}

/**
 * Orders two versions of a key as `reconcile` does, but from their entries alone.
 * @returns NaN if only their values can decide which is newer.
 */
export function compareVersions(a: Buffer, b: Buffer): number {
  const byStamp = compareStamps(a, STAMP_AT, b, STAMP_AT)
  if (byStamp !== 0) return byStamp
  // A client has used one stamp for two values, so the values decide. This holds even if one
  // version is marked dead: a value counts as dead some time before it expires, and until it
  // expires it can still lose to a greater value.
  if (a.readUInt32BE(CHECKSUM_AT) !== b.readUInt32BE(CHECKSUM_AT)) return Number.NaN
  if (a[FLAGS_AT] === b[FLAGS_AT]) return 0
  // The same write, but one replica already counts it as expired. The dead version wins.
  return a[FLAGS_AT] === DEAD ? 1 : -1
}
