import {
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  CellFlag,
  cellKey,
  copyBytes,
  invariant,
  KEY_BYTES_MAX,
  KeyMap,
  setCellFlags,
  setCellKeyLength,
  setCellSize,
  sha256Of,
  writeStamp,
  writeUint32,
} from '@cassiopeia/protocol'
import { invalid } from '../common/errors'
import type { Work } from '../common/work'
import type { Table } from '../schema'
import {
  type CellContent,
  contentBytes,
  contentOfCell,
  timestampOfCell,
  writeContent,
} from './cell-value'
import { hasExactPlaces, placeOfRange, placeOfRow } from './clustering'
import { comparePaths, compareVersions, isDeletion, type Version } from './hides'
import type { Entry, RowWrite, WriteTarget } from './row'
import {
  DATED_BYTES,
  isDatedCell,
  KeyPart,
  keyEndOf,
  PARTITION_KEY_AT,
  SHAPE_BYTES,
  suffixBytes,
  type TableId,
  writePartitionPrefix,
  writeTablePrefix,
} from './row-key'
import { ENTRY_CODES, writeShape } from './shape'
import { checkViewKeySizes } from './view-key-size'

/** The most bytes of a primary key's values. Sort keys can be twice as long as their values. */
export const PRIMARY_KEY_BYTES_MAX = 32_000

/**
 * The tag of all recent stamps. It is above the tag of the sweep, so that a write wins against a
 * sweep in the same microsecond. It does not depend on the content, so that the bytes of the values
 * decide between two writes with one timestamp: see `cell-value.ts`.
 */
const RECENT_TAG = Buffer.of(0, 0, 0, 0, 0, 0, 0, 1)
const NO_PLACE = Buffer.alloc(0)
const PARTS: Readonly<Record<WriteTarget['kind'], KeyPart>> = Object.freeze({
  static: KeyPart.statics,
  partition: KeyPart.statics,
  range: KeyPart.ranges,
  row: KeyPart.rows,
})

/**
 * Returns the cells of writes that are applied together, with the keys of recent cells and without
 * stamps. Each cell needs either `stampAsRecent`, or `datedCell` and a new stamp. Writes with the
 * same key become one cell, by Cassandra's rules. A write that changes nothing gets no cell.
 * @throws CqlError `invalid` if a primary key is too long, or `work` is used up.
 */
export function cellsOfWrites(writes: readonly RowWrite[], work?: Work): Buffer[] {
  if (writes.length === 1) {
    const cell = cellOfWrite(writes[0]!, work)
    return cell === undefined ? [] : [cell]
  }
  const byKey = new KeyMap<{ cell: Buffer; ties: RowWrite[] }>()
  for (const write of writes) {
    const cell = cellOfWrite(write, work)
    if (cell === undefined) continue
    const key = cell.toString('latin1', CELL_HEADER_BYTES, keyEndOf(cell))
    const ties = byKey.get(key)?.ties
    if (ties === undefined || write.timestamp > ties[0]!.timestamp) {
      byKey.set(key, { cell, ties: [write] })
    } else if (write.timestamp === ties[0]!.timestamp) ties.push(write)
  }
  return Array.from(byKey.values(), ({ cell, ties }) => {
    if (ties.length === 1) return cell
    return cellOfWrite({ ...ties[0]!, entries: ties.flatMap(({ entries }) => entries) }, work)!
  })
}

/** Makes a cell's timestamp its stamp. @param micros The timestamp, from 0 to 2^53. */
export function stampAsRecent(cell: Buffer, micros: number): void {
  const ms = Math.floor(micros / 1000)
  writeStamp(cell, CELL_STAMP_AT, ms, micros - ms * 1000, RECENT_TAG)
}

/**
 * Returns a copy of a live cell under a dated key, which no write with other content has. The
 * caller must give it a new stamp.
 * @param table Moves the copy to another table.
 */
export function datedCell(cell: Buffer, table?: TableId): Buffer {
  const valueAt = keyEndOf(cell)
  const added = isDatedCell(cell) ? 0 : DATED_BYTES
  const dated = allocateCell(valueAt - CELL_HEADER_BYTES + added, cell.length - valueAt)
  copyBytes(cell, CELL_HEADER_BYTES, valueAt, dated, CELL_HEADER_BYTES)
  copyBytes(cell, valueAt, cell.length, dated, valueAt + added)
  if (table !== undefined) writeTablePrefix(dated, CELL_HEADER_BYTES, table)
  if (added === 0) return dated
  // The complement reverses the order, and the flipped sign bit makes it an order of bytes.
  const hashAt = dated.writeBigInt64BE(~timestampOfCell(cell), valueAt - 1)
  dated[valueAt - 1]! ^= 0x80
  copyBytes(sha256Of(cell.subarray(valueAt)), 0, 8, dated, hashAt)
  dated[hashAt + 8] = 1
  return dated
}

/** Returns the timestamp in the key of a dated cell, which may be a tombstone. */
export function timestampOfDatedKey(cell: Buffer): bigint {
  const stored = cell.readBigUInt64BE(keyEndOf(cell) - 1 - DATED_BYTES)
  return 2n ** 63n - 1n - stored
}

/**
 * Returns what a sweep writes in place of a live cell, without a stamp: a cell with some of its
 * entries, or a tombstone if `entries` is empty.
 */
export function sweptCell(cell: Buffer, entries: readonly Entry[]): Buffer {
  if (entries.length === 0) return tombstoneOfKey(cellKey(cell, 0))
  const content = { ...contentOfCell(cell), entries, isSwept: true }
  const valueAt = keyEndOf(cell)
  const swept = allocateCell(valueAt - CELL_HEADER_BYTES, contentBytes(content))
  copyBytes(cell, CELL_HEADER_BYTES, valueAt, swept, CELL_HEADER_BYTES)
  writeContent(swept, valueAt, content)
  return swept
}

/** Returns a tombstone without a stamp. */
export function tombstoneOfKey(key: Buffer): Buffer {
  const tombstone = allocateCell(key.length, 0)
  setCellFlags(tombstone, 0, CellFlag.clientStamp | CellFlag.tombstone)
  tombstone.set(key, CELL_HEADER_BYTES)
  return tombstone
}

/** Returns a cell with a header. The stamp is zero; the caller writes the key and the value. */
export function allocateCell(keyBytes: number, valueBytes: number): Buffer {
  const cell = Buffer.allocUnsafe(CELL_HEADER_BYTES + keyBytes + valueBytes)
  for (let at = 4; at < CELL_HEADER_BYTES; at += 4) writeUint32(cell, at, 0)
  setCellSize(cell, 0, cell.length)
  setCellKeyLength(cell, 0, keyBytes)
  setCellFlags(cell, 0, CellFlag.clientStamp)
  return cell
}

function cellOfWrite(write: RowWrite, work: Work | undefined): Buffer | undefined {
  const { table, partitionKey, target, timestamp } = write
  const entries = sortedEntries(write.entries, table, work)
  const place = placeOf(table, target)
  if (entries.length === 0 || place === undefined) return undefined
  const isDelete = entries[0]!.kind === 'delete'
  invariant(target.kind === 'row' || isDelete === (target.kind !== 'static'), 'entries fit targets')
  const keyBytes = PARTITION_KEY_AT + partitionKey.length + 1 + place.length + suffixBytes(false)
  checkKeySize(write, keyBytes)
  if (table.views.length > 0) checkViewKeySizes(write)
  const clustering = target.kind === 'row' && !hasExactPlaces(table) ? target.clustering : undefined
  const content: CellContent = { timestamp, entries, clustering, isSwept: false }
  const cell = allocateCell(keyBytes, contentBytes(content))
  const partAt = writePartitionPrefix(cell, CELL_HEADER_BYTES, table, partitionKey)
  cell[partAt] = PARTS[target.kind]
  copyBytes(place, 0, place.length, cell, partAt + 1)
  const shapeAt = partAt + 1 + place.length
  writeShape(cell, shapeAt, entries)
  cell[shapeAt + SHAPE_BYTES] = 0
  const end = writeContent(cell, shapeAt + SHAPE_BYTES + 1, content)
  invariant(end === cell.length, 'the value fills the cell')
  return cell
}

function placeOf(table: Table, target: WriteTarget): Buffer | undefined {
  if (target.kind === 'row') return placeOfRow(table, target.clustering)
  return target.kind === 'range' ? placeOfRange(table, target.range) : NO_PLACE
}

function checkKeySize({ partitionKey, target }: RowWrite, keyBytes: number): void {
  let bytes = partitionKey.length
  if (target.kind === 'row') for (const { length } of target.clustering) bytes += length
  if (bytes <= PRIMARY_KEY_BYTES_MAX && keyBytes + DATED_BYTES <= KEY_BYTES_MAX) return
  throw invalid(
    `The primary key is longer than maximum of ${PRIMARY_KEY_BYTES_MAX} bytes. ` +
      'Use a hash of the long value as the key.',
  )
}

/**
 * Returns the entries of one timestamp that no other of them hides, by column, kind and path. So
 * equal writes get equal shapes, whatever the order of the statement's columns.
 */
function sortedEntries(entries: readonly Entry[], table: Table, work?: Work): readonly Entry[] {
  let isPlain = true
  let column = -1
  for (let i = 0; i < entries.length && isPlain; i += 1) {
    const entry = entries[i]!
    const next = entry.kind === 'value' ? entry.column : entry.kind === 'marker' ? 0 : -1
    isPlain = next > column
    column = next
  }
  if (isPlain || entries.length === 1) return entries
  const compareSubjects = (a: Entry, b: Entry): number =>
    columnOf(a) - columnOf(b) ||
    ENTRY_CODES[a.kind] - ENTRY_CODES[b.kind] ||
    (a.kind === 'element' && b.kind === 'element'
      ? comparePaths(table.columnsByNumber.get(a.column), a.path, b.path, work)
      : 0)
  const sorted = entries.toSorted((a, b) => compareSubjects(a, b) || compareStrength(b, a))
  if (sorted[0]!.kind === 'delete') return [sorted[0]!]
  const kept: Entry[] = []
  for (const entry of sorted) {
    const last = kept.at(-1)
    const isCleared = last?.kind === 'clear' && !last.isReplaced && last.column === columnOf(entry)
    if (last === undefined || !(isCleared || compareSubjects(last, entry) === 0)) kept.push(entry)
  }
  return kept
}

/** Entries without a column come first. No column has the number 0. */
function columnOf(entry: Entry): number {
  return 'column' in entry ? entry.column : 0
}

/** Compares two entries with the same subject and timestamp. @returns above 0 if `a` wins. */
function compareStrength(a: Entry, b: Entry): number {
  if (a.kind === 'clear' && b.kind === 'clear') return Number(b.isReplaced) - Number(a.isReplaced)
  return isDeletion(a) ? 0 : compareVersions(a, 0n, b as Version, 0n)
}
