import { isTombstone } from '@cassiopeia/protocol'
import { newerThan } from './cell-rank'
import { timestampOfCell } from './cell-value'
import { containsSpan, type ReadSpan } from './clustering'
import { spanOfCell } from './range-deletes'
import type { StoredRow } from './stored-row'

/** After this many deleted rows, more are likely to follow. `LIMIT 1` first reads that many. */
const DELETED_ROWS_MIN = 3
/** A span is split by this many deletes at a time. Each costs a request up to two ranges. */
const DELETES_MAX = 16

/** Whether the last rows are hidden by deletes of ranges or of the CQL partition, or are swept. */
export function endsDeleted(rows: readonly StoredRow[]): boolean {
  if (rows.at(-1)?.isDeleted() !== true) return false
  return rows.slice(-DELETED_ROWS_MIN).every((row) => row.isDeleted())
}

/**
 * Splits a span at the bounds of the nearest deletes. Each part gets a filter for the cells that
 * its deletes do not hide (see `cell-rank.ts`).
 * @param deleted The timestamp of the CQL partition's delete.
 * @param deletes Any deletes of ranges of this CQL partition.
 * @returns the parts, in the order of the read.
 */
export function filteredSpans(
  span: ReadSpan,
  deleted: bigint,
  deletes: readonly Buffer[],
  isReverse: boolean,
): ReadSpan[] {
  if (span.lower.compare(span.upper) >= 0) return [span]
  const nearest = deletes
    .filter((cell) => !isTombstone(cell, 0))
    .map((cell) => {
      const { lower, upper } = spanOfCell(cell)
      return {
        lower: lower.compare(span.lower) > 0 ? lower : span.lower,
        upper: upper.compare(span.upper) < 0 ? upper : span.upper,
        timestamp: timestampOfCell(cell),
      }
    })
    .filter(({ lower, upper, timestamp }) => timestamp > deleted && lower.compare(upper) < 0)
    .sort((a, b) => {
      const order = isReverse ? b.upper.compare(a.upper) : a.lower.compare(b.lower)
      return order || Number(b.timestamp - a.timestamp)
    })
    .slice(0, DELETES_MAX)
  const bounds = [span, ...nearest].flatMap(({ lower, upper }) => [lower, upper])
  bounds.sort(Buffer.compare)
  const parts: ReadSpan[] = []
  for (let i = 1; i < bounds.length; i += 1) {
    const [lower, upper] = [bounds[i - 1]!, bounds[i]!]
    if (lower.equals(upper)) continue
    let newest = deleted
    for (const each of nearest) {
      if (each.timestamp > newest && containsSpan(each, { lower, upper })) newest = each.timestamp
    }
    let rankBelow = newerThan(newest)
    if (span.rankBelow !== undefined && span.rankBelow < rankBelow) rankBelow = span.rankBelow
    const joined = parts.at(-1)?.rankBelow === rankBelow ? parts.pop() : undefined
    parts.push({ lower: joined?.lower ?? lower, upper, isRow: false, rankBelow })
  }
  return isReverse ? parts.reverse() : parts
}
