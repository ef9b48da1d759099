import { cellKey, compareKeyOf } from '@cassiopeia/protocol'
import { type Rank, trimmedPrefixBytes } from './cell-rank'
import { type CellPage, type CellRange, firstIndexWhere, pageWithin } from './cell-source'
import { keyWithin } from './row-key'

/** More cells than fit into any answer. */
export const ALL_CELLS: number = 2 ** 24

/** All cells whose keys lie from `lower` to below `upper` and that pass the filter, in order. */
export interface Interval {
  readonly lower: Buffer
  upper: Buffer
  readonly cells: Buffer[]
  readonly rankBelow: Rank | undefined
}

/** The cells of one answer, and the intervals of keys that the answer covers. */
export class HeldCells {
  /** In the order of their starts. Only intervals with different filters touch or overlap. */
  readonly intervals: Interval[] = []
  readonly count: number
  private readonly byFilter = new Map<Rank | undefined, Interval[]>()

  /** @param acceptsAnyFilter Whether a range may be served by a stricter filter than its own. */
  constructor(
    ranges: readonly CellRange[],
    pages: readonly CellPage[],
    private readonly acceptsAnyFilter: (range: CellRange) => boolean,
  ) {
    const found = pages.map((page, i) => intervalOf(ranges[i]!, page))
    for (const next of found.sort((a, b) => a.lower.compare(b.lower))) {
      if (next.lower.compare(next.upper) >= 0) continue
      const alike = this.byFilter.get(next.rankBelow) ?? []
      const last = alike.at(-1)
      if (last === undefined || last.upper.compare(next.lower) < 0) {
        this.intervals.push(next)
        alike.push(next)
        this.byFilter.set(next.rankBelow, alike)
      } else if (last.upper.compare(next.upper) < 0) {
        for (const cell of next.cells.slice(indexOf(next, last.upper))) last.cells.push(cell)
        last.upper = next.upper
      }
    }
    this.count = this.intervals.reduce((sum, { cells }) => sum + cells.length, 0)
  }

  /** Returns the part of a range behind its held beginning, and the interval before that part. */
  restOf(range: CellRange): { rest: CellRange | undefined; begun: Interval | undefined } {
    let rest: CellRange | undefined = range
    let begun: Interval | undefined
    while (rest !== undefined) {
      const interval = this.intervalAt(rest)
      if (interval === undefined || interval === begun) break
      begun = interval
      rest = beyond(interval, rest)
    }
    return { rest, begun }
  }

  /** Returns the first cells of the range; undefined if not even the first one is known. */
  page(range: CellRange, cellsMax: number): CellPage | undefined {
    let cells: readonly Buffer[] = []
    let rest = range.lower.compare(range.upper) < 0 ? range : undefined
    for (let previous: Interval | undefined; rest !== undefined; ) {
      const interval = this.intervalAt(rest)
      if (interval === undefined || interval === previous) break
      const [from, to] = [indexOf(interval, rest.lower), indexOf(interval, rest.upper)]
      const page = pageWithin(interval.cells, from, to, range, cellsMax - cells.length)
      cells = cells.concat(page.cells)
      if (!page.isComplete) break
      previous = interval
      rest = beyond(interval, rest)
    }
    const isComplete = rest === undefined
    return isComplete || cells.length > 0 ? { cells, isComplete } : undefined
  }

  /** Returns the same intervals and cells, apart from the keys of a range. */
  without({ lower, upper }: CellRange): HeldCells {
    const ranges: CellRange[] = []
    const pages: CellPage[] = []
    for (const interval of this.intervals) {
      const whole = rangeOf(interval)
      for (const part of [
        lower.compare(whole.upper) < 0 ? { ...whole, upper: lower } : whole,
        upper.compare(whole.lower) > 0 ? { ...whole, lower: upper } : whole,
      ]) {
        const [from, to] = [indexOf(interval, part.lower), indexOf(interval, part.upper)]
        ranges.push(part)
        pages.push({ cells: interval.cells.slice(from, to), isComplete: true })
      }
    }
    return new HeldCells(ranges, pages, this.acceptsAnyFilter)
  }

  /** Returns the first interval whose cells differ in the pages that were read for `intervals`. */
  firstChanged(pages: readonly CellPage[]): Interval | undefined {
    return this.intervals.find(({ cells }, i) => {
      const now = pages[i]!.cells
      return now.length !== cells.length || cells.some((cell, j) => !cell.equals(now[j]!))
    })
  }

  /** Returns the interval that contains or touches the range's start, and reaches furthest. */
  private intervalAt(range: CellRange): Interval | undefined {
    const { isReverse, rankBelow } = range
    const start = isReverse ? range.upper : range.lower
    let best: Interval | undefined
    for (const [limit, intervals] of this.byFilter) {
      const isStricter = limit !== undefined && (rankBelow === undefined || limit < rankBelow)
      if (isStricter && trimmedPrefixBytes(limit) === 0 && !this.acceptsAnyFilter(range)) continue
      const found = intervals[firstIndexWhere(intervals, ({ upper }) => upper.compare(start) >= 0)]
      if (found === undefined || found.lower.compare(start) > 0) continue
      best ??= found
      const gain = isReverse ? best.lower.compare(found.lower) : found.upper.compare(best.upper)
      if (gain > 0) best = found
    }
    return best
  }
}

/** Returns the range that fetches an interval again. */
export function rangeOf({ lower, upper, rankBelow }: Omit<Interval, 'cells'>): CellRange {
  return { lower, upper, isReverse: false, cellsMax: ALL_CELLS, rankBelow }
}

/** Returns what is left of a range beyond the interval in which it begins, if anything. */
function beyond({ lower, upper }: Interval, range: CellRange): CellRange | undefined {
  const rest = range.isReverse ? { ...range, upper: lower } : { ...range, lower: upper }
  return rest.lower.compare(rest.upper) < 0 ? rest : undefined
}

function intervalOf({ lower, upper, isReverse, rankBelow }: CellRange, page: CellPage): Interval {
  const cells = isReverse ? page.cells.toReversed() : page.cells.slice()
  if (page.isComplete) return { lower, upper, cells, rankBelow }
  const last = cellKey(page.cells.at(-1)!, 0)
  return isReverse
    ? { lower: last, upper, cells, rankBelow }
    : { lower, upper: keyWithin(last, 0), cells, rankBelow }
}

function indexOf({ cells }: Interval, key: Buffer): number {
  return firstIndexWhere(cells, (cell) => compareKeyOf(cell, 0, key) >= 0)
}
