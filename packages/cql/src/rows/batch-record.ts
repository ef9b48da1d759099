import {
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  COLOCATED_TABLE_AT,
  COLOCATED_TOKEN_AT,
  isColocatedKey,
  isTombstone,
  keyspaceIdOfKey,
  packedCellsFault,
  readUint32,
  stampMs,
  unpackCells,
} from '@cassiopeia/protocol'
import { batchWindowMs, optionOf, type StoredTable } from '../schema'
import { BATCH_TABLE_NUMBER, keyEndOf, tablePrefix } from './row-key'
import { allocateCell } from './write-cells'

/**
 * A logged batch that needs several mutations first stores all its cells in one record. The
 * record's key has the table number `BATCH_TABLE_NUMBER`, and then a random id, which also serves
 * as its token. Its value has the format's version, and the batch's cells.
 * @see docs/internals/formats/rows.md
 */
export const BATCH_ID_BYTES = 16
/** A *lasting* record is finished at any age, because the sweep keeps the deletes that it needs. */
const Version = Object.freeze({ expiring: 1, lasting: 2 })
const KEY_BYTES = COLOCATED_TOKEN_AT + BATCH_ID_BYTES
/** The records of batches that span keyspaces lie in the first 64th of keyspace 0's partitions. */
const SPANNING_BITS = 6

/**
 * Returns a function that makes a key for the record of a batch, from random bytes.
 *
 * A batch within one keyspace has its record there, so it needs no other replicas. A batch that
 * spans keyspaces has it in keyspace 0, like a transaction. Any other keyspace could be purged with
 * the record, and the remaining keyspaces would keep only a part of the batch.
 */
export function recordKeysOf(cells: readonly Buffer[]): (id: Buffer) => Buffer {
  const keyspaceOf = (cell: Buffer) => keyspaceIdOfKey(cell, CELL_HEADER_BYTES, keyEndOf(cell))
  const first = keyspaceOf(cells[0]!)
  const isSpanning = cells.some((cell) => keyspaceOf(cell) !== first)
  return (id) => {
    const key = batchRecordKey(isSpanning ? 0 : first, id)
    if (isSpanning) key[COLOCATED_TOKEN_AT]! >>= SPANNING_BITS
    return key
  }
}

/**
 * Returns how many partitions, from 0 on, can have the record of a batch that spans keyspaces. They
 * are few, so that a search for records is cheap even if keyspace 0 is full of keys.
 */
export function spanningRecordPartitions(partitionBits: number): number {
  return 2 ** (partitionBits - SPANNING_BITS)
}

export function batchRecordKey(keyspaceId: number, id: Buffer): Buffer {
  return Buffer.concat([tablePrefix({ keyspaceId, number: BATCH_TABLE_NUMBER }), id], KEY_BYTES)
}

/** Returns the cell of a lasting record, without a stamp. */
export function batchRecordCell(key: Buffer, cells: readonly Buffer[]): Buffer {
  const valueBytes = cells.reduce((sum, { length }) => sum + length, 1)
  const record = allocateCell(KEY_BYTES, valueBytes)
  key.copy(record, CELL_HEADER_BYTES)
  let at = record.writeUInt8(Version.lasting, CELL_HEADER_BYTES + KEY_BYTES)
  for (const cell of cells) at += cell.copy(record, at)
  return record
}

export function isLastingRecord(record: Buffer): boolean {
  return record[keyEndOf(record)] === Version.lasting
}

/** Whether a record's cells of this table may still be written. `nowMs` is a time of stamps. */
export function mayCompleteBatch(
  record: Buffer,
  nowMs: number,
  { options, batchesFromMs = 0 }: Pick<StoredTable, 'options' | 'batchesFromMs'>,
): boolean {
  if (isLastingRecord(record)) return true
  const recordMs = stampMs(record, CELL_STAMP_AT)
  const windowMs = batchWindowMs(Number(optionOf(options, 'gc_grace_seconds')))
  return recordMs >= batchesFromMs && nowMs - recordMs < windowMs
}

export function isBatchRecordKey(key: Buffer): boolean {
  const isOfSize = key.length === KEY_BYTES && isColocatedKey(key)
  return isOfSize && readUint32(key, COLOCATED_TABLE_AT) === BATCH_TABLE_NUMBER
}

/**
 * Returns views of a record's cells. Their stamps may be too old: write them as `datedCell`s.
 * @returns undefined for a tombstone, or a format that this version does not know.
 */
export function cellsOfBatchRecord(record: Buffer): Buffer[] | undefined {
  const valueAt = keyEndOf(record)
  const isKnown = record[valueAt] === Version.expiring || isLastingRecord(record)
  if (isTombstone(record, 0) || !isKnown) return undefined
  const cells = record.subarray(valueAt + 1)
  return packedCellsFault(cells) === undefined ? unpackCells(cells) : undefined
}
