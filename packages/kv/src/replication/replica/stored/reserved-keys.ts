import { partitionOfKeyAt } from '@cassiopeia/placement'
import {
  type CassioError,
  CELL_HEADER_BYTES,
  cellKeyLength,
  cellSize,
  isColocatedKey,
  keyHash,
  RESERVED_BYTE,
} from '@cassiopeia/protocol'
import type { CellStore, WriteSink } from '@cassiopeia/storage'

/**
 * Releases up to 0.3.0 store any key, and hash it to its partition. That includes keys whose first
 * bytes are now reserved to name a keyspace or a partition. Such a key is a **leftover**, and stays
 * in its hashed partition. Repair and moves copy it; scans, watches and backups leave it out. The
 * store's look-ups assume that a key has one partition, so a read of exactly this key, in the
 * keyspace that its bytes name, may still find it. The server's `services/stored` reports
 * leftovers, and renames them.
 *
 * Only the store's tables record a cell's partition; its commit log does not. For an old release's
 * commit log, the store's `PartitionRule` finds the partitions of leftovers. A leftover that is
 * copied to this node later is flushed to a table before it is acknowledged.
 */

/** Whether a cell lies in a different partition than this release computes for its key. */
export function isLeftover(cell: Buffer, at: number, partition: number, bits: number): boolean {
  const from = at + CELL_HEADER_BYTES
  // Releases up to 0.3.0 have only the partitions of keyspace 0.
  if (cell[from] !== RESERVED_BYTE || partition >>> bits !== 0) return false
  const to = from + cellKeyLength(cell, at)
  const hash = isColocatedKey(cell, from, to) ? 0 : keyHash(cell, from, to)
  return partitionOfKeyAt(cell, from, to, hash, bits) !== partition
}

/** Keeps leftovers in their partitions when cells enter a replica. */
export class ReservedKeys {
  /** How many leftovers, or their tombstones, were written. */
  arrivals = 0

  constructor(
    private readonly store: Pick<CellStore, 'flush'>,
    private readonly partitionBits: number,
  ) {}

  isLeftover(cell: Buffer, at: number, partition: number): boolean {
    return isLeftover(cell, at, partition, this.partitionBits)
  }

  /** Returns a sink that calls `sink` once the written cell is in a table. */
  flushing(sink: WriteSink): WriteSink {
    return {
      onWritten: (token, newest, at) => {
        const copy = newest && Buffer.from(newest.subarray(at, at + cellSize(newest, at)))
        this.store.flush().then(
          () => {
            this.arrivals += 1
            sink.onWritten(token, copy, 0)
          },
          (error: CassioError) => sink.onWriteFailed(token, error),
        )
      },
      onWriteFailed: (token, error) => sink.onWriteFailed(token, error),
    }
  }
}
