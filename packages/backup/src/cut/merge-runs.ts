import { cellKey, cellSize, compareRanges, reconcile } from '@cassiopeia/protocol'
import { comparePlaces, PAGE_BYTES } from '../cells/cell-pages'
import type { CellPage } from '../cells/cell-source'
import type { CellRun } from './replica-cursor'

/**
 * Merges the replicas' cells into `pages`, keeping the newest cell of each key. Pure. A *run* is
 * the unread cells of one partition in one replica's page. The merge stops as soon as one run is
 * empty, because that replica's next page may have keys that sort before the remaining cells of the
 * other runs.
 *
 * A plain write that is newer than a transaction's lock wins like any newer cell. It wins in the
 * cluster too, where it is ordered after the transaction.
 *
 * @param runs One per replica, all of the same partition; at least one, and none empty.
 */
export function mergeRuns(runs: readonly CellRun[], pages: PageCollector): void {
  const first = runs[0]!
  const { partition } = first
  const bytes = Math.min(...runs.map(({ at, end }) => end - at))
  const isAsFirst = (run: CellRun) =>
    run === first ||
    compareRanges(first.cells, first.at, first.at + bytes, run.cells, run.at, run.at + bytes) === 0
  // Fast path: the runs usually have the same bytes up to the end of the shortest run.
  if (runs.every(isAsFirst)) {
    pages.add(first.cells, first.at, first.at + bytes, partition)
    for (const run of runs) run.at += bytes
    return
  }
  for (let isOpen = true; isOpen; ) {
    const lowest = lowestOf(runs)
    const { cells, at } = lowest
    pages.add(cells, at, at + cellSize(cells, at), partition)
    for (const run of runs) {
      if (run !== lowest && comparePlaces(run, lowest) === 0 && !advance(run)) isOpen = false
    }
    if (!advance(lowest)) isOpen = false
  }
}

/** @returns whether the run has another cell. */
function advance(run: CellRun): boolean {
  run.at += cellSize(run.cells, run.at)
  return run.at < run.end
}

/** Finds the lowest key, and returns the run with its newest cell. The first run wins a tie. */
function lowestOf(runs: readonly CellRun[]): CellRun {
  let best = runs[0]!
  for (let i = 1; i < runs.length; i += 1) {
    const run = runs[i]!
    const order = comparePlaces(best, run) || reconcile(run.cells, run.at, best.cells, best.at)
    if (order > 0) best = run
  }
  return best
}

/** A page, and its last key. The next page begins after that key. */
export interface MergedPage {
  readonly page: CellPage
  readonly lastKey: Buffer
}

export interface CollectedPage extends MergedPage {
  /** Where the cells of the page's last partition begin, and the partition before them. */
  readonly lastPartitionAt: number
  readonly previousPartition: number
}

/** Collects cells into pages. Cells that are adjacent in one buffer are copied together. Pure. */
export class PageCollector {
  /** The closed pages, for the caller to take. */
  readonly closed: CollectedPage[] = []
  private pieces: Buffer[] = []
  private bytes = 0
  private firstPartition = 0
  private lastPartition = 0
  private lastPartitionAt = 0
  private previousPartition = 0
  /** The cells added last: `source[from..to)`. Adjacent cells extend this range. */
  private source: Buffer | undefined
  private from = 0
  private to = 0

  /** Adds the cells `source[from..to)`, which must not change until their page is closed. */
  add(source: Buffer, from: number, to: number, partition: number): void {
    if (this.bytes + to - from > PAGE_BYTES) this.close()
    if (this.bytes === 0) this.firstPartition = partition
    if (this.bytes === 0 || partition !== this.lastPartition) {
      this.lastPartitionAt = this.bytes
      this.previousPartition = this.lastPartition
    }
    this.lastPartition = partition
    this.bytes += to - from
    if (source !== this.source || from !== this.to) {
      this.endPiece()
      this.source = source
      this.from = from
    }
    this.to = to
  }

  close(): void {
    if (this.bytes === 0) return
    this.endPiece()
    const { pieces, firstPartition, lastPartition, lastPartitionAt, previousPartition } = this
    const last = pieces.at(-1)!
    let at = 0
    while (at + cellSize(last, at) < last.length) at += cellSize(last, at)
    const page = { cells: Buffer.concat(pieces, this.bytes), firstPartition, lastPartition }
    const lastKey = Buffer.from(cellKey(last, at))
    this.closed.push({ page, lastKey, lastPartitionAt, previousPartition })
    this.pieces = []
    this.bytes = 0
  }

  private endPiece(): void {
    if (this.source !== undefined) this.pieces.push(this.source.subarray(this.from, this.to))
    this.source = undefined
  }
}
