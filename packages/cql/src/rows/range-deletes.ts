import { afterPrefix, CELL_HEADER_BYTES, cellKey, isTombstone } from '@cassiopeia/protocol'
import type { Table } from '../schema'
import { startingBefore } from './cell-rank'
import { type CellRange, type CellSource, firstIndexWhere } from './cell-source'
import { timestampOfCell } from './cell-value'
import { BEFORE, BEHIND, boundOf, type Span, sortKeyOffsets, spanOfPlace } from './clustering'
import { NEVER } from './hides'
import type { PageTally } from './page-tally'
import { KeyPart, keyWithin, partAtOf, placeEndOf } from './row-key'
import { StoredRow } from './stored-row'

/**
 * Finds the deletes of ranges that cover some rows. A CQL partition that serves as a queue may have
 * millions of them, so the rows are read first, and then only the deletes that can still matter:
 *
 * 1. Take the span from the first to the last row that is not yet known to be deleted.
 * 2. Read the next deletes that end behind the start of this span, and whose shared columns fit it.
 *    The order of their keys makes these a few ranges of keys: see `clustering.ts`.
 * 3. Apply them to the rows, and forget them. Continue with step 1 until no such delete is left.
 *
 * The span only shrinks, so a delete that was skipped never matters later. A reader of a queue
 * thus passes no delete that ends before its rows. A deleted row costs about one delete, even if
 * all deletes begin at the start. Deletes with one end are sorted by their starts, so those that
 * begin behind the span are skipped too; that is the queue in descending order.
 *
 * Any number of deletes with different ends may begin behind the span. Once a page has ended in
 * such a delete, the finder lets the replicas filter them out (`cell-rank.ts`).
 */
export class DeleteFinder {
  /** The deletes of the latest answer that had any. They probably cover the next rows too. */
  latest: readonly Buffer[] = []
  private isFiltering = false

  /** @param prefix The CQL partition's prefix. */
  constructor(
    private readonly source: CellSource,
    private readonly table: Table,
    private readonly prefix: Buffer,
    private readonly tally: PageTally,
  ) {}

  /** Raises `deleted` of each row, at least until all its cells are hidden. */
  async cover(ascending: readonly StoredRow[]): Promise<void> {
    let first = 0
    let last = ascending.length - 1
    const spanLeft = (): Span | undefined => {
      while (first <= last && ascending[first]!.isDeleted()) first += 1
      while (first < last && ascending[last]!.isDeleted()) last -= 1
      if (first > last) return undefined
      const lower = boundOf(ascending[first]!.place, BEFORE)
      return { lower, upper: boundOf(ascending[last]!.place, BEHIND) }
    }
    await this.walk(spanLeft, (deletes) => applyDeletes(deletes, ascending))
  }

  /** Reads all deletes that overlap the span, for the sake of a source that records them. */
  async pass(span: Span): Promise<void> {
    await this.walk(
      () => span,
      () => {},
    )
  }

  private async walk(
    spanLeft: () => Span | undefined,
    onDeletes: (cells: readonly Buffer[]) => void,
  ): Promise<void> {
    const { tally } = this
    let resume = this.prefix
    let cellsMax = tally.limits.cellsMin
    for (let span = spanLeft(); span !== undefined; span = spanLeft()) {
      const ranges = this.rangesFor(span, resume, cellsMax).slice(0, tally.limits.rangesMax)
      if (ranges.length === 0) return
      const { pages } = await this.source.read(ranges)
      const found = pages.flatMap(({ cells }) => cells)
      if (found.length > 0) this.latest = found
      for (const [i, { cells, isComplete }] of pages.entries()) {
        onDeletes(cells)
        tally.hiddenCells += cells.length
        for (const { length } of cells) tally.bytes += length
        resume = ranges[i]!.upper
        if (isComplete) continue
        const last = cells.at(-1)!
        const { lower, startAt } = spanOfCell(last)
        const isBehind = lower.compare(span.upper) >= 0
        if (isBehind || isTombstone(last, 0)) this.isFiltering = this.source.takesFilters === true
        if (isBehind) {
          resume = afterPrefix(last.subarray(CELL_HEADER_BYTES, partAtOf(last) + 1 + startAt))!
        } else resume = keyWithin(cellKey(last, 0), 0)
        cellsMax = tally.moreThan(cellsMax)
        break
      }
    }
  }

  /** Returns the ranges of keys, from `resume` on, whose deletes may overlap the span. */
  private rangesFor(span: Span, resume: Buffer, cellsMax: number): CellRange[] {
    const ranges: CellRange[] = []
    const rankBelow = this.isFiltering ? startingBefore(span.upper) : undefined
    const add = (from: Buffer, upper: Buffer) => {
      const lower = from.compare(resume) < 0 ? resume : from
      if (lower.compare(upper) < 0)
        ranges.push({ lower, upper, isReverse: false, cellsMax, rankBelow })
    }
    const keyOf = (place: Buffer) => keyWithin(this.prefix, KeyPart.ranges, place)
    for (const at of sortKeyOffsets(this.table, span.lower)) {
      const shared = keyOf(span.lower.subarray(0, at))
      add(keyWithin(shared, BEFORE, span.lower.subarray(at)), keyWithin(shared, BEFORE + 1))
    }
    add(keyOf(span.lower), keyOf(span.upper))
    return ranges
  }
}

/**
 * Raises `deleted` of each row to the highest timestamp of the deletes that cover it. The newest
 * delete goes first, and each row is visited once, however many deletes overlap.
 */
export function applyDeletes(cells: readonly Buffer[], ascending: readonly StoredRow[]): void {
  if (cells.length === 0 || ascending.length === 0) return
  const deletes = cells
    .filter((cell) => !isTombstone(cell, 0))
    .map((cell) => ({ cell, timestamp: timestampOfCell(cell) }))
    .sort((a, b) => (a.timestamp < b.timestamp ? 1 : a.timestamp > b.timestamp ? -1 : 0))
  // Following `next` from an index leads to the first row from there on that was not visited.
  const next = Array.from({ length: ascending.length + 1 }, (_, i) => i)
  const unvisited = (from: number): number => {
    let i = from
    while (next[i] !== i) {
      next[i] = next[next[i]!]!
      i = next[i]!
    }
    return i
  }
  for (const { cell, timestamp } of deletes) {
    const { lower, upper } = spanOfCell(cell)
    const from = firstIndexWhere(ascending, (row) => row.isBehind(lower))
    for (let i = unvisited(from); i < ascending.length; i = unvisited(i)) {
      const row = ascending[i]!
      if (row.isBehind(upper)) break
      if (timestamp > row.deleted) row.deleted = timestamp
      next[i] = i + 1
    }
  }
}

/** Returns the cells that lie outside all these deletes of ranges, whatever their timestamps. */
export function outsideRanges(cells: readonly Buffer[], deletes: readonly Buffer[]): Buffer[] {
  return withDeletes(cells, deletes)
    .filter(({ deleted }) => deleted === NEVER)
    .map(({ last }) => last)
}

/** Returns the highest timestamp of the deletes of ranges that cover any of the cells, or 0. */
export function highestCovering(cells: readonly Buffer[], deletes: readonly Buffer[]): bigint {
  return withDeletes(cells, deletes).reduce(
    (top, { deleted }) => (deleted > top ? deleted : top),
    0n,
  )
}

function withDeletes(cells: readonly Buffer[], deletes: readonly Buffer[]): StoredRow[] {
  const rows = cells
    .toSorted((a, b) => cellKey(a, 0).compare(cellKey(b, 0)))
    .map((cell) => new StoredRow(cell, partAtOf(cell) + 1, placeEndOf(cell)))
  applyDeletes(
    deletes,
    rows.filter(({ last }) => last[partAtOf(last)] === KeyPart.rows),
  )
  return rows
}

export function spanOfCell(cell: Buffer): ReturnType<typeof spanOfPlace> {
  return spanOfPlace(cell.subarray(partAtOf(cell) + 1, placeEndOf(cell)))
}
