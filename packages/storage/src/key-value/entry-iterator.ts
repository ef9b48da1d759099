import { type Clock, nextTurn, systemCode, type Timers } from '@cassiopeia/env'
import { CELL_HEADER_BYTES, cellKeyLength, cellSize } from '@cassiopeia/protocol'
import type { RangePage, ShortRange } from '../engine/range/short-range'
import type { CellStore } from '../store'
import { EntryPage, type EntryParts } from './entry-page'
import { type IterationBounds, isEmptySpan, keyAbove, keyBelow } from './key-range'
import { isLive } from './pending-reads'
import { compareToKey, copyOfRange } from './write-bytes'

/** The first page is small, so that a short scan is cheap. Each later page is larger. */
const PAGE_ENTRIES_MIN = 16
const PAGE_ENTRIES_MAX = 4_096
const PAGE_BYTES_MIN = 4 * 1024
const PAGE_BYTES_MAX = 512 * 1024
const PAGE_GROWTH = 4
/** The iterator yields to the event loop after this many reads plus skipped tombstones: 2 ms. */
const TURN_WORK = 4_096
/** A page counts as one read for this many bytes, so the largest page takes a whole turn. */
const PAGE_BYTES_PER_WORK = PAGE_BYTES_MAX / TURN_WORK

/** How an iteration turns entries into items, and which parts of each entry that needs. */
export interface EntryShape<Item> {
  readonly parts: EntryParts
  readonly itemOf: (page: EntryPage, index: number) => Item
}

export interface KeyValueEntry {
  readonly key: Buffer
  readonly value: Buffer
  readonly partition: number
}

export const ENTRIES: EntryShape<KeyValueEntry> = Object.freeze({
  parts: { key: true, value: true },
  itemOf: (page: EntryPage, index: number) => ({
    key: page.key(index),
    value: page.value(index),
    partition: page.partition(index),
  }),
})

export const KEYS: EntryShape<Buffer> = Object.freeze({
  parts: { key: true, value: false },
  itemOf: (page: EntryPage, index: number) => page.key(index),
})

export const VALUES: EntryShape<Buffer> = Object.freeze({
  parts: { key: false, value: true },
  itemOf: (page: EntryPage, index: number) => page.value(index),
})

const DONE: IteratorReturnResult<undefined> = Object.freeze({ done: true, value: undefined })

/**
 * Iterates over the entries of a range in the order (partition, key), or in reverse.
 *
 * 1. A read copies one page of entries.
 * 2. `next` returns the entries one by one. From the second page on, the following page is loaded
 *    in the background.
 * 3. The next read continues after the last key of the page.
 *
 * The first page comes from `CellStore.readRange`, which starts quickly. Later pages come from
 * `CellStore.scan`, which reads ahead and bypasses the cache. Scans only run forwards, so in
 * reverse all pages come from `readRange`. So do all pages after damage was met: a scan also opens
 * the block that follows the range, but a range read does not.
 *
 * Between reads the iterator holds nothing in the store. If an entry is written meanwhile, either
 * its old or its new version is returned.
 *
 * The caller owns the returned Buffers, but the Buffers of one page share up to 512 KiB of memory:
 * copy any that you keep for long.
 *
 * This is not an async generator, which would need several promises for each entry.
 */
export class EntryIterator<Item> implements AsyncIterableIterator<Item> {
  private page: EntryPage
  /** The page into which the next entries are loaded. It then swaps with `page`. */
  private spare: EntryPage
  /** Index of the next entry in the page. */
  private index = 0
  private pageEntries = PAGE_ENTRIES_MIN
  private pageBytes = PAGE_BYTES_MIN
  /** The next read continues in `partition`, after `afterKey` if that is defined. */
  private partition: number
  private afterKey: Buffer | undefined
  private work = 0
  /** How many more entries may be returned, besides those of the page. */
  private left: number
  private isDone: boolean
  /** `ahead` resolves when `spare` is loaded, `turning` when `spare` has become `page`. */
  private ahead: Promise<void> | undefined
  private turning: Promise<void> | undefined
  private pages = 0
  /** Whether the caller has ended the iteration early, with `return`. */
  private isLeft = false
  /** Whether the page that is being loaded is full. */
  private isFull = false
  private hasMetDamage = false

  constructor(
    private readonly cells: CellStore,
    private readonly ports: { readonly clock: Clock; readonly timers?: Timers | undefined },
    private readonly span: IterationBounds,
    private readonly shape: EntryShape<Item>,
  ) {
    this.page = new EntryPage(shape.parts)
    this.spare = new EntryPage(shape.parts)
    this.partition = span.reverse ? span.lastPartition : span.firstPartition
    this.left = span.limit
    this.isDone = isEmptySpan(span)
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  /**
   * @throws CassioError CASSIO_CORRUPT, CASSIO_STORAGE, CASSIO_CLOSED; afterwards the iteration has
   *   ended.
   */
  next(): Promise<IteratorResult<Item, undefined>> {
    if (this.index < this.page.count) {
      const value = this.shape.itemOf(this.page, this.index)
      this.index += 1
      return Promise.resolve({ done: false, value })
    }
    if (this.ahead === undefined) {
      if (this.isDone) return Promise.resolve(DONE)
      this.ahead = this.load(this.spare)
    }
    if (this.isLeft) return Promise.resolve(DONE)
    this.turning ??= this.turn(this.ahead)
    return this.turning.then(this.afterTurning)
  }

  /** Ends the iteration early and releases its memory. */
  return(): Promise<IteratorReturnResult<undefined>> {
    this.end()
    this.isLeft = true
    this.index = 0
    this.page.clear()
    return Promise.resolve(DONE)
  }

  private readonly afterTurning = () => this.next()

  /** Switches to the page that is being loaded, and begins to load the next one. */
  private async turn(ahead: Promise<void>): Promise<void> {
    try {
      await ahead
    } catch (error) {
      this.page.clear()
      throw error
    } finally {
      this.ahead = undefined
      this.turning = undefined
      this.index = 0
    }
    if (this.isLeft) return
    const { page } = this
    this.page = this.spare
    this.spare = page
    this.pages += 1
    if (this.isDone || this.pages === 1) return
    this.ahead = this.load(this.spare)
    // `next` reports the error when it reaches the end of the current page.
    this.ahead.catch(() => {})
  }

  private end(): void {
    this.isDone = true
    this.left = 0
  }

  /** Fills a page with at least one entry, unless the iteration ends. */
  private async load(page: EntryPage): Promise<void> {
    const { partition, afterKey, pageEntries } = this
    page.restart(Math.min(pageEntries, this.left), this.pageBytes)
    this.work += this.pageBytes / PAGE_BYTES_PER_WORK
    this.pageEntries = Math.min(this.pageEntries * PAGE_GROWTH, PAGE_ENTRIES_MAX)
    this.pageBytes = Math.min(this.pageBytes * PAGE_GROWTH, PAGE_BYTES_MAX)
    this.isFull = false
    const { reverse, lower, firstPartition, lastPartition } = this.span
    // With a lower bound, or with one partition, the first page uses range reads. Otherwise a
    // single scan covers all partitions, which is quicker than a range read in each of them.
    const seeks = lower !== undefined || firstPartition === lastPartition
    const usesRangeReads = reverse || this.hasMetDamage || (this.pages === 0 && seeks)
    const { timers } = this.ports
    try {
      while (!this.isFull && !this.isDone) {
        if (this.work > TURN_WORK && timers !== undefined) {
          this.work = 0
          await nextTurn(timers)
        } else await (usesRangeReads ? this.readOn() : this.scanOn())
      }
    } catch (error) {
      if (systemCode(error) === 'CASSIO_CORRUPT' && pageEntries > 1 && !this.isLeft) {
        // Begin again with the smallest page, so that the entries before the damage are returned.
        this.partition = partition
        this.afterKey = afterKey
        this.pageEntries = 1
        this.hasMetDamage = true
        return this.load(page)
      }
      this.end()
      throw error
    }
    this.left -= page.count
    if (this.left <= 0) this.end()
  }

  /** Reads a short range in the current partition. */
  private readOn(): Promise<void> {
    const { partition, afterKey, spare } = this
    const { lower, upper, reverse } = this.span
    const range: ShortRange = {
      partition,
      lower: afterKey === undefined || reverse ? lower : keyAbove(afterKey),
      upper: reverse ? (afterKey ?? upper) : upper,
      reverse,
      cellsMax: spare.entriesLeft,
      bytesMax: spare.bytesLeft,
      keysOnly: !this.shape.parts.value,
    }
    return new Promise((resolve, reject) => {
      const onRange = (_token: number, page: RangePage) => resolve(this.take(page))
      this.cells.readRange(range, { onRange, onRangeFailed: (_token, error) => reject(error) }, 0)
    })
  }

  private take(page: RangePage): void {
    const { cells, bytes } = page
    for (let at = 0; at < bytes; at += cellSize(cells, at)) {
      if (!isLive(cells, at, this.ports.clock)) continue
      this.isFull = !this.spare.add(cells, at, this.partition, false)
    }
    this.work += 1 + page.skipped
    if (page.isComplete) this.enter(this.partition + (this.span.reverse ? -1 : 1))
    else this.afterKey = page.lastKey()
  }

  private enter(partition: number): void {
    this.partition = partition
    this.afterKey = undefined
    if (partition < this.span.firstPartition || partition > this.span.lastPartition) this.end()
  }

  /**
   * Scans the current partition, or all remaining partitions if there is no lower bound. A lower
   * bound must be sought in each partition separately.
   */
  private async scanOn(): Promise<void> {
    const { lastPartition, lower } = this.span
    const to = lower === undefined ? lastPartition : this.partition
    this.work += 1
    const afterKey = this.afterKey ?? (lower && keyBelow(lower))
    const { value } = this.shape.parts
    const skips = { isPastEnd: this.isPastEnd, isUnwanted: this.isUnwanted, withoutValues: !value }
    // In several partitions, a bound would cost each page a pass over the memtables.
    const upper = to === this.partition ? this.span.upper : undefined
    await this.cells.scan(this.partition, to, afterKey, this.visit, value, { ...skips, upper })
    if (!this.isFull) this.enter(to + 1)
  }

  /** The scan asks before it reads a value: one beyond the range may be large, or damaged. */
  private readonly isPastEnd = (cell: Buffer, at: number): boolean => {
    const { upper } = this.span
    if (upper === undefined) return false
    const from = at + CELL_HEADER_BYTES
    return compareToKey(cell, from, from + cellKeyLength(cell, at), upper) >= 0
  }

  /** Whether a cell has no value now or lies below the range. An ended scan must reach `visit`. */
  private readonly isUnwanted = (cell: Buffer, at: number): boolean => {
    if (this.isDone) return false
    if (!isLive(cell, at, this.ports.clock)) return true
    const { lower } = this.span
    if (lower === undefined) return false
    const from = at + CELL_HEADER_BYTES
    return compareToKey(cell, from, from + cellKeyLength(cell, at), lower) < 0
  }

  private readonly visit = (
    cell: Buffer,
    at: number,
    partition: number,
    isKept: boolean,
  ): boolean => {
    if (this.isDone) return false
    if (this.spare.add(cell, at, partition, isKept)) return true
    this.partition = partition
    const from = at + CELL_HEADER_BYTES
    this.afterKey = copyOfRange(cell, from, from + cellKeyLength(cell, at))
    this.isFull = true
    return false
  }
}
