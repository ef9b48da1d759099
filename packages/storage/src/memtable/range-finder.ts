import { CELL_HEADER_BYTES, cellKeyLength, compareKeyOf, keyHash } from '@cassiopeia/protocol'
import { commonPrefix, type PartitionOf } from './key-bytes'
import type { Memtable } from './memtable'
import { PAGE_SLOTS, type PageBounds } from './page-bounds'

/** One step searches this many pages of memtable slots (index entries), in about a millisecond. */
const STEP_PAGES = 8
/** Computing the bounds of one page takes as long as searching this many pages. */
const BOUNDS_COST_IN_PAGES = 8
/** If more keys than this match, the finder gives up: searching each partition is then quicker. */
const FOUND_MAX = 256

/**
 * Finds the keys from `lower` to below `upper` in a whole memtable, by visiting its slots in memory
 * order. This is quick when the range has few keys or none. Slots that are added meanwhile are not
 * searched. Pure.
 */
export class RangeFinder {
  private readonly found: number[] = []
  /** The prefix that all keys of the range share. */
  private readonly prefix: Buffer
  private readonly end: number
  private next = 0

  constructor(
    private readonly memtable: Memtable,
    private readonly bounds: PageBounds,
    private readonly range: { readonly lower: Buffer; readonly upper: Buffer | undefined },
  ) {
    this.end = memtable.keys
    this.prefix = commonPrefix(range.lower, range.upper)
  }

  /** Whether the search has stopped because there are many keys. */
  get foundMany(): boolean {
    return this.found.length > FOUND_MAX
  }

  /** Does one step. @returns whether there is more to do. */
  step(): boolean {
    const { bounds, end } = this
    const { lower, upper } = this.range
    for (let pages = 0; pages < STEP_PAGES && this.next < end && !this.foundMany; ) {
      const from = this.next
      pages += bounds.isComputed(from / PAGE_SLOTS) ? 1 : BOUNDS_COST_IN_PAGES
      this.next = Math.min(end, from + PAGE_SLOTS)
      const isFull = this.next - from === PAGE_SLOTS
      if (!isFull || bounds.mayHave(from / PAGE_SLOTS, lower, upper)) this.search(from, this.next)
    }
    return this.next < end && !this.foundMany
  }

  private search(from: number, to: number): void {
    const { memtable, found, prefix } = this
    const { lower, upper } = this.range
    for (let slot = from; slot < to && found.length <= FOUND_MAX; slot += 1) {
      const cell = memtable.cellOf(slot)
      const at = memtable.offsetOf(slot)
      if (!beginsWith(cell, at, prefix) || compareKeyOf(cell, at, lower) < 0) continue
      if (upper === undefined || compareKeyOf(cell, at, upper) < 0) found.push(slot)
    }
  }

  /** The partitions of the keys that were found, in rising order. */
  partitions(partitionOf: PartitionOf): number[] {
    const partitions = new Set<number>()
    for (const slot of this.found) {
      const cell = this.memtable.cellOf(slot)
      const from = this.memtable.offsetOf(slot) + CELL_HEADER_BYTES
      const to = from + cellKeyLength(cell, from - CELL_HEADER_BYTES)
      partitions.add(partitionOf(keyHash(cell, from, to), cell, from, to))
    }
    return [...partitions].sort((a, b) => a - b)
  }
}

/** Compares from the last byte of `prefix` backwards, because keys mostly differ there. */
function beginsWith(cell: Buffer, at: number, prefix: Buffer): boolean {
  if (cellKeyLength(cell, at) < prefix.length) return false
  const from = at + CELL_HEADER_BYTES
  for (let i = prefix.length - 1; i >= 0; i -= 1) {
    if (cell[from + i] !== prefix[i]) return false
  }
  return true
}
