import {
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  cellKeyLength,
  cqlPrefixBytes,
  isSerial,
  isTombstone,
  stampCounter,
  stampMs,
} from '@cassiopeia/protocol'
import { entryOf, type ScanRange } from '@cassiopeia/storage'

/**
 * This rule ensures that a replica never has only a part of a CQL statement or batch. Pure.
 *
 * A write to a CQL partition consists of several cells. A set of cells *covers* a write if it has
 * each of the write's cells, or a newer cell of the same key. The set is *whole* if it covers every
 * write from which it has a cell. Merging two whole sets gives a whole set. So a replica stays
 * whole as long as it stores only whole sets, and stores each set atomically.
 *
 * Three kinds of sets are whole:
 *
 * - A mutation. A hint holds one mutation.
 * - A snapshot of a CQL partition on one replica. Moves copy these, and so does the repair of cells
 *   that a disk has lost.
 * - A *tail*: the cells of such a snapshot from a given millisecond on. All cells of a write have
 *   the same millisecond (`momentOf`), and a cell is never replaced by an older one. Read repair
 *   and anti-entropy copy a tail that includes the oldest missing cell.
 *
 * A small set travels in one message (`tails/tail-reader.ts`), and a large set in a stream
 * (`repair/tail-streams.ts`).
 *
 * A tail needs no proven cells, because all replicas have them. It needs no tombstones either: only
 * the sweep writes tombstones, and only for cells that readers cannot see.
 *
 * Rejected: copying only the cells that have the missing cell's stamp. A later write may have
 * replaced one of those cells at the source, and the target may lack the later write too.
 */

/** Read repair first asks for a tail of at most this size, which also limits the search. */
export const SMALL_TAIL_BYTES: number = 64 * 1024

/** Whether the rule applies to the cell: a CQL statement wrote it, and it is not a tombstone. */
export function isStatementCell(cell: Buffer, at: number): boolean {
  const keyAt = at + CELL_HEADER_BYTES
  if (cqlPrefixBytes(cell, keyAt, keyAt + cellKeyLength(cell, at)) === 0) return false
  return !isTombstone(cell, at) && !isSerial(cell, at)
}

/**
 * Returns the cell's stamp, rounded to the nearest millisecond. The stamp's counter holds the
 * microseconds of a recent cell. Rounding down would split a common kind of batch, which inserts at
 * a full millisecond and deletes one microsecond earlier.
 */
export function momentOf(cell: Buffer, at: number): number {
  const stampAt = at + CELL_STAMP_AT
  return stampMs(cell, stampAt) + Number(stampCounter(cell, stampAt) >= 500)
}

/** Returns a key that sorts after all keys of the CQL partition to which `key` belongs. */
export function cqlPartitionEnd(key: Buffer): Buffer {
  return Buffer.concat([key.subarray(0, cqlPrefixBytes(key)), Buffer.of(0xff)])
}

/**
 * Returns the range to scan for a tail of the key's CQL partition. The tail begins at `fromMs`, and
 * has no stamps up to `aboveMs`. The scan may visit older cells too.
 */
export function tailRange(
  partition: number,
  key: Buffer,
  fromMs: number,
  aboveMs: number,
): ScanRange {
  const upper = cqlPartitionEnd(key)
  return {
    partitions: [partition],
    lower: upper.subarray(0, -1),
    upper,
    // Stamps in the millisecond before `fromMs` may be rounded up.
    aboveMs: Math.max(aboveMs, fromMs - 2),
    isSnapshot: true,
  }
}

/** Returns the keys and versions of the cells to which the rule applies, for `RepairPull`. */
export function statementEntries(cells: readonly Buffer[]): Buffer[] {
  return cells.filter((cell) => isStatementCell(cell, 0)).map((cell) => entryOf(cell, 0, 0))
}
