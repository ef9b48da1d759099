import { ChunkPool } from './chunk-pool'
import { compareCellKeys } from './key-bytes'
import type { Memtable } from './memtable'
import { SlotTree, TreePages } from './slot-tree'

/** One step sorts this many slots (entries of a memtable's index), in about half a millisecond. */
export const SORTED_PER_STEP = 1_024
/** A partition with at most this many slots gets no sorted tree: each reader sorts them anew. */
export const UNSORTED_SLOTS_MAX = 8
/** The heap that a partition's objects take, besides the nodes of its tree. */
const OBJECT_BYTES = 200

/**
 * The slots of one partition in key order. Writes do not maintain this order: they only prepend
 * slots to the partition's linked list. A reader calls `sort` to add those new slots. Pure.
 */
export class SortedSlots {
  readonly tree: SlotTree
  /** All slots up to this link (slot number plus one) are in the tree. Links rise with time. */
  seen = 0
  /** A pass of `sort` walks the list from link `top` to `seen`. It has got as far as `link`. */
  private top = 0
  private link = 0

  constructor(
    private readonly memtable: Memtable,
    private readonly partition: number,
    pages: TreePages,
  ) {
    this.tree = new SlotTree(memtable, pages)
  }

  /** Whether the tree has all slots of the partition. */
  get isComplete(): boolean {
    return this.seen === this.memtable.firstLink(this.partition)
  }

  /** Adds at most `slotsMax` slots to the tree. @returns how many it has added. */
  sort(slotsMax: number): number {
    const { memtable, tree } = this
    let added = 0
    for (; added < slotsMax && !this.isComplete; added += 1) {
      if (this.top === this.seen) {
        this.top = memtable.firstLink(this.partition)
        this.link = this.top
      }
      tree.insert(this.link - 1)
      this.link = memtable.linkAfter(this.link - 1)
      if (this.link === this.seen) this.seen = this.top
    }
    return added
  }
}

/** Holds a memtable's `SortedSlots`, for each partition that a reader has begun to sort. Pure. */
export class PartitionOrders {
  private readonly orders = new Map<number, SortedSlots>()
  private readonly pages: TreePages

  /** @param pool Provides the memory, and takes it back after `release`. */
  constructor(
    private readonly memtable: Memtable,
    pool = new ChunkPool(0),
  ) {
    this.pages = new TreePages(pool)
  }

  /** Allocated memory: 10 to 20 bytes for each slot of a large partition. */
  get bytes(): number {
    return this.pages.bytes + this.orders.size * OBJECT_BYTES
  }

  get(partition: number): SortedSlots | undefined {
    return this.orders.get(partition)
  }

  /** Keeps the order of a partition from now on. No slot is sorted yet. */
  begin(partition: number): SortedSlots {
    const order = new SortedSlots(this.memtable, partition, this.pages)
    this.orders.set(partition, order)
    return order
  }

  release(): void {
    this.orders.clear()
    this.pages.release()
  }
}

export function compareSlots(memtable: Memtable, a: number, b: number): number {
  return compareCellKeys(
    memtable.cellOf(a),
    memtable.offsetOf(a),
    memtable.cellOf(b),
    memtable.offsetOf(b),
  )
}
