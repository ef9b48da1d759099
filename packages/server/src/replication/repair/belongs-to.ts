import { partitionOf, partitionOfKeyAt } from '@cassiopeia/placement'
import { CELL_HEADER_BYTES, cellKeyLength } from '@cassiopeia/protocol'

/**
 * Whether a cell may be copied as part of this partition. Before feature level 3, colocated keys
 * were hashed like all others. Such a cell stays in that partition, and must not stop its repair or
 * its move.
 */
export function belongsTo(
  partition: number,
  partitionBits: number,
  hash: number,
  cell: Buffer,
  at: number,
): boolean {
  const keyAt = at + CELL_HEADER_BYTES
  const keyTo = keyAt + cellKeyLength(cell, at)
  if (partitionOfKeyAt(cell, keyAt, keyTo, hash, partitionBits) === partition) return true
  return partitionOf(hash, partitionBits) === partition
}
