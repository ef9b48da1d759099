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

/**
 * The rule that keeps CQL statements and batches whole on every replica. Pure.
 *
 * A set of cells is *whole* if, with one cell of a write to a CQL partition, it has each other cell
 * of that write, or a newer cell of the same key. The union of whole sets is whole. So a replica
 * stays whole if it stores only whole sets, each as one group of its store. These sets are whole:
 *
 * - A mutation, and so a hint.
 * - A CQL partition in one snapshot of a replica. A move copies these.
 * - The *tail* of such a snapshot: its cells from some moment on. All cells of a write have one
 *   moment, and a cell that has replaced one of them has no earlier moment. Read repair and
 *   anti-entropy copy the tail that begins with the oldest missing cell (`repair/tail-reader.ts`).
 *
 * Proven cells may be left out, because all replicas have them. So may tombstones: only the sweep
 * writes those, and readers do not notice them.
 *
 * Rejected: copying only the cells with the missing stamp. A later write may have replaced one of
 * them at the source, and the target may lack that write too.
 */

/** A request for a tail up to this size is cheap: the search for it is short too. */
export const SMALL_TAIL_BYTES: number = 64 * 1024

/** Whether the rule covers the cell: it is live, and holds a part of a CQL statement. */
export function isStatementCell(cell: Buffer, at: number): boolean {
  const keyAt = at + CELL_HEADER_BYTES
  if (cqlPrefixBytes(cell, keyAt, keyAt + cellKeyLength(cell, at)) === 0) return false
  return !isTombstone(cell, at) && !isSerial(cell, at)
}

/**
 * Returns the cell's stamp, rounded to the nearest millisecond. The counter of a recent cell holds
 * microseconds. Many batches delete one microsecond before a full millisecond, and then insert.
 */
export function momentOf(cell: Buffer, at: number): number {
  const stampAt = at + CELL_STAMP_AT
  return stampMs(cell, stampAt) + Number(stampCounter(cell, stampAt) >= 500)
}
