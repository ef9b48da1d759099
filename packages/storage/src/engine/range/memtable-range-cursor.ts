import type { Memtable } from '../../memtable/memtable'
import type { SlotCells } from '../../memtable/memtable-view'
import { NO_ENTRY, type SlotTree } from '../../memtable/slot-tree'
import { UNSORTED_SLOTS_MAX } from '../../memtable/sorted-slots'
import type { RangeBounds, RangeCursor } from './range-cursor'

const NO_MEMORY: Buffer = Buffer.alloc(0)

/**
 * A cursor over one partition of a memtable. It walks either the partition's sorted tree, or its
 * own list of cells. A walk of the tree is valid only until the next write. The list stays valid as
 * long as the memtable is retained. The cursor is reused for many reads. Pure.
 */
export class MemtableRangeCursor implements RangeCursor {
  ended = true
  buffer: Buffer = NO_MEMORY
  at = 0
  isAtHorizon = false
  private cells: SlotCells | undefined
  /** Undefined while the cursor walks the list. */
  private tree: SlotTree | undefined
  /** The current entry of the tree, or index in the list. */
  private entry = 0
  /** The list has `listed` cells. The arrays keep their lengths, since changing them is slow. */
  private listed = 0
  private readonly buffers: Buffer[] = []
  private readonly offsets: number[] = []
  /** Whether the range has more cells than the list. */
  private isCut = false

  constructor(private readonly bounds: RangeBounds) {}

  /** @param tree Must contain all slots of the partition. */
  openTree(cells: SlotCells, tree: SlotTree): void {
    const { lower, upper, reverse } = this.bounds
    this.cells = cells
    this.tree = tree
    this.enterTree(reverse ? tree.lastBelow(upper) : tree.firstFrom(lower, 0, lower.length))
  }

  /** For a partition with few cells: lists those that are in the range, by insertion sort. */
  openUnsorted(memtable: Memtable, cells: SlotCells): void {
    const { bounds, buffers, offsets } = this
    let link = memtable.firstLink(bounds.partition)
    for (; link !== 0; link = memtable.linkAfter(link - 1)) {
      if (link > cells.keys) continue
      const cell = cells.cellOf(link - 1)
      const at = cells.offsetOf(link - 1)
      if (!bounds.has(cell, at)) continue
      let i = this.listed
      this.listed += 1
      for (; i > 0 && bounds.compare(buffers[i - 1]!, offsets[i - 1]!, cell, at) > 0; i -= 1) {
        buffers[i] = buffers[i - 1]!
        offsets[i] = offsets[i - 1]!
      }
      buffers[i] = cell
      offsets[i] = at
    }
    this.enterList(0)
  }

  advance(): void {
    const { tree, entry } = this
    if (tree === undefined) this.enterList(entry + 1)
    else this.enterTree(this.bounds.reverse ? tree.previous(entry) : tree.next(entry))
  }

  settle(): boolean {
    return true
  }

  /**
   * Lists the current cell and the next ones, so that later writes do not change what the cursor
   * returns. A cell in the memtable never changes, so the list needs only each cell's address.
   *
   * @param isEnough Called for each listed cell, until it returns true.
   */
  freeze(isEnough: (cell: Buffer, at: number) => boolean): void {
    if (this.tree === undefined) return
    let isDone = false
    while (!this.ended && !isDone) {
      this.buffers[this.listed] = this.buffer
      this.offsets[this.listed] = this.at
      this.listed += 1
      isDone = isEnough(this.buffer, this.at)
      this.advance()
    }
    this.isCut = !this.ended
    this.tree = undefined
    this.enterList(0)
  }

  /** Releases all references to the memtable. */
  close(): void {
    this.buffer = NO_MEMORY
    this.cells = undefined
    this.tree = undefined
    this.isCut = false
    this.isAtHorizon = false
    const { buffers, offsets, listed } = this
    this.listed = 0
    if (listed <= UNSORTED_SLOTS_MAX) for (let i = 0; i < listed; i += 1) buffers[i] = NO_MEMORY
    else {
      buffers.length = 0
      offsets.length = 0
    }
  }

  private enterTree(first: number): void {
    const { bounds } = this
    const tree = this.tree!
    const cells = this.cells!
    this.ended = true
    for (let entry = first; entry !== NO_ENTRY; ) {
      const slot = tree.slotAt(entry)
      this.buffer = cells.cellOf(slot)
      this.at = cells.offsetOf(slot)
      if (bounds.isBeyond(this.buffer, this.at)) return
      if (slot < cells.keys) {
        this.entry = entry
        this.ended = false
        return
      }
      entry = bounds.reverse ? tree.previous(entry) : tree.next(entry)
    }
  }

  private enterList(index: number): void {
    const { buffers, listed } = this
    this.entry = index
    this.ended = index >= listed
    if (this.ended) return
    this.buffer = buffers[index]!
    this.at = this.offsets[index]!
    this.isAtHorizon = this.isCut && index === listed - 1
  }
}
