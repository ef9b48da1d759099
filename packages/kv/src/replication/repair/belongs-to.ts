import { partitionOf, partitionOfKeyAt } from '@cassiopeia/placement'
import { CELL_HEADER_BYTES, cellKeyLength } from '@cassiopeia/protocol'

/**
 * Whether a cell may be copied as part of this partition. A colocated key names its partition in
 * its bytes, but before feature level 3 such keys were placed by their hash. A cell from that time
 * stays in the partition of its hash, and is accepted there so that repairs and moves can go on.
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
