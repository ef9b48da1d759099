import {
  copyBytes,
  readUint16,
  readUint32,
  readUint48,
  writeUint16,
  writeUint32,
  writeUint48,
} from '../common/bytes'
import { compareRanges } from '../common/compare-ranges'
import { compareStamps } from './stamp'

/**
 * A cell is one version of one key. It is encoded once, by the SDK or node that creates it. The
 * same bytes are sent to the replicas, and stored in their commit logs and memtables.
 *
 *  0  u32  size of the whole cell, this header included
 *  4  u16  key length, 1 to 65,535
 *  6  u8   flags: 1 tombstone, 2 expires, 4 the client gave the stamp, 16 written by a SERIAL
 *          operation, 32 locked by a transaction, 64 locked and without a value
 *  7  u8   kind of value: `ValueKind`
 *  8  16 B stamp
 * 24 u48 expiry, milliseconds since the Unix epoch; 0 unless the value expires 30 u16 bytes of the
 * SERIAL record; 0 unless a SERIAL operation has written the cell 32 key, value (none in a
 * tombstone), SERIAL record
 *
 * Big-endian. The SERIAL record is the history of the key's atomic (SERIAL) operations.
 * @see docs/internals/formats/cell.md
 */
export const CELL_HEADER_BYTES = 32
export const CELL_STAMP_AT = 8
const KEY_LENGTH_AT = 4
const FLAGS_AT = 6
const KIND_AT = 7
const EXPIRY_AT = 24
const RECORD_BYTES_AT = 30

export const KEY_BYTES_MAX = 65_535
/** The default and the upper limit of a node's option `valueBytesMax`. */
export const VALUE_BYTES_DEFAULT = 1024 * 1024
export const VALUE_BYTES_MAX = 16 * 1024 * 1024
/**
 * A hash, list, set, sorted set or stream may be this large even if `valueBytesMax` is lower,
 * because users cannot split such a value. The limit is no higher because each change rewrites the
 * whole value, which would then take the nodes more than a tenth of a second.
 */
export const DATA_TYPE_BYTES_MAX = 4 * 1024 * 1024
export const EXPIRY_MS_MAX = 2 ** 48 - 1

/**
 * `locked` means that a transaction is about to change the key. The lock must not be purged or
 * expire, so a locked cell has neither the flag `tombstone` nor `expires`. Instead `absent` says
 * that the key has no value, and an expiry is stored without its flag.
 */
export const CellFlag = Object.freeze({
  tombstone: 1,
  expires: 2,
  clientStamp: 4,
  serial: 16,
  locked: 32,
  absent: 64,
})
/**
 * A cell flag that occurs only in PUT requests. If `expires` is also set, the expiry field is a
 * point in time instead of a time to live. If not, the value never expires, even if its keyspace
 * has a time to live. The coordinator removes the flag. Nodes that do not know the flag refuse the
 * request.
 */
export const ABSOLUTE_EXPIRY_FLAG = 8
/**
 * A cell flag that occurs only in a replica's page of keys (`PageParams.marksSerial`). It says that
 * the stored cell has the flag `serial`, which a cell without its record cannot have.
 */
export const WAS_SERIAL_FLAG = 8
const ALL_FLAGS =
  CellFlag.tombstone |
  CellFlag.expires |
  CellFlag.clientStamp |
  CellFlag.serial |
  CellFlag.locked |
  CellFlag.absent
/** The flags that only cells written by SERIAL operations have. */
const SERIAL_FLAGS = CellFlag.serial | CellFlag.locked | CellFlag.absent | WAS_SERIAL_FLAG

export const ValueKind = Object.freeze({
  bytes: 0,
  text: 1,
  messagePack: 2,
  /** Written by a client without types: text if the bytes are UTF-8, otherwise bytes. */
  untyped: 3,
  /**
   * A hash, list, set, sorted set or stream of a Redis client:
   * docs/internals/formats/data-types.md.
   */
  dataType: 4,
})
/**
 * The kind of the header cell of a large collection, whose elements are separate cells. It is not
 * in `ValueKind`, because only nodes may write it: docs/internals/formats/collections.md.
 */
export const HEADER_KIND = 5
export type ValueKind = (typeof ValueKind)[keyof typeof ValueKind] | typeof HEADER_KIND

type CellValue = { bytes: Buffer; kind: ValueKind; expiryMs: number }

/** How large a value of this kind may be. */
export function valueBytesMax(kind: number, maxValueBytes: number): number {
  if (kind === HEADER_KIND) return VALUE_BYTES_MAX
  return kind === ValueKind.dataType ? Math.max(DATA_TYPE_BYTES_MAX, maxValueBytes) : maxValueBytes
}

export function cellBytes(keyBytes: number, valueBytes: number): number {
  return CELL_HEADER_BYTES + keyBytes + valueBytes
}

/**
 * Writes a cell to `target[at]`, with an empty stamp and no expiry. The caller sets both. `target`
 * must have space for `cellBytes(…)`.
 * @returns the cell's size.
 */
export function writeCell(
  target: Buffer,
  at: number,
  key: Uint8Array,
  value: Uint8Array,
  flags: number,
  kind: number,
): number {
  const size = cellBytes(key.length, value.length)
  writeUint32(target, at, size)
  writeUint16(target, at + KEY_LENGTH_AT, key.length)
  target[at + FLAGS_AT] = flags
  target[at + KIND_AT] = kind
  for (let i = CELL_STAMP_AT; i < CELL_HEADER_BYTES; i += 4) writeUint32(target, at + i, 0)
  target.set(key, at + CELL_HEADER_BYTES)
  target.set(value, at + CELL_HEADER_BYTES + key.length)
  return size
}

/**
 * Like `writeCell`, for a value without flags. The stamp's bytes are undefined until the caller
 * sets them. Key and value are `source[keyFrom..keyTo)` and `source[valueFrom..valueTo)`.
 */
export function writeCellParts(
  target: Buffer,
  at: number,
  source: Buffer,
  keyFrom: number,
  keyTo: number,
  valueFrom: number,
  valueTo: number,
  kind: number,
): number {
  const keyAt = at + CELL_HEADER_BYTES
  const valueAt = keyAt + keyTo - keyFrom
  const size = valueAt + valueTo - valueFrom - at
  writeUint32(target, at, size)
  writeUint16(target, at + KEY_LENGTH_AT, keyTo - keyFrom)
  target[at + FLAGS_AT] = 0
  target[at + KIND_AT] = kind
  // The expiry and the size of the SERIAL record.
  writeUint32(target, at + EXPIRY_AT, 0)
  writeUint32(target, at + EXPIRY_AT + 4, 0)
  copyBytes(source, keyFrom, keyTo, target, keyAt)
  copyBytes(source, valueFrom, valueTo, target, valueAt)
  return size
}

export function cellSize(cell: Buffer, at: number): number {
  return readUint32(cell, at)
}

export function setCellSize(cell: Buffer, at: number, size: number): void {
  writeUint32(cell, at, size)
}

export function cellKeyLength(cell: Buffer, at: number): number {
  return readUint16(cell, at + KEY_LENGTH_AT)
}

export function setCellKeyLength(cell: Buffer, at: number, length: number): void {
  writeUint16(cell, at + KEY_LENGTH_AT, length)
}

export function cellFlags(cell: Buffer, at: number): number {
  return cell[at + FLAGS_AT]!
}

export function setCellFlags(cell: Buffer, at: number, flags: number): void {
  cell[at + FLAGS_AT] = flags
}

export function cellKind(cell: Buffer, at: number): ValueKind {
  return cell[at + KIND_AT] as ValueKind
}

export function setCellKind(cell: Buffer, at: number, kind: ValueKind): void {
  cell[at + KIND_AT] = kind
}

export function cellExpiryMs(cell: Buffer, at: number): number {
  return readUint48(cell, at + EXPIRY_AT)
}

export function setCellExpiryMs(cell: Buffer, at: number, expiryMs: number): void {
  writeUint48(cell, at + EXPIRY_AT, expiryMs)
}

/** Gives an expiry time to a cell that has none yet. */
export function expireCell(cell: Buffer, at: number, expiryMs: number): void {
  cell[at + FLAGS_AT]! |= CellFlag.expires
  setCellExpiryMs(cell, at, expiryMs)
}

export function isTombstone(cell: Buffer, at: number): boolean {
  return (cell[at + FLAGS_AT]! & CellFlag.tombstone) !== 0
}

export function isOrWasSerial(cell: Buffer, at: number): boolean {
  return (cell[at + FLAGS_AT]! & (CellFlag.serial | WAS_SERIAL_FLAG)) !== 0
}

export function isLocked(cell: Buffer, at: number): boolean {
  return (cell[at + FLAGS_AT]! & CellFlag.locked) !== 0
}

/**
 * Whether the value has expired. An expired cell counts as a tombstone with the same stamp.
 * @param wallMs The wall clock of the node that decides.
 */
export function isExpired(cell: Buffer, at: number, wallMs: number): boolean {
  return (cell[at + FLAGS_AT]! & CellFlag.expires) !== 0 && cellExpiryMs(cell, at) <= wallMs
}

/** Whether a cell is a tombstone or has expired. A locked cell is neither: see `liveValueOf`. */
export function isDead(cell: Buffer, at: number, wallMs: number): boolean {
  return isTombstone(cell, at) || isExpired(cell, at, wallMs)
}

/** Whether a cell's value is the header of a large collection. */
export function isHeaderCell(cell: Buffer, at: number): boolean {
  return cell[at + KIND_AT] === HEADER_KIND
}

/**
 * Returns a cell's value as a view, also if the cell is locked. Returns undefined if the key is
 * deleted, or has expired by `wallMs`. By default nothing has expired.
 */
export function liveValueOf(cell: Buffer, at: number, wallMs = 0): CellValue | undefined {
  if ((cellFlags(cell, at) & (CellFlag.tombstone | CellFlag.absent)) !== 0) return undefined
  const expiryMs = cellExpiryMs(cell, at)
  if (expiryMs !== 0 && expiryMs <= wallMs) return undefined
  return { bytes: cellValue(cell, at), kind: cellKind(cell, at), expiryMs }
}

/** The key as a view, not a copy. It is valid as long as the cell's buffer keeps these bytes. */
export function cellKey(cell: Buffer, at: number): Buffer {
  const from = at + CELL_HEADER_BYTES
  return cell.subarray(from, from + cellKeyLength(cell, at))
}

/** Up to this length a loop is faster than a call of native code. */
const LOOP_BYTES_MAX = 48

/** @returns below 0, 0 or above 0, if the cell's key is below, equal to or above `key`. */
export function compareKeyOf(cell: Buffer, at: number, key: Buffer): number {
  const from = at + CELL_HEADER_BYTES
  const length = cellKeyLength(cell, at)
  const common = Math.min(length, key.length)
  if (common > LOOP_BYTES_MAX) return compareRanges(cell, from, from + length, key, 0, key.length)
  for (let i = 0; i < common; i += 1) {
    const difference = cell[from + i]! - key[i]!
    if (difference !== 0) return difference
  }
  return length - key.length
}

/** Whether the cell's key begins with `prefix`. A mismatch usually costs one comparison. */
export function keyBeginsWith(cell: Buffer, at: number, prefix: Buffer): boolean {
  const from = at + CELL_HEADER_BYTES
  for (let i = 0; i < prefix.length; i += 1) if (cell[from + i] !== prefix[i]) return false
  return cellKeyLength(cell, at) >= prefix.length
}

/** The value as a view, not a copy. */
export function cellValue(cell: Buffer, at: number): Buffer {
  return cell.subarray(cellValueAt(cell, at), cellValueEnd(cell, at))
}

export function cellValueAt(cell: Buffer, at: number): number {
  return at + CELL_HEADER_BYTES + cellKeyLength(cell, at)
}

export function cellValueEnd(cell: Buffer, at: number): number {
  return at + cellSize(cell, at) - cellRecordBytes(cell, at)
}

/** The size of the SERIAL record at the end of the cell. */
export function cellRecordBytes(cell: Buffer, at: number): number {
  return readUint16(cell, at + RECORD_BYTES_AT)
}

export function setCellRecordBytes(cell: Buffer, at: number, bytes: number): void {
  writeUint16(cell, at + RECORD_BYTES_AT, bytes)
}

/**
 * Checks the layout of an untrusted cell, which must fill `cell[at..end)` exactly.
 * @returns undefined if it is valid, otherwise what is wrong with it.
 */
export function cellFault(
  cell: Buffer,
  at: number,
  end: number,
  extraFlags = 0,
): string | undefined {
  if (end - at < CELL_HEADER_BYTES) return 'cell is shorter than its header'
  if (cellSize(cell, at) !== end - at) return 'cell size does not match its message'
  const keyLength = cellKeyLength(cell, at)
  const flags = cellFlags(cell, at)
  const recordBytes = cellRecordBytes(cell, at)
  const valueBytes = end - at - CELL_HEADER_BYTES - keyLength - recordBytes
  if (keyLength === 0) return 'key is empty'
  if (valueBytes < 0) return 'key or SERIAL record is longer than the cell'
  if ((flags & ~(ALL_FLAGS | extraFlags)) !== 0) return 'unknown cell flags'
  if (cellKind(cell, at) > HEADER_KIND) return 'unknown kind of value'
  if ((flags & (CellFlag.tombstone | CellFlag.absent)) !== 0 && valueBytes > 0) {
    return 'tombstone carries a value'
  }
  if ((flags & CellFlag.locked) === 0) {
    if ((flags & CellFlag.absent) !== 0) return 'the cell has no value, and no lock'
    if (((flags & CellFlag.expires) !== 0) !== cellExpiryMs(cell, at) > 0) {
      return 'expiry and its flag disagree'
    }
  } else if (
    (flags & (CellFlag.tombstone | CellFlag.expires | CellFlag.serial)) !==
    CellFlag.serial
  ) {
    return 'flags of a locked cell disagree'
  }
  if (((flags & CellFlag.serial) !== 0) !== recordBytes > 0) {
    return 'SERIAL record and its flag disagree'
  }
  return undefined
}

/**
 * Decides which of two versions of a key is kept: the one with the larger stamp. Clients may give
 * two versions the same stamp. Then a tombstone wins, else the larger value, else the cell whose
 * remaining header bytes are larger. This is a total order, so keeping the larger version is
 * commutative, associative and idempotent.
 * @returns below 0, 0 or above 0, if `a` loses, is the same cell, or wins.
 */
export function reconcile(a: Buffer, aAt: number, b: Buffer, bAt: number): number {
  const byStamp = compareStamps(a, aAt + CELL_STAMP_AT, b, bAt + CELL_STAMP_AT)
  if (byStamp !== 0) return byStamp
  const byTombstone = Number(isTombstone(a, aAt)) - Number(isTombstone(b, bAt))
  if (byTombstone !== 0) return byTombstone
  // Replicas mostly hold the same cell, so scans get here for every key. Allocate nothing.
  const aValueAt = aAt + CELL_HEADER_BYTES + cellKeyLength(a, aAt)
  const bValueAt = bAt + CELL_HEADER_BYTES + cellKeyLength(b, bAt)
  const aEnd = aAt + cellSize(a, aAt)
  const bEnd = bAt + cellSize(b, bAt)
  if (aEnd > aValueAt || bEnd > bValueAt) {
    const byValue = compareRanges(a, aValueAt, aEnd, b, bValueAt, bEnd)
    if (byValue !== 0) return byValue
  }
  for (let i = FLAGS_AT; i < CELL_HEADER_BYTES; i += 1) {
    const difference = a[aAt + i]! - b[bAt + i]!
    if (difference !== 0) return difference
  }
  return 0
}

/** A copy of the cell without its value, for answers that contain only keys. */
export function cellWithoutValue(cell: Buffer, at: number): Buffer {
  const size = CELL_HEADER_BYTES + cellKeyLength(cell, at)
  const copy = Buffer.from(cell.subarray(at, at + size))
  becomeKeyOnly(copy, 0, size)
  return copy
}

/** Corrects a cell's header after the caller has dropped everything behind the key. */
export function becomeKeyOnly(cell: Buffer, at: number, size: number): void {
  setCellSize(cell, at, size)
  becomePlain(cell, at)
}

/** Corrects a cell's header after the caller has dropped the SERIAL record. */
export function becomePlain(cell: Buffer, at: number): void {
  const flags = cellFlags(cell, at)
  setCellRecordBytes(cell, at, 0)
  let plain = flags & ~SERIAL_FLAGS
  if ((flags & CellFlag.locked) !== 0) {
    if ((flags & CellFlag.absent) !== 0) {
      plain |= CellFlag.tombstone
      setCellExpiryMs(cell, at, 0)
    } else if (cellExpiryMs(cell, at) > 0) plain |= CellFlag.expires
  }
  setCellFlags(cell, at, plain)
}
