import { type ConsistencyCode, cellSize, copyOf, isTombstone } from '@cassiopeia/protocol'
import { RANGE_KEYS_MAX, type RangePage, type RangeSink } from '@cassiopeia/storage'
import { usesShortcut } from '../../base/common/shortcuts'
import { hasFilter, type SlicePage, type SliceRange } from '../replica/slice'
import { sliceLimitsOf } from '../replica/slice-reader'
import type { Coordination } from './coordination'
import { isLocalRead } from './read-replicas'

/** Never changed. Most reads have one page, and a first `push` would allocate space for 17. */
const NO_PAGES: SlicePage[] = []

/**
 * The shortcut `coordinator.read-at-hand` for slices of ranges: reads this node's store directly,
 * if its vote meets the level and the store can answer without waiting.
 *
 * `SliceCoordinator` would return the same cells. It asks this node first, and no other while this
 * node's vote is enough. One vote needs no merge, and no write-back if this node alone also meets
 * the level among the partition's next replicas. The read takes no turn of the event loop, so the
 * cluster map cannot change during it. All refusals and errors are left to `SliceCoordinator`.
 */
export class SlicesAtHand implements RangeSink {
  private readonly isOn: boolean
  private readonly bytesMax: number
  /** The pages of the read in progress, the bytes that may follow, and their tombstones. */
  private pages = NO_PAGES
  private bytesLeft = 0
  private tombstones = 0

  constructor(private readonly shared: Coordination) {
    this.isOn = usesShortcut(shared.ports, 'coordinator.read-at-hand')
    this.bytesMax = sliceLimitsOf(shared.ports).bytesMax
  }

  /** Whether this node's vote is enough for a read of the partition. */
  covers(partition: number, level: ConsistencyCode): boolean {
    const { view } = this.shared
    if (!this.isOn || view === undefined) return false
    return isLocalRead(view, view.rowOf(partition), level)
  }

  /** @returns the pages of a `SliceAnswer`; undefined if the slice must be coordinated. */
  read(
    partition: number,
    ranges: readonly SliceRange[],
    level: ConsistencyCode,
    answerBytesMax: number = this.bytesMax,
  ): SlicePage[] | undefined {
    const { shared } = this
    if (!this.covers(partition, level) || !shared.isServing()) return undefined
    if (ranges.some(hasFilter)) return undefined
    this.pages = NO_PAGES
    this.bytesLeft = answerBytesMax
    this.tombstones = 0
    let isRead = true
    for (let i = 0; isRead && i < ranges.length && this.pages.length === i; i += 1) {
      const { lower, upper, isReverse: reverse, cellsMax } = ranges[i]!
      const bytesMax = Math.max(1, this.bytesLeft)
      const range = { partition, lower, upper, reverse, cellsMax, bytesMax, withTombstones: true }
      isRead = shared.store.readRangeNow(range, this, 0)
      // The store's pages end there, and only `readSlice` reads on.
      if (this.pages[i]?.cells.length === RANGE_KEYS_MAX) isRead = false
    }
    const { pages } = this
    this.pages = NO_PAGES
    if (!isRead) return undefined
    shared.counters.slices += 1
    shared.tombstones.note(partition, this.tombstones, shared.ports.time.nowMs)
    return pages
  }

  onRange(_token: number, { cells: source, bytes, isComplete }: RangePage): void {
    const { pages } = this
    if (pages.length > 0 && bytes > this.bytesLeft) return
    this.bytesLeft -= bytes
    const cells = cellsOf(source, bytes)
    for (const cell of cells) if (isTombstone(cell, 0)) this.tombstones += 1
    const page = { cells, isComplete }
    if (pages.length === 0) this.pages = [page]
    else pages.push(page)
  }

  /** `readRangeNow` reports no errors. */
  onRangeFailed(): void {}
}

/** Returns copies of the cells in `source[0..bytes)`. */
function cellsOf(source: Buffer, bytes: number): Buffer[] {
  if (bytes === 0) return []
  const copy = copyOf(source, 0, bytes)
  if (cellSize(copy, 0) === bytes) return [copy]
  const cells: Buffer[] = []
  for (let at = 0; at < bytes; at += cellSize(copy, at)) {
    cells.push(copy.subarray(at, at + cellSize(copy, at)))
  }
  return cells
}
