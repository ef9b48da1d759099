import { cellKey, compareKeyOf } from '@cassiopeia/protocol'
import { type CellPage, type CellRange, firstIndexWhere } from './cell-source'
import { keyWithin } from './row-key'

/** All cells whose keys lie from `lower` to below `upper`, in order. */
export interface Interval {
  readonly lower: Buffer
  upper: Buffer
  readonly cells: Buffer[]
}

/** The cells of one answer, and the intervals of keys that the answer covers. */
export class HeldCells {
  /** In order, and with gaps between them. */
  readonly intervals: Interval[] = []
  readonly count: number

  constructor(ranges: readonly CellRange[], pages: readonly CellPage[]) {
    const found = pages.map((page, i) => intervalOf(ranges[i]!, page))
    for (const next of found.sort((a, b) => a.lower.compare(b.lower))) {
      const last = this.intervals.at(-1)
      if (last === undefined || last.upper.compare(next.lower) < 0) {
        if (next.lower.compare(next.upper) < 0) this.intervals.push(next)
      } else if (last.upper.compare(next.upper) < 0) {
        for (const cell of next.cells.slice(indexOf(next, last.upper))) last.cells.push(cell)
        last.upper = next.upper
      }
    }
    this.count = this.intervals.reduce((sum, { cells }) => sum + cells.length, 0)
  }

  /** Returns the interval in which the range begins, or at whose end it begins. */
  intervalAt(range: CellRange): Interval | undefined {
    const start = range.isReverse ? range.upper : range.lower
    const { intervals } = this
    const found = intervals[firstIndexWhere(intervals, ({ upper }) => upper.compare(start) >= 0)]
    return found !== undefined && found.lower.compare(start) <= 0 ? found : undefined
  }

  /** Returns the first cells of the range; undefined if not even the first one is known. */
  page(range: CellRange, cellsMax: number): CellPage | undefined {
    const { lower, upper, isReverse } = range
    if (lower.compare(upper) >= 0) return { cells: [], isComplete: true }
    const interval = this.intervalAt(range)
    if (interval === undefined) return undefined
    const [from, to] = [indexOf(interval, lower), indexOf(interval, upper)]
    const count = Math.min(to - from, cellsMax)
    const isComplete = count === to - from && beyond(interval, range) === undefined
    if (count === 0 && !isComplete) return undefined
    const { cells } = interval
    if (isReverse) return { cells: cells.slice(to - count, to).reverse(), isComplete }
    return { cells: cells.slice(from, from + count), isComplete }
  }

  /** Whether the first pages, which were read for `intervals`, have the same cells. */
  equals(pages: readonly CellPage[]): boolean {
    return this.intervals.every(({ cells }, i) => {
      const now = pages[i]!.cells
      return now.length === cells.length && cells.every((cell, j) => cell.equals(now[j]!))
    })
  }
}

/** Returns what is left of a range beyond the interval in which it begins, if anything. */
export function beyond({ lower, upper }: Interval, range: CellRange): CellRange | undefined {
  const rest = range.isReverse ? { ...range, upper: lower } : { ...range, lower: upper }
  return rest.lower.compare(rest.upper) < 0 ? rest : undefined
}

function intervalOf({ lower, upper, isReverse }: CellRange, page: CellPage): Interval {
  const cells = isReverse ? page.cells.toReversed() : page.cells.slice()
  if (page.isComplete) return { lower, upper, cells }
  const last = cellKey(page.cells.at(-1)!, 0)
  return isReverse ? { lower: last, upper, cells } : { lower, upper: keyWithin(last, 0), cells }
}

function indexOf({ cells }: Interval, key: Buffer): number {
  return firstIndexWhere(cells, (cell) => compareKeyOf(cell, 0, key) >= 0)
}
