/**
 * Computes the ranges of rows that restrictions on clustering columns select.
 *
 * 1. The leading `=` and `IN` restrictions give sorted prefixes.
 * 2. A slice on the next columns gives spans within one prefix. `(a, b) > (1, 2)` compares values,
 *    whatever the columns' orders. It means `a > 1`, or `a = 1 AND b > 2`, and each of these is one
 *    span. Spans that touch are joined, so columns of one order give one span.
 * 3. The spans of the lower bound are intersected with those of the upper bound.
 * 4. Each prefix is combined with each span.
 */
import type { Work } from '../../common/work'
import type { ClusteringRange } from '../../rows'
import type { Column } from '../../schema'
import type { Bindings } from '../../terms'
import { checkCombinations, checkKeyLengths, combinations, comparePrefixes } from './key-values'
import { type Bound, firstColumn, type Restriction } from './restriction'

export const ALL_ROWS: readonly ClusteringRange[] = Object.freeze([
  { start: [], includesStart: true, end: [], includesEnd: true },
])

/** The position before (-1) or behind (1) all rows that begin with `prefix`. */
interface Cut {
  readonly prefix: readonly Buffer[]
  readonly side: -1 | 1
}

type Span = readonly [start: Cut, end: Cut]

/** Clustering restrictions, divided by how they are served. */
export interface ClusteringParts {
  /** `=` and `IN` on the first columns, without a gap. */
  readonly leading: readonly Restriction[]
  /** A slice that begins at the next column. */
  readonly slice: (Restriction & { kind: 'slice' }) | undefined
  /** The restrictions that only a filter can serve. */
  readonly filtered: readonly Restriction[]
  /** How many columns `leading` restricts. */
  readonly prefixLength: number
}

export function divideClustering(restrictions: readonly Restriction[]): ClusteringParts {
  const leading: Restriction[] = []
  let slice: ClusteringParts['slice']
  let prefixLength = 0
  for (const restriction of restrictions) {
    if (firstColumn(restriction).position !== prefixLength || restriction.kind === 'contains') break
    if (restriction.kind === 'slice') {
      slice = restriction
      break
    }
    leading.push(restriction)
    prefixLength += restriction.columns.length
  }
  const filtered = restrictions.slice(leading.length + (slice === undefined ? 0 : 1))
  return { leading, slice, filtered, prefixLength }
}

/** Returns sorted and disjoint ranges, none of which is empty. */
export function rangesOf(parts: ClusteringParts, bindings: Bindings): ClusteringRange[] {
  const prefixes = combinations(parts.leading, bindings)
  const { slice } = parts
  if (slice === undefined || prefixes.length === 0) return prefixes.map(rangeOfPrefix)
  const spans = intersect(
    slice.columns,
    spansOf(slice.columns, slice.lower, true, bindings),
    spansOf(slice.columns, slice.upper, false, bindings),
    bindings.work,
  )
  checkCombinations(prefixes.length * spans.length)
  return prefixes.flatMap((prefix) =>
    spans.map(([start, end]) => ({
      start: prefix.concat(start.prefix),
      includesStart: start.side < 0,
      end: prefix.concat(end.prefix),
      includesEnd: end.side > 0,
    })),
  )
}

/**
 * Like `rangesOf`, but the bound of one column may be null. As in Cassandra, null lies before all
 * rows in the table's order. So a program can read its first page with null as its position.
 */
export function selectedRanges(parts: ClusteringParts, bindings: Bindings): ClusteringRange[] {
  const { slice } = parts
  if (slice === undefined || slice.isTuple) return rangesOf(parts, bindings)
  const [start, end] = firstColumn(slice).isDescending
    ? (['upper', 'lower'] as const)
    : (['lower', 'upper'] as const)
  if (slice[end]?.isNull?.(bindings)) return []
  const isOpen = slice[start]?.isNull?.(bindings)
  return rangesOf(isOpen ? { ...parts, slice: { ...slice, [start]: undefined } } : parts, bindings)
}

function rangeOfPrefix(prefix: readonly Buffer[]): ClusteringRange {
  return { start: prefix, includesStart: true, end: prefix, includesEnd: true }
}

/** Whether a row with this clustering lies in one of the sorted ranges. */
export function isInRanges(
  columns: readonly Column[],
  ranges: readonly ClusteringRange[],
  clustering: readonly Buffer[],
): boolean {
  let low = 0
  let high = ranges.length
  while (low < high) {
    const middle = (low + high) >>> 1
    const range = ranges[middle] as ClusteringRange
    const toStart = comparePrefixes(columns, clustering, range.start)
    const toEnd = comparePrefixes(columns, clustering, range.end)
    if (toStart < 0 || (toStart === 0 && !range.includesStart)) high = middle
    else if (toEnd > 0 || (toEnd === 0 && !range.includesEnd)) low = middle + 1
    else return true
  }
  return false
}

function compareCuts(columns: readonly Column[], a: Cut, b: Cut, work: Work | undefined): number {
  const order = comparePrefixes(columns, a.prefix, b.prefix, work)
  if (order !== 0) return order
  if (a.prefix.length === b.prefix.length) return a.side - b.side
  return a.prefix.length < b.prefix.length ? a.side : -b.side
}

function spansOf(
  columns: readonly Column[],
  bound: Bound | undefined,
  isLower: boolean,
  bindings: Bindings,
): Span[] {
  const values = bound === undefined ? [] : checkKeyLengths(bound.values(bindings))
  // The spans of a column lie before or behind those of all later columns.
  const before: Span[] = []
  const behind: Span[] = []
  for (let at = 0; at < values.length; at++) {
    const outer = values.slice(0, at)
    const prefix = values.slice(0, at + 1)
    if (isLower === (columns[at] as Column).isDescending) {
      before.push([
        { prefix: outer, side: -1 },
        { prefix, side: -1 },
      ])
    } else {
      behind.push([
        { prefix, side: 1 },
        { prefix: outer, side: 1 },
      ])
    }
  }
  if (bound === undefined || bound.isInclusive) {
    before.push([
      { prefix: values, side: -1 },
      { prefix: values, side: 1 },
    ])
  }
  const spans: Span[] = []
  for (const span of before.concat(behind.reverse())) {
    const last = spans.at(-1)
    if (last === undefined || compareCuts(columns, last[1], span[0], bindings.work) !== 0) {
      spans.push(span)
    } else spans[spans.length - 1] = [last[0], span[1]]
  }
  return spans
}

function intersect(
  columns: readonly Column[],
  a: readonly Span[],
  b: readonly Span[],
  work: Work | undefined,
): Span[] {
  const spans: Span[] = []
  let atA = 0
  let atB = 0
  while (atA < a.length && atB < b.length) {
    const [startA, endA] = a[atA] as Span
    const [startB, endB] = b[atB] as Span
    const start = compareCuts(columns, startA, startB, work) > 0 ? startA : startB
    const endsFirstInA = compareCuts(columns, endA, endB, work) < 0
    const end = endsFirstInA ? endA : endB
    if (compareCuts(columns, start, end, work) < 0) spans.push([start, end])
    if (endsFirstInA) atA++
    else atB++
  }
  return spans
}
