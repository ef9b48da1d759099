import { cellKey, compareKeyOf, reconcile } from '@cassiopeia/protocol'
import type { BloatedRows } from './bloated-rows'
import { passesFilter, type Rank } from './cell-rank'
import { checkTie } from './trimmed-ties'

/** The keys from `lower` to below `upper`. */
export interface CellRange {
  readonly lower: Buffer
  readonly upper: Buffer
  readonly isReverse: boolean
  /** The most cells, tombstones included; 1 or more. */
  readonly cellsMax: number
  /** Set for a range of rows: how many cells a `PartitionSnapshot` should fetch for the reader. */
  readonly cellsExpected?: number
  /** A filter: the source may leave out the cells whose rank is not below it (`cell-rank.ts`). */
  readonly rankBelow?: Rank | undefined
}

/** The first cells of a range, in its direction, with tombstones. Each buffer is one whole cell. */
export interface CellPage {
  readonly cells: readonly Buffer[]
  /** If false, the page has at least one cell, and the range may continue after its last cell. */
  readonly isComplete: boolean
}

export interface CellAnswer {
  /** A page for each of the first ranges, and at least for one. */
  readonly pages: readonly CellPage[]
}

/** Provides the cells of one CQL partition. Readers keep views of the cells. */
export interface CellSource {
  /** Whether ranges may have a `rankBelow`. */
  readonly takesFilters?: boolean | undefined
  /** Set if the source trims rows on request. */
  readonly bloatedRows?: BloatedRows | undefined
  /** Whether the deadline of this source has passed. */
  readonly isLate?: boolean
  /** All pages show the same moment. @param bytesMax Limits the answer, beyond its first cell. */
  read(ranges: readonly CellRange[], bytesMax?: number): Promise<CellAnswer>
  /** Hands over cells that were read earlier, after a pause if the event loop needs one. */
  pace?(answer: CellAnswer): Promise<CellAnswer>
  /** The reader has dropped the cells whose keys begin with `prefix`, and keeps these instead. */
  replaceRow?(prefix: Buffer, cells: readonly Buffer[]): void
}

/** Provides the cells of a whole table. */
export interface TableSource extends CellSource {
  /** Reads forwards in a range that may span many CQL partitions. */
  scan(range: CellRange): Promise<CellPage>
}

/** Keeps the newest cell of each key in memory, as a replica does. */
export class CellList implements TableSource {
  takesFilters = true
  /** In the order of their keys. */
  readonly cells: Buffer[] = []

  constructor(cells: readonly Buffer[] = []) {
    // Adding cells in order moves none of them.
    for (const cell of cells.toSorted(compareCells)) this.add(cell)
  }

  add(cell: Buffer): void {
    const { cells } = this
    const index = this.indexOf(cellKey(cell, 0))
    const held = cells[index]
    if (held === undefined || compareCells(held, cell) !== 0) cells.splice(index, 0, cell)
    else if (reconcile(cell, 0, held, 0) > 0) cells[index] = cell
  }

  page(range: CellRange): CellPage {
    const [from, to] = [this.indexOf(range.lower), this.indexOf(range.upper)]
    return pageWithin(this.cells, from, to, range, range.cellsMax)
  }

  async read(
    ranges: readonly CellRange[],
    bytesMax = Number.POSITIVE_INFINITY,
  ): Promise<CellAnswer> {
    const pages: CellPage[] = []
    let bytes = 0
    for (const range of ranges) {
      const page = this.page(range)
      const count = page.cells.findIndex(({ length }) => {
        bytes += length
        return bytes > length && bytes > bytesMax
      })
      if (count !== 0)
        pages.push(count < 0 ? page : { cells: page.cells.slice(0, count), isComplete: false })
      if (count >= 0) break
    }
    return { pages }
  }

  async scan(range: CellRange): Promise<CellPage> {
    return this.page(range)
  }

  /** Returns the index of the first cell whose key is not below `key`. */
  indexOf(key: Buffer): number {
    return firstIndexWhere(this.cells, (cell) => compareKeyOf(cell, 0, key) >= 0)
  }
}

/** Returns a source with the newest cell of each key among those of `source` and `cells`. */
export function withCells(
  source: CellSource,
  cells: readonly Buffer[],
  nowSeconds = 0,
): CellSource {
  if (cells.length === 0) return source
  const extra = new CellList(cells)
  // Several callers may have sent a cell of one key.
  if (extra.cells.length < cells.length) {
    for (const cell of cells)
      checkTie(cell, extra.cells[extra.indexOf(cellKey(cell, 0))]!, [cells], nowSeconds)
  }
  return {
    takesFilters: source.takesFilters,
    bloatedRows: source.bloatedRows,
    pace: async (answer) => source.pace?.(answer) ?? answer,
    read: async (ranges, bytesMax) => {
      const { pages } = await source.read(ranges, bytesMax)
      return {
        pages: pages.map((page, i) =>
          mergePages(page, extra.page(ranges[i]!), ranges[i]!, nowSeconds, cells),
        ),
      }
    },
  }
}

/** Returns a source with the newest cell of each key among those of two sources. */
export function mergedSource(one: CellSource, other: CellSource, nowSeconds: number): CellSource {
  return {
    takesFilters: one.takesFilters && other.takesFilters,
    bloatedRows: one.bloatedRows && other.bloatedRows,
    pace: async (answer) => one.pace?.(answer) ?? answer,
    read: async (ranges, bytesMax) => {
      const [a, b] = await Promise.all([one.read(ranges, bytesMax), other.read(ranges, bytesMax)])
      const pages = a.pages.slice(0, b.pages.length)
      return {
        pages: pages.map((page, i) => mergePages(page, b.pages[i]!, ranges[i]!, nowSeconds)),
      }
    },
  }
}

/** Passes reads on, and keeps all cells that they return. A cell may be listed more than once. */
export class RecordingSource implements CellSource {
  cells: Buffer[] = []

  constructor(readonly source: CellSource) {}

  replaceRow(prefix: Buffer, cells: readonly Buffer[]): void {
    const isOther = (cell: Buffer) => !prefix.equals(cellKey(cell, 0).subarray(0, prefix.length))
    this.cells = this.cells.filter(isOther).concat(cells)
  }

  get bloatedRows(): BloatedRows | undefined {
    return this.source.bloatedRows
  }

  get takesFilters(): boolean | undefined {
    return this.source.takesFilters
  }

  async pace(answer: CellAnswer): Promise<CellAnswer> {
    return this.source.pace?.(answer) ?? answer
  }

  async read(ranges: readonly CellRange[], bytesMax?: number): Promise<CellAnswer> {
    const answer = await this.source.read(ranges, bytesMax)
    for (const page of answer.pages) for (const cell of page.cells) this.cells.push(cell)
    return answer
  }
}

/** Returns the first cells of `sorted[from..to)` in the range's direction that pass its filter. */
export function pageWithin(
  sorted: readonly Buffer[],
  from: number,
  to: number,
  { isReverse, rankBelow }: CellRange,
  cellsMax: number,
): CellPage {
  const cells: Buffer[] = []
  for (let i = 0; i < to - from; i += 1) {
    const cell = sorted[isReverse ? to - 1 - i : from + i]!
    if (!passesFilter(cell, rankBelow)) continue
    if (cells.length >= cellsMax) return { cells, isComplete: false }
    cells.push(cell)
  }
  return { cells, isComplete: true }
}

/** Binary search. `isReached` must be false for the first items, and true for the others. */
export function firstIndexWhere<T>(items: readonly T[], isReached: (item: T) => boolean): number {
  let low = 0
  let high = items.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (isReached(items[middle]!)) high = middle
    else low = middle + 1
  }
  return low
}

/**
 * The result ends where the first incomplete page does, because more may lie behind that page.
 * @param aroundB All known cells of the source of `b`.
 * @throws UndecidedTie: see `checkTie`, also for `nowSeconds`.
 */
export function mergePages(
  a: CellPage,
  b: CellPage,
  { isReverse }: CellRange,
  nowSeconds = 0,
  aroundB: readonly Buffer[] = b.cells,
): CellPage {
  const cells: Buffer[] = []
  let [i, j] = [0, 0]
  for (;;) {
    const [x, y] = [a.cells[i], b.cells[j]]
    if ((!x && !a.isComplete) || (!y && !b.isComplete)) return { cells, isComplete: false }
    if (!x && !y) return { cells, isComplete: true }
    const order = !x ? 1 : !y ? -1 : compareCells(x, y) * (isReverse ? -1 : 1)
    if (order === 0) checkTie(x!, y!, [a.cells, aroundB], nowSeconds)
    cells.push(order < 0 || (order === 0 && reconcile(x!, 0, y!, 0) >= 0) ? x! : y!)
    if (order <= 0) i += 1
    if (order >= 0) j += 1
  }
}

function compareCells(a: Buffer, b: Buffer): number {
  return compareKeyOf(a, 0, cellKey(b, 0))
}
