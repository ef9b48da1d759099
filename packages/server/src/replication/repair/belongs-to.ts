import { partitionOf, partitionOfKeyAt } from '@cassiopeia/placement'
import { CELL_HEADER_BYTES, cellKeyLength } from '@cassiopeia/protocol'

/**
 * Whether a cell may be copied as part of this partition. A colocated key contains its partition in
 * its bytes, but before feature level 3 such keys were hashed like all others. A cell from that
 * time stays in the partition of its hash, and must not stop that partition's repair or move.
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
