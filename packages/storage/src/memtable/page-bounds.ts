import {
  CELL_HEADER_BYTES,
  cellKeyLength,
  compareKeyOf,
  compareRanges,
  LOCAL_KEY_PREFIX,
  localPartitionOf,
} from '@cassiopeia/protocol'
import { PrefixFilter } from '../table/filters/prefix-filter'
import { commonPrefix } from './key-bytes'
import { type Memtable, PAGE_BITS } from './memtable'
import { compareSlots } from './sorted-slots'

export const PAGE_SLOTS = 1 << PAGE_BITS

/** The prefix filter is sized for this many keys, for which it takes 512 KiB. */
const FILTER_KEYS = 256 * 1024

/**
 * Lets a range search skip most pages of a memtable's slots (index entries). Holds each page's
 * lowest and highest key, and a filter of all key prefixes. A page's bounds are computed when a
 * search first reaches the page, and stay valid because slots keep their keys. Pure.
 */
export class PageBounds {
  /** For each page, the slot with the lowest key; undefined until the page is computed. */
  private readonly lowest: number[] = []
  private readonly highest: number[] = []
  /** One filter for the keys of all pages whose bounds are computed, except the many local ones. */
  private prefixFilter: PrefixFilter | undefined

  constructor(private readonly memtable: Memtable) {}

  isComputed(page: number): boolean {
    return this.lowest[page] !== undefined
  }

  /** Whether the page, which must be full, may have keys from `lower` to below `upper`. */
  mayHave(page: number, lower: Buffer, upper: Buffer | undefined): boolean {
    if (this.lowest[page] === undefined) this.compute(page)
    if (this.compareTo(this.highest[page]!, lower) < 0) return false
    if (upper !== undefined && this.compareTo(this.lowest[page]!, upper) >= 0) return false
    const prefix = commonPrefix(lower, upper)
    const length = Math.min(prefix.length, LOCAL_KEY_PREFIX.length)
    const mayBeLocal = compareRanges(prefix, 0, length, LOCAL_KEY_PREFIX, 0, length) === 0
    return mayBeLocal || this.prefixFilter!.mayHave(lower, upper, prefix)
  }

  private compute(page: number): void {
    const { memtable } = this
    this.prefixFilter ??= new PrefixFilter(FILTER_KEYS)
    const first = page * PAGE_SLOTS
    for (let slot = first; slot < first + PAGE_SLOTS; slot += 1) {
      const cell = memtable.cellOf(slot)
      const at = memtable.offsetOf(slot) + CELL_HEADER_BYTES
      const end = at + cellKeyLength(cell, at - CELL_HEADER_BYTES)
      if (localPartitionOf(cell, at, end) === undefined) this.prefixFilter.add(cell, at, end)
    }
    let lowest = first
    let highest = first
    for (let slot = first + 1; slot < first + PAGE_SLOTS; slot += 1) {
      if (compareSlots(memtable, slot, highest) > 0) highest = slot
      else if (compareSlots(memtable, slot, lowest) < 0) lowest = slot
    }
    this.lowest[page] = lowest
    this.highest[page] = highest
  }

  private compareTo(slot: number, key: Buffer): number {
    const { memtable } = this
    return compareKeyOf(memtable.cellOf(slot), memtable.offsetOf(slot), key)
  }
}
