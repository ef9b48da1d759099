import { CELL_HEADER_BYTES } from '@cassiopeia/protocol'
import type { BloatedRows } from './bloated-rows'
import { startingBefore, trimming } from './cell-rank'
import type { CellAnswer, CellPage, CellRange, CellSource } from './cell-source'
import { BEFORE, BEHIND, boundOf } from './clustering'
import { ALL_CELLS, HeldCells, rangeOf } from './held-cells'
import type { PageLimits } from './page-tally'
import { haveSameBytes, KeyPart, keyWithin, placeEndOf } from './row-key'

/** Cells that the reader may have used have changed, so it must begin again. */
export class SnapshotChanged extends Error {}

/** The next row does not fit into the snapshot, so it needs a new one. */
export class SnapshotFull extends Error {}

/** After each change, the snapshot fetches this many times more than before. */
const CHANGE_GROWTH = 4
/** The same for a statement that begins again, which costs more. */
const RESTART_GROWTH = 16
/** Deletes are filtered only up to this growth, which two changes cause. */
const FILTERED_GROWTH_MAX = CHANGE_GROWTH ** 2
/** Without a good estimate, a range is continued by this many times the cells held before it. */
const BLIND_GROWTH = 5
/** Each new range asks for at least this share of the held cells. */
const HELD_SHARE = 1 / 4
/** The share after `MANY_EXTENSIONS`. By then, skipping cells costs more than fetching them. */
const LATE_HELD_SHARE = 3
const MANY_EXTENSIONS = 12
/** With the rest of the head, an answer may have this many times `snapshotBytesMax`. */
const HEAD_FACTOR = 2

/**
 * Shows a reader one moment of a CQL partition, however many requests the reader makes.
 *
 * A replica stores a mutation atomically, and reads a slice from one snapshot. So one answer has
 * all or nothing of each mutation, also if it was merged from several replicas. This class holds
 * the cells of exactly one answer:
 *
 * 1. The first request fetches what the reader expects to need. That is enough for most reads.
 * 2. Later requests are served from the held cells.
 * 3. If these do not suffice, one request fetches the held intervals again, together with the new
 *    ranges. Its answer replaces the held one. If the intervals are unchanged, everything that the
 *    reader has seen is part of the new answer too. Otherwise the reader begins again on it.
 * 4. Once an answer has reached `snapshotBytesMax`, the snapshot is full, and isolation ends. The
 *    reader goes on with a new snapshot, from the start of a row. Only the head may still grow,
 *    because the held rows need its deletes from the same moment.
 *
 * The requests grow geometrically, so all together cost a small multiple of the last one. They grow
 * faster after each change, so writers cannot starve a reader.
 *
 * An interval that was fetched with a filter (`cell-rank.ts`) is fetched again with the same one,
 * and serves ranges whose filters are as strict. A filter of rows rests on deletes in the head. So
 * while the head is unchanged, the omitted cells are hidden, and the interval serves any range.
 * A filter within one row may rest on that row's delete, so then the rows must be unchanged too.
 *
 * Rejected: snapshots that replicas keep between requests. They would tie a read to its first
 * replicas, and hold memtables for coordinators that have died.
 */
export class PartitionSnapshot implements CellSource {
  /** Set for each page, because each has its own deadline. */
  source: CellSource | undefined
  /** Whether the reader has passed a row. Before that, a new snapshot would get no further. */
  mayEnd = false
  /** How many times more is fetched than the reader expects to need. */
  growth: number
  private isFull = false
  private isHeadFull = false
  private extensions = 0
  private filtersWithinRow = false
  private mayLackDeletes = false
  private ranges: readonly CellRange[] | undefined
  private pages: readonly CellPage[] | undefined
  private fetchedBy: CellSource | undefined
  private indexed: HeldCells | undefined

  constructor(
    private readonly prefix: Buffer,
    private readonly limits: PageLimits,
    restarts: number,
  ) {
    this.growth = RESTART_GROWTH ** restarts
  }

  get bloatedRows(): BloatedRows | undefined {
    return this.source?.bloatedRows
  }

  get takesFilters(): boolean {
    return this.source!.takesFilters === true
  }

  /** Replaces the held cells by those of one answer. */
  hold(ranges: readonly CellRange[], pages: readonly CellPage[]): void {
    this.ranges = ranges
    this.pages = pages
    this.fetchedBy = this.source
    this.indexed = undefined
  }

  /** A page may have more cells than were asked for. @throws SnapshotChanged, SnapshotFull */
  async read(wanted: readonly CellRange[]): Promise<CellAnswer> {
    const source = this.source!
    if (this.pages === undefined) {
      const ranges = wanted.map((range) => widened(range, (range.cellsExpected ?? 0) * this.growth))
      const pages = this.useful(ranges, await source.read(ranges, this.limits.snapshotBytesMax))
      this.hold(ranges, pages)
      let count = 0
      for (const { cells } of pages) count += cells.length
      return { pages: count <= this.limits.cellsMax ? pages : this.serve(wanted, true) }
    }
    let pages = this.serve(wanted, this.isFull)
    if (pages.length === 0 && !this.isFull) {
      // Under a loosened filter, all new cells may be ones that the reader does not want.
      while (pages.length === 0 && !this.isFull) {
        await this.extend(wanted)
        pages = this.serve(wanted, true)
      }
    } else if (
      pages.length === 0 &&
      this.mayEnd &&
      isOfRows(wanted[0]!) &&
      this.filtersRows(wanted[0]!)
    ) {
      await this.replaceRows(wanted)
      pages = this.serve(wanted, true)
    }
    while (pages.length === 0 && !this.isHeadFull && this.partOf(wanted[0]!) !== KeyPart.rows) {
      await this.extendHead(wanted)
      pages = this.serve(wanted, true)
    }
    if (pages.length > 0) return source.pace?.({ pages }) ?? { pages }
    if (this.mayEnd && this.partOf(wanted[0]!) === KeyPart.rows) throw new SnapshotFull()
    const answer = await source.read(wanted, this.limits.snapshotBytesMax)
    // The sweep waits only for one page's deadline before it removes the deletes of held rows.
    if (this.mayEnd && this.fetchedBy?.isLate === true) throw new SnapshotFull()
    return answer
  }

  /**
   * Like step 3, but the trimmed row takes the place of the row's held cells. A full snapshot stays
   * full, because otherwise writers could starve the reader.
   * @returns all cells that matter to the row; undefined if they do not fit into one answer.
   * @throws SnapshotChanged, SnapshotFull
   */
  async readTrimmed(prefix: Buffer): Promise<readonly Buffer[] | undefined> {
    const [lower, upper] = [keyWithin(prefix, BEFORE), keyWithin(prefix, BEHIND)]
    const range = rangeOf({ lower, upper, rankBelow: trimming(prefix.length) })
    const known = this.held.page(range, ALL_CELLS)
    if (known?.isComplete) return known.cells
    if (this.isFull && this.mayEnd && this.partOf(range) === KeyPart.rows) throw new SnapshotFull()
    const others = this.held.without(range)
    const ranges = [...others.intervals.map(rangeOf), range]
    const { pages } = await this.source!.read(ranges, this.limits.rowBytesMax)
    if (!ranges.every((_, i) => pages[i]?.isComplete)) return undefined
    this.renew(others, ranges, pages)
    return pages.at(-1)!.cells
  }

  replaceRow(prefix: Buffer, cells: readonly Buffer[]): void {
    this.source!.replaceRow?.(prefix, cells)
  }

  private get held(): HeldCells {
    this.indexed ??= new HeldCells(this.ranges!, this.pages!, (range) =>
      this.acceptsAnyFilter(range),
    )
    return this.indexed
  }

  private acceptsAnyFilter(range: CellRange): boolean {
    return !this.mayLackDeletes && this.partOf(range) === KeyPart.rows
  }

  private filtersRows(range: CellRange): boolean {
    return range.rankBelow !== undefined && this.partOf(range) === KeyPart.rows
  }

  /** Step 2. @param takesAny Whether even the beginning of a single row is worth a page. */
  private serve(wanted: readonly CellRange[], takesAny: boolean): CellPage[] {
    const pages: CellPage[] = []
    let left = this.limits.cellsMax
    for (const range of wanted) {
      const page = this.held.page(range, Math.max(range.cellsMax, left))
      if (page === undefined || (!takesAny && isCut(range, page) && isOneRow(page))) break
      pages.push(page)
      left -= page.cells.length
      if (left <= 0 || endsRows(range, page)) break
    }
    return pages
  }

  /** Step 3. */
  private async extend(
    wanted: readonly CellRange[],
    bytesMax = this.limits.snapshotBytesMax,
  ): Promise<void> {
    const { held, growth, limits } = this
    const ranges = held.intervals.map(rangeOf)
    const share = this.extensions < MANY_EXTENSIONS ? HELD_SHARE : LATE_HELD_SHARE
    const least = Math.ceil(held.count * share)
    for (const range of wanted) {
      const { begun, rest } = held.restOf(this.loosened(range))
      const isBlind = range.cellsExpected === undefined || this.extensions > 0
      const guess = isBlind ? BLIND_GROWTH * (begun?.cells.length ?? 0) : 0
      const cells = Math.max(guess, least, (range.cellsExpected ?? range.cellsMax) * growth)
      if (rest !== undefined) ranges.push(widened(rest, cells))
    }
    if (this.partOf(wanted[0]!) === KeyPart.ranges && (growth > 1 || least > limits.cellsMin)) {
      const cellsMax = Math.min(
        ALL_CELLS,
        Math.max(least, limits.cellsMin * growth) / wanted.length,
      )
      for (const range of wanted) ranges.push(...this.marginsOf(range, Math.ceil(cellsMax)))
    }
    const pages = this.useful(ranges, await this.source!.read(ranges, bytesMax))
    this.extensions += 1
    this.filtersWithinRow ||= this.filtersRows(wanted[0]!) && !isOfRows(wanted[0]!)
    if (pages.length > held.intervals.length) this.renew(held, ranges, pages)
  }

  /** Step 4 for the head. The snapshot stays full for rows. */
  private async extendHead(wanted: readonly CellRange[]): Promise<void> {
    const { snapshotBytesMax, rowBytesMax } = this.limits
    try {
      const bytesMax = HEAD_FACTOR * snapshotBytesMax
      if (bytesMax <= rowBytesMax) await this.extend(wanted, bytesMax)
    } finally {
      this.isHeadFull = this.isFull
      this.isFull = true
    }
  }

  /** Holds an answer that begins with the intervals of `held`. @throws SnapshotChanged */
  private renew(held: HeldCells, ranges: readonly CellRange[], pages: readonly CellPage[]): void {
    this.hold(ranges, pages)
    const changed = held.firstChanged(pages)
    if (changed === undefined) return
    this.mayLackDeletes ||= this.filtersWithinRow || this.partOf(changed) !== KeyPart.rows
    this.growth *= CHANGE_GROWTH
    throw new SnapshotChanged()
  }

  /**
   * Step 4 within deleted rows: keeps the head, and with it the reader's filter. A new snapshot
   * would begin without a filter, and be filled by deleted rows again.
   */
  private async replaceRows(wanted: readonly CellRange[]): Promise<void> {
    const { ranges, pages } = this
    const isHead = (_: unknown, i: number) => this.partOf(ranges![i]!) !== KeyPart.rows
    this.hold(ranges!.filter(isHead), pages!.filter(isHead))
    await this.extend(wanted).catch((error) => {
      throw error instanceof SnapshotChanged ? new SnapshotFull() : error
    })
  }

  /**
   * Loosens a filter of deletes, so that it also serves the held rows that the reader takes next.
   * If the rows keep changing, any filter may be too strict by then, so it is dropped.
   */
  private loosened(range: CellRange): CellRange {
    if (range.rankBelow === undefined || this.partOf(range) !== KeyPart.ranges) return range
    if (this.growth > FILTERED_GROWTH_MAX) return { ...range, rankBelow: undefined }
    const last = this.held.intervals.findLast(({ cells }) => cells.length > 0)?.cells.at(-1)
    const partAt = CELL_HEADER_BYTES + this.prefix.length
    if (last?.[partAt] !== KeyPart.rows) return range
    const rankBelow = startingBefore(boundOf(last.subarray(partAt + 1, placeEndOf(last)), BEHIND))
    return rankBelow > range.rankBelow ? { ...range, rankBelow } : range
  }

  /** Returns the deletes on both sides of a range. Further or changed rows will need those next. */
  private marginsOf({ lower, upper }: CellRange, cellsMax: number): CellRange[] {
    return [
      { lower: keyWithin(this.prefix, KeyPart.ranges), upper: lower, isReverse: true, cellsMax },
      { lower: upper, upper: keyWithin(this.prefix, KeyPart.rows), isReverse: false, cellsMax },
    ]
  }

  /** Returns the pages that the reader can use, and notes whether they have filled the answer. */
  private useful(ranges: readonly CellRange[], { pages }: CellAnswer): readonly CellPage[] {
    for (let i = 0; i < pages.length; i += 1) {
      this.isFull = isCut(ranges[i]!, pages[i]!)
      if (this.isFull || endsRows(ranges[i]!, pages[i]!)) return pages.slice(0, i + 1)
    }
    this.isFull = pages.length < ranges.length
    return pages
  }

  private partOf({ lower }: Pick<CellRange, 'lower'>): number {
    return lower[this.prefix.length]!
  }
}

function widened(range: CellRange, cells: number): CellRange {
  return cells <= range.cellsMax ? range : { ...range, cellsMax: Math.min(cells, ALL_CELLS) }
}

/** Whether the page has ended before its range and its limit of cells. */
export function isCut({ cellsMax }: CellRange, { cells, isComplete }: CellPage): boolean {
  return !isComplete && cells.length < cellsMax
}

/** The reader takes rows in order, so it cannot use the pages behind an incomplete one. */
function endsRows(range: CellRange, page: CellPage): boolean {
  return !page.isComplete && isOfRows(range)
}

/** False for the head, and for the rest of a row. */
function isOfRows(range: CellRange): boolean {
  return range.cellsExpected !== undefined
}

function isOneRow({ cells }: CellPage): boolean {
  return haveSameBytes(cells[0]!, cells.at(-1)!, CELL_HEADER_BYTES, placeEndOf(cells[0]!))
}
