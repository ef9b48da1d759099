import { readUint16, writeUint16 } from '@cassiopeia/protocol'
import type { Table } from '../schema'
import { isSortKeyExact, sortKeyOf, valueOfSortKey } from '../types'
import type { ClusteringRange } from './row'
import { RANGE_LENGTHS_BYTES } from './row-key'

/**
 * Turns clustering values into bytes that sort as the rows do.
 *
 * The *place* of a row consists of the sort keys of its clustering values. A *bound* consists of
 * the sort keys of the first values, and `BEFORE` or `BEHIND`. No sort key or shape begins with one
 * of these two bytes, so a bound sorts before or behind all cells of the rows with these values.
 *
 * The place of a deleted range has the sort keys that its two bounds share, `BEFORE`, the rest of
 * its end, the rest of its start, and the lengths of the first two of these parts. So a reader
 * finds the deletes that matter to a row without reading those of other prefixes, or those that end
 * before the row.
 */
export const BEFORE = 0x00
export const BEHIND = 0xff

/** The rows between two bounds. */
export interface Span {
  readonly lower: Buffer
  readonly upper: Buffer
}

export interface ReadSpan extends Span {
  /** Whether the span cannot have more than one row. */
  readonly isRow: boolean
  /** See `CellRange.rankBelow`. */
  readonly rankBelow?: string
}

const BEFORE_ALL = Buffer.of(BEFORE)
const BEHIND_ALL = Buffer.of(BEHIND)
const NO_BYTES = Buffer.alloc(0)
const NO_VALUES: readonly Buffer[] = Object.freeze([])
const KEPT_SPANS_MIN = 64
const keptSpans = new WeakMap<readonly ClusteringRange[], readonly ReadSpan[]>()

export function placeOfRow(table: Table, values: readonly Buffer[]): Buffer {
  if (values.length === 0) return NO_BYTES
  const keys = sortKeysOf(table, values)
  return keys.length === 1 ? keys[0]! : Buffer.concat(keys)
}

export function boundOf(place: Buffer, side: typeof BEFORE | typeof BEHIND): Buffer {
  if (place.length === 0) return side === BEFORE ? BEFORE_ALL : BEHIND_ALL
  const bound = Buffer.allocUnsafe(place.length + 1)
  bound.set(place)
  bound[place.length] = side
  return bound
}

export function spanOfRange(table: Table, range: ClusteringRange): ReadSpan {
  const start = placeOfRow(table, range.start)
  const end = range.end === range.start ? start : placeOfRow(table, range.end)
  return {
    lower: boundOf(start, range.includesStart ? BEFORE : BEHIND),
    upper: boundOf(end, range.includesEnd ? BEHIND : BEFORE),
    isRow: range.start.length === table.clustering.length && (start === end || start.equals(end)),
  }
}

/** Like `spanOfRange`. A long list is converted once for all pages of its statement. */
export function spansOf(table: Table, ranges: readonly ClusteringRange[]): readonly ReadSpan[] {
  const isLong = ranges.length >= KEPT_SPANS_MIN
  const kept = isLong ? keptSpans.get(ranges) : undefined
  const spans = kept ?? ranges.map((range) => spanOfRange(table, range))
  if (isLong) keptSpans.set(ranges, spans)
  return spans
}

/** @returns undefined if the range is empty. */
export function placeOfRange(table: Table, range: ClusteringRange): Buffer | undefined {
  const { lower, upper } = spanOfRange(table, range)
  if (lower.compare(upper) >= 0) return undefined
  const starts = sortKeysOf(table, range.start)
  const ends = sortKeysOf(table, range.end)
  let sharedBytes = 0
  for (let i = 0; i < table.clustering.length - 1; i += 1) {
    if (starts[i] === undefined || ends[i]?.equals(starts[i]!) !== true) break
    sharedBytes += starts[i]!.length
  }
  const lengths = Buffer.allocUnsafe(RANGE_LENGTHS_BYTES)
  writeUint16(lengths, 0, sharedBytes)
  writeUint16(lengths, 2, upper.length - sharedBytes)
  const shared = lower.subarray(0, sharedBytes)
  const rests = [upper.subarray(sharedBytes), lower.subarray(sharedBytes)]
  return Buffer.concat([shared, BEFORE_ALL, ...rests, lengths])
}

/** The reverse of `placeOfRange`. `startAt` is the offset of the start's rest in the place. */
export function spanOfPlace(place: Buffer): Span & { readonly startAt: number } {
  const lengthsAt = place.length - RANGE_LENGTHS_BYTES
  const sharedBytes = readUint16(place, lengthsAt)
  const startAt = sharedBytes + 1 + readUint16(place, lengthsAt + 2)
  const lower = place.subarray(startAt, lengthsAt)
  const upper = place.subarray(sharedBytes + 1, startAt)
  if (sharedBytes === 0) return { lower, upper, startAt }
  const shared = place.subarray(0, sharedBytes)
  return { lower: Buffer.concat([shared, lower]), upper: Buffer.concat([shared, upper]), startAt }
}

export function containsSpan(outer: Span, inner: Span): boolean {
  return outer.lower.compare(inner.lower) <= 0 && outer.upper.compare(inner.upper) >= 0
}

/** Reads the values of the row's place at `source.at`, and moves `source.at` behind the place. */
export function readClustering(
  table: Table,
  source: { readonly bytes: Buffer; at: number },
): readonly Buffer[] {
  if (table.clustering.length === 0) return NO_VALUES
  return table.clustering.map(({ type, isDescending }) =>
    valueOfSortKey(type, source, isDescending),
  )
}

/** Returns the offset of each sort key in a bound. */
export function sortKeyOffsets(table: Table, bound: Buffer): number[] {
  const offsets: number[] = []
  const source = { bytes: bound, at: 0 }
  for (const { type, isDescending } of table.clustering) {
    if (source.at >= bound.length - 1) break
    offsets.push(source.at)
    valueOfSortKey(type, source, isDescending)
  }
  return offsets
}

/** Whether `readClustering` returns the very bytes that were written. */
export function hasExactPlaces(table: Table): boolean {
  for (const { type } of table.clustering) if (!isSortKeyExact(type)) return false
  return true
}

function sortKeysOf({ clustering }: Table, values: readonly Buffer[]): Buffer[] {
  return values.map((value, i) =>
    sortKeyOf(clustering[i]!.type, value, clustering[i]!.isDescending),
  )
}
