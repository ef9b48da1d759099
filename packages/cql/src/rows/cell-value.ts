import {
  copyBytes,
  readUint32,
  SWEPT_FLAG,
  setCellSize,
  TRIMMED_VERSION,
  writeUint32,
  writeVarint,
} from '@cassiopeia/protocol'
import { BufferView, readLong, writeLong } from '../common/bytes'
import { CqlError, CqlErrorCode } from '../common/errors'
import type { Entry } from './row'
import { keyEndOf } from './row-key'
import { ENTRY_CODES } from './shape'

/**
 * The value of a row's cell. A *count* has 7 bits in each byte, the lowest first.
 *
 *    0  u8   the format's version, 1; or `TRIMMED_VERSION`, which is never stored
 *    1  u8   flags: 1 a sweep has written the cell, 2 clustering values follow
 *    2  i64  the timestamp
 *   10       with flag 2: the count of clustering values, and each one's length and bytes
 *            the entries, each after its code in `ENTRY_CODES`:
 *
 *   delete   nothing
 *   marker   state
 *   value    column, state, value
 *   clear    column, u8 0 if the collection is replaced or 1 if it is deleted
 *   element  column, the length and the bytes of the path, state, value
 *
 * A *state* is 0; or 1 and the expiry as u32; or 2 for null, and then no value follows. A value has
 * its length plus 1, or 0 in the last entry, and its bytes.
 *
 * Recent cells with the same key and timestamp have the same stamp, and then the store keeps the
 * one with the larger bytes. With this layout that is Cassandra's choice for one column.
 * @see docs/internals/formats/rows.md
 */
const VERSION = 1
const HAS_CLUSTERING = 2
const TIMESTAMP_AT = 2
const FIXED_BYTES = 10
const State = Object.freeze({ lasting: 0, expiring: 1, null: 2 })
const EXPIRY_MAX = 0xffff_ffff
/** The `valueLength` of null. */
export const NULL_LENGTH = -1

const DELETE: Entry = Object.freeze({ kind: 'delete' })
const LASTING_MARKER: Entry = Object.freeze({ kind: 'marker', expiry: 0 })

export interface CellContent {
  readonly timestamp: bigint
  /** In the order of `sortedEntries`. No entry hides another. */
  readonly entries: readonly Entry[]
  /** The clustering values as they were written, if the key does not preserve them. */
  readonly clustering: readonly Buffer[] | undefined
  /** A sweep has removed entries, so the cell's shape may refer to more than the entries do. */
  readonly isSwept: boolean
}

/** Returns the timestamp of a cell that is neither a header nor a tombstone. */
export function timestampOfCell(cell: Buffer): bigint {
  return readLong(cell, valueAtOf(cell) + TIMESTAMP_AT)
}

/** Returns the offset of the timestamp in a cell; -1 if the value has an unknown format. */
export function timestampAtOf(cell: Buffer): number {
  const at = keyEndOf(cell)
  return isKnownFormat(cell, at) ? at + TIMESTAMP_AT : -1
}

/** Returns the number that is closest to `timestampOfCell`. */
export function microsOfCell(cell: Buffer): number {
  const at = valueAtOf(cell) + TIMESTAMP_AT
  return (readUint32(cell, at) | 0) * 2 ** 32 + readUint32(cell, at + 4)
}

/**
 * Decodes a cell that is neither a header nor a tombstone. The result has views of the cell.
 * @throws CqlError if the value has an unknown format.
 */
export function contentOfCell(cell: Buffer): CellContent {
  const reader = new EntryReader(cell)
  const entries: Entry[] = []
  while (reader.next()) entries.push(reader.entry())
  const isSwept = (cell[keyEndOf(cell) + 1]! & SWEPT_FLAG) !== 0
  return { timestamp: reader.timestamp, entries, clustering: reader.clustering, isSwept }
}

/** Returns a cell with the same key and stamp, and a part of the content: see `row-trimmer.ts`. */
export function trimmedCell(cell: Buffer, content: CellContent): Buffer {
  const valueAt = keyEndOf(cell)
  const trimmed = Buffer.allocUnsafe(valueAt + contentBytes(content))
  copyBytes(cell, 0, valueAt, trimmed, 0)
  setCellSize(trimmed, 0, writeContent(trimmed, valueAt, content))
  trimmed[valueAt] = TRIMMED_VERSION
  return trimmed
}

export function contentBytes({ entries, clustering }: CellContent): number {
  let bytes = FIXED_BYTES
  if (clustering !== undefined) {
    bytes += countBytes(clustering.length)
    for (const { length } of clustering) bytes += countBytes(length) + length
  }
  for (let i = 0; i < entries.length; i += 1) {
    const entry = entries[i]!
    bytes += 1
    if (entry.kind === 'delete') continue
    if (entry.kind === 'marker') bytes += entry.expiry === 0 ? 1 : 5
    else if (entry.kind === 'clear') bytes += countBytes(entry.column) + 1
    else {
      bytes += countBytes(entry.column) + 1
      if (entry.kind === 'element') bytes += countBytes(entry.path.length) + entry.path.length
      if (entry.value === null) continue
      const { length } = entry.value
      bytes += (entry.expiry === 0 ? 0 : 4) + length
      bytes += i === entries.length - 1 ? 1 : countBytes(length + 1)
    }
  }
  return bytes
}

/** Writes `contentBytes(content)` bytes. @returns the offset behind them. */
export function writeContent(target: Buffer, from: number, content: CellContent): number {
  const { entries, clustering } = content
  target[from] = VERSION
  target[from + 1] = (content.isSwept ? SWEPT_FLAG : 0) | (clustering ? HAS_CLUSTERING : 0)
  let at = writeLong(target, from + TIMESTAMP_AT, content.timestamp)
  if (clustering !== undefined) {
    at = writeVarint(target, at, clustering.length)
    for (const value of clustering) at = writeBytes(target, at, value.length, value)
  }
  for (let i = 0; i < entries.length; i += 1) {
    const entry = entries[i]!
    target[at++] = ENTRY_CODES[entry.kind]
    if (entry.kind === 'delete') continue
    if (entry.kind === 'marker') {
      at = writeExpiry(target, at, entry.expiry)
      continue
    }
    at = writeVarint(target, at, entry.column)
    if (entry.kind === 'clear') {
      target[at++] = entry.isReplaced ? 0 : 1
      continue
    }
    if (entry.kind === 'element') at = writeBytes(target, at, entry.path.length, entry.path)
    if (entry.value === null) target[at++] = State.null
    else {
      const count = i === entries.length - 1 ? 0 : entry.value.length + 1
      at = writeBytes(target, writeExpiry(target, at, entry.expiry), count, entry.value)
    }
  }
  return at
}

/**
 * Walks over the entries of a cell that is neither a header nor a tombstone, without an object for
 * each. The constructor and `next` throw a CqlError if the value has an unknown format.
 */
export class EntryReader {
  /** See `CellContent.clustering`. */
  readonly clustering: readonly Buffer[] | undefined = undefined
  /** These describe the current entry, as far as its kind has them. `code` is of `ENTRY_CODES`. */
  code = 0
  column = 0
  expiry = 0
  path: Buffer | undefined = undefined
  /** The value lies in the cell. Its length is `NULL_LENGTH` for null, and 0 in a marker. */
  valueAt = 0
  valueLength = 0
  /** Set by a merge whose result has an entry of this cell. */
  isUsed = false
  private at: number
  private exactTimestamp: bigint | undefined = undefined
  /** The cell's memory and its offset there, once a view was needed. */
  private memory: ArrayBufferLike | undefined = undefined
  private offset = 0

  constructor(readonly cell: Buffer) {
    const from = valueAtOf(cell)
    this.at = from + FIXED_BYTES
    if ((cell[from + 1]! & HAS_CLUSTERING) === 0) return
    const values: Buffer[] = []
    for (let left = this.count(); left > 0; left -= 1) values.push(this.countedBytes())
    this.clustering = values
  }

  get timestamp(): bigint {
    this.exactTimestamp ??= timestampOfCell(this.cell)
    return this.exactTimestamp
  }

  /** Whether the next entry is a delete. Such an entry is always the first of its cell. */
  get isAtDelete(): boolean {
    return this.at < this.cell.length && this.cell[this.at] === ENTRY_CODES.delete
  }

  /** Moves to the next entry. @returns false if there is none. */
  next(): boolean {
    if (this.at >= this.cell.length) return false
    const code = this.cell[this.skip(1)]!
    this.code = code
    if (code === ENTRY_CODES.delete) return true
    if (code === ENTRY_CODES.marker) {
      this.state()
      this.valueLength = 0
      return true
    }
    this.column = this.count()
    if (code === ENTRY_CODES.clear) {
      this.valueAt = this.skip(1)
      return true
    }
    if (code === ENTRY_CODES.element) this.path = this.countedBytes()
    else if (code !== ENTRY_CODES.value) throw unreadable()
    if (this.state() === State.null) this.valueLength = NULL_LENGTH
    else {
      const count = this.count()
      this.valueLength = count === 0 ? this.cell.length - this.at : count - 1
      this.valueAt = this.skip(this.valueLength)
    }
    return true
  }

  /** Returns the current entry, with views of the cell. */
  entry(): Entry {
    const { code, column, expiry, valueAt, valueLength } = this
    if (code === ENTRY_CODES.delete) return DELETE
    if (code === ENTRY_CODES.marker)
      return expiry === 0 ? LASTING_MARKER : { kind: 'marker', expiry }
    if (code === ENTRY_CODES.clear) {
      return { kind: 'clear', column, isReplaced: this.cell[valueAt] === 0 }
    }
    const value = valueLength === NULL_LENGTH ? null : this.view(valueAt, valueLength)
    if (code === ENTRY_CODES.value) return { kind: 'value', column, value, expiry }
    return { kind: 'element', column, path: this.path!, value, expiry }
  }

  /** Returns a view of some of the cell's bytes. */
  view(at: number, length: number): Buffer {
    if (this.memory === undefined) {
      this.memory = this.cell.buffer
      this.offset = this.cell.byteOffset
    }
    return new BufferView(this.memory, this.offset + at, length)
  }

  private state(): number {
    const state = this.cell[this.skip(1)]!
    this.expiry = state === State.expiring ? readUint32(this.cell, this.skip(4)) : 0
    return state
  }

  private countedBytes(): Buffer {
    const length = this.count()
    return this.view(this.skip(length), length)
  }

  private count(): number {
    let count = 0
    for (let weight = 1; ; weight *= 128) {
      const byte = this.cell[this.skip(1)]!
      count += (byte & 0x7f) * weight
      if (byte < 0x80) return count
    }
  }

  /** Moves behind the next `length` bytes, and returns their offset. */
  private skip(length: number): number {
    const { at } = this
    if (!(at + length <= this.cell.length)) throw unreadable()
    this.at = at + length
    return at
  }
}

function valueAtOf(cell: Buffer): number {
  const at = keyEndOf(cell)
  if (!isKnownFormat(cell, at)) throw unreadable()
  return at
}

function isKnownFormat(cell: Buffer, valueAt: number): boolean {
  return cell[valueAt]! <= VERSION && cell.length >= valueAt + FIXED_BYTES
}

function unreadable(): CqlError {
  const message = 'A row is stored in a format that this node does not know. Upgrade the node.'
  return new CqlError(CqlErrorCode.server, message)
}

function countBytes(count: number): number {
  return count < 0x80 ? 1 : Math.ceil((32 - Math.clz32(count)) / 7)
}

function writeBytes(target: Buffer, from: number, count: number, bytes: Buffer): number {
  const at = writeVarint(target, from, count)
  copyBytes(bytes, 0, bytes.length, target, at)
  return at + bytes.length
}

function writeExpiry(target: Buffer, at: number, expiry: number): number {
  target[at] = expiry === 0 ? State.lasting : State.expiring
  if (expiry === 0) return at + 1
  writeUint32(target, at + 1, Math.min(expiry, EXPIRY_MAX))
  return at + 5
}
