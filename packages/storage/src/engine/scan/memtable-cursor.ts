import { nextTurn, type Timers } from '@cassiopeia/env'
import {
  CELL_HEADER_BYTES,
  cellKeyLength,
  compareKeyOf,
  isLocalPartition,
} from '@cassiopeia/protocol'
import type { Memtable } from '../../memtable/memtable'
import type { SlotCells } from '../../memtable/memtable-view'
import { NO_ENTRY, type SlotTree } from '../../memtable/slot-tree'
import {
  compareSlots,
  type PartitionOrders,
  SORTED_PER_STEP,
  type SortedSlots,
  UNSORTED_SLOTS_MAX,
} from '../../memtable/sorted-slots'
import type { SkippingCursor } from '../../merge/cell-cursor'
import type { ScanSpan } from './scan-span'

const NOTHING: Buffer = Buffer.alloc(0)
/** A partition with more slots (one per key) is large: its sorted order is kept for reuse. */
const SMALL_PARTITION = 512
/** Sorting one slot into a partition's order takes as long as visiting this many slots. */
const SORTING_COST = 4
/** Slots that a scan may visit in one turn of the event loop: about a millisecond. */
const TURN_SLOTS = 8_192

/**
 * Walks over a memtable's cells within a `ScanSpan`. The memtable may receive cells meanwhile: in
 * each partition, the cursor visits the cells that exist when it reaches that partition,
 * unless it reads them through a `MemtableView`.
 */
export class MemtableCursor implements SkippingCursor {
  ended = true
  buffer: Buffer = NOTHING
  at = 0
  partition = 0
  /** The sorted slots of the current partition, and the tree's size when `entry` was found. */
  private tree: SlotTree | undefined
  private treeSize = 0
  /** The sorted slots of the current partition if it is small, and so has no `tree`. */
  private slots: readonly number[] = []
  /** The current entry of `tree`, or index in `slots`. */
  private entry = 0
  /** The partition and key that the cursor is looking for, in case it must continue later. */
  private goal = 0
  private goalKey = NOTHING
  private visited = 0
  /** The order that `sort` has just updated. `open` uses it without sorting again. */
  private sorted: SortedSlots | undefined

  /** @param orders Sorted slots of the memtable's large partitions, shared by all scans. */
  constructor(
    private readonly memtable: Memtable,
    private readonly orders: PartitionOrders,
    private readonly span: ScanSpan,
    private readonly timers: Timers,
    private readonly cells: SlotCells = memtable,
  ) {}

  skipTo(partition: number, key: Buffer): boolean {
    this.ended = true
    this.goal = partition
    this.goalKey = key
    return this.enter()
  }

  advance(): boolean {
    this.entry = this.tree === undefined ? this.entry + 1 : this.nextIn(this.tree)
    if (this.choose()) return true
    return this.skipTo(this.partition + 1, this.span.lower)
  }

  async load(): Promise<void> {
    do {
      const order = this.orders.get(this.goal)
      if (order === undefined || this.visited > TURN_SLOTS) await nextTurn(this.timers)
      else await this.sort(order)
      this.visited = 0
    } while (!this.enter())
  }

  async close(): Promise<void> {
    this.ended = true
    this.buffer = NOTHING
    this.tree = undefined
  }

  /** Sorts the slots that exist now. Does not wait for slots that are added later. */
  private async sort(order: SortedSlots): Promise<void> {
    const newest = this.memtable.firstLink(this.goal)
    // Another scan's sorting may be under way, and it covers no slots added since it began.
    while (order.seen < newest) {
      await nextTurn(this.timers)
      order.sort(SORTED_PER_STEP)
    }
    this.sorted = order
  }

  /**
   * Moves to the first cell at or above (`goal`, `goalKey`).
   * @returns false when that needs another turn of the event loop, because many slots were visited
   *   or a large partition must be sorted.
   */
  private enter(): boolean {
    const { memtable, span } = this
    const end = memtable.partitionsEnd
    for (;;) {
      const partition = span.next(this.goal)
      if (partition < 0 || (partition >= end && !isLocalPartition(partition))) return true
      if (partition !== this.goal) {
        this.goal = partition
        this.goalKey = span.lower
      }
      if (memtable.firstLink(partition) !== 0) {
        if (this.visited > TURN_SLOTS) return false
        if (!this.open(partition)) return false
        if (this.choose()) {
          this.partition = partition
          return true
        }
      }
      this.goal = partition + 1
      this.goalKey = span.lower
    }
  }

  /**
   * Finds the first slot from `goalKey` on in a partition.
   * @returns false when its slots must be sorted first.
   */
  private open(partition: number): boolean {
    let order = this.orders.get(partition)
    if (order === undefined) {
      const slots = this.sortSmall(partition, this.goalKey)
      if (slots !== undefined) {
        this.tree = undefined
        this.slots = slots
        this.entry = 0
        return true
      }
      order = this.orders.begin(partition)
    }
    if (order !== this.sorted) {
      this.visited += order.sort(SORTED_PER_STEP) * SORTING_COST
      if (!order.isComplete) return false
    }
    this.sorted = undefined
    this.tree = order.tree
    this.treeSize = order.tree.size
    this.entry = order.tree.firstFrom(this.goalKey, 0, this.goalKey.length)
    return true
  }

  /** The entry after the current one. Other readers may have added slots to the tree meanwhile. */
  private nextIn(tree: SlotTree): number {
    if (tree.size === this.treeSize) return tree.next(this.entry)
    this.treeSize = tree.size
    const from = this.at + CELL_HEADER_BYTES
    return tree.next(tree.firstFrom(this.buffer, from, from + cellKeyLength(this.buffer, this.at)))
  }

  /**
   * Moves to the cell of `entry`.
   * @returns false when the partition has no more cells in the span.
   */
  private choose(): boolean {
    const { cells, tree } = this
    const { upper } = this.span
    for (;;) {
      const { entry } = this
      if (tree === undefined ? entry >= this.slots.length : entry === NO_ENTRY) return false
      const slot = tree === undefined ? this.slots[entry]! : tree.slotAt(entry)
      if (upper !== undefined && this.compareToKey(slot, upper) >= 0) return false
      if (slot < cells.keys) {
        this.buffer = cells.cellOf(slot)
        this.at = cells.offsetOf(slot)
        this.ended = false
        return true
      }
      this.entry = tree === undefined ? entry + 1 : tree.next(entry)
    }
  }

  /**
   * Sorts the slots of a small partition that are in the span. Returns undefined if the partition
   * is large enough to keep its order in `orders`. For a scan with key bounds, far fewer slots
   * count as large, because more such scans are likely to follow and reuse the order.
   */
  private sortSmall(partition: number, from: Buffer): number[] | undefined {
    const { memtable } = this
    const { upper, isBounded } = this.span
    const slotsMax = isBounded ? UNSORTED_SLOTS_MAX : SMALL_PARTITION
    const slots: number[] = []
    let seen = 0
    for (
      let link = memtable.firstLink(partition);
      link !== 0;
      link = memtable.linkAfter(link - 1)
    ) {
      if (seen === slotsMax) return undefined
      seen += 1
      const slot = link - 1
      if (from.length > 0 && this.compareToKey(slot, from) < 0) continue
      if (upper !== undefined && this.compareToKey(slot, upper) >= 0) continue
      slots.push(slot)
    }
    this.visited += seen
    return slots.sort((a, b) => compareSlots(memtable, a, b))
  }

  private compareToKey(slot: number, key: Buffer): number {
    return compareKeyOf(this.memtable.cellOf(slot), this.memtable.offsetOf(slot), key)
  }
}
