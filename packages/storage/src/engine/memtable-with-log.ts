import { invariant } from '@cassiopeia/protocol'
import { Arena } from '../memtable/arena'
import type { ChunkPool } from '../memtable/chunk-pool'
import { Memtable } from '../memtable/memtable'
import { PageBounds } from '../memtable/page-bounds'
import { PartitionOrders } from '../memtable/sorted-slots'
import { LogLocations } from './write/log-locations'

/**
 * A memtable, the arena with its cells, and the segments of the commit log that hold the same
 * cells. The store's newest memtable receives writes. Older memtables wait until their cells are in
 * tables, and are then released together with their segments.
 */
export class MemtableWithLog {
  readonly arena: Arena
  readonly memtable: Memtable
  /** Caches the key order of large partitions, for later scans and range reads. */
  readonly orders: PartitionOrders
  /** Caches the key range of each page of the memtable, for later scans. */
  readonly bounds: PageBounds
  /** The first log segment with cells of this memtable; undefined before the first batch. */
  firstSegment: number | undefined
  /** Where the memtable's large cells lie in the log. */
  readonly locations: LogLocations = new LogLocations()
  /** The number of batches that belong to this memtable but are not yet applied to it. */
  batches = 0

  /** Reference count: one for each scan, plus one until the cells are in a table. */
  private users = 1

  /** @param bytes The size at which the memtable counts as full; it may grow beyond that. */
  constructor(bytes: number, pool: ChunkPool) {
    this.arena = new Arena(bytes, pool)
    this.memtable = new Memtable(this.arena, pool)
    this.orders = new PartitionOrders(this.memtable, pool)
    this.bounds = new PageBounds(this.memtable)
  }

  retain(): void {
    this.users += 1
  }

  /** Drops one reference. After the last reference, the memory returns to the pool. */
  release(): void {
    this.users -= 1
    invariant(this.users >= 0, 'a memtable is released once by each of its users')
    if (this.users > 0) return
    this.orders.release()
    this.memtable.release()
    this.arena.release()
  }

  /** Allocated memory. */
  get memoryBytes(): number {
    return this.arena.bytes + this.memtable.bytes + this.orders.bytes
  }

  /** Bytes in use, which decide when the memtable is full. */
  get usedBytes(): number {
    return this.memtable.usedBytes
  }
}
