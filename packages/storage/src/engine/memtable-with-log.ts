import { invariant } from '@cassiopeia/protocol'
import { Arena } from '../memtable/arena'
import type { ChunkPool } from '../memtable/chunk-pool'
import { Memtable } from '../memtable/memtable'
import { PageBounds } from '../memtable/page-bounds'
import { PartitionOrders } from '../memtable/sorted-slots'
import { LogLocations } from './write/log-locations'

/**
 * A memtable, the arena with its cells, and the segments of the commit log that hold the same
 * cells. The newest one receives writes. Older ones wait until their cells are in tables, and are
 * then released together with their segments.
 */
export class MemtableWithLog {
  readonly arena: Arena
  readonly memtable: Memtable
  /** Sorted slots of its large partitions, which later scans and ranges reuse. */
  readonly orders: PartitionOrders
  /** The key ranges of its pages, which later scans reuse. */
  readonly bounds: PageBounds
  /** The first log segment with its cells; undefined before the first batch. */
  firstSegment: number | undefined
  /** Locations of its large cells in the log. */
  readonly locations: LogLocations = new LogLocations()
  /** Its batches that are not in the memtable yet. */
  batches = 0

  /** The number of scans that use it, plus 1 until its cells are in a table. */
  private users = 1

  /** @param bytes The size at which it is full; it may be exceeded. */
  constructor(bytes: number, pool: ChunkPool) {
    this.arena = new Arena(bytes, pool)
    this.memtable = new Memtable(this.arena, pool)
    this.orders = new PartitionOrders(this.memtable, pool)
    this.bounds = new PageBounds(this.memtable)
  }

  retain(): void {
    this.users += 1
  }

  /** Ends one use. After the last one its memory is reused. */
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
