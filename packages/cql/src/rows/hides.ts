import type { Work } from '../common/work'
import type { Column, Table } from '../schema'
import { type CqlType, compareValues, isSortKeyExact, NATIVE, sortKeyOf } from '../types'
import type { Entry } from './row'

/**
 * The rule by which one entry *hides* another: no read can return the other, now or after any
 * further write. Readers, writers and the sweep all decide by this file.
 *
 * - A delete hides all entries of its target up to its timestamp. A clear does so for the elements
 *   of one column.
 * - Of two versions of one value, element or marker, the higher timestamp wins; then null; then
 *   the one that expires at all; then the later expiry; then the larger bytes. These are the ties
 *   of Cassandra 5.
 *
 * The rule does not depend on the time, so an expired entry still hides. It is transitive, and no
 * two entries hide each other, because the keys of their cells decide the last tie. So removing
 * hidden entries in any order never changes what is read.
 */

/** Below every timestamp, and below what a replaced collection with any timestamp deletes. */
export const NEVER: bigint = -(2n ** 63n) - 2n

export type Deletion = Extract<Entry, { kind: 'delete' | 'clear' }>
export type Version = Exclude<Entry, Deletion>

/** An entry, with the timestamp and the key of its cell. */
export interface StoredEntry {
  readonly entry: Entry
  readonly timestamp: bigint
  readonly key: Buffer
}

/**
 * Whether `x` hides `y`. The caller must know that the target of `x` contains the target of `y`:
 * both belong to one row, or `x` deletes a range or a CQL partition around `y`.
 */
export function hides(x: StoredEntry, y: StoredEntry, table: Table): boolean {
  const a = x.entry
  const b = y.entry
  if (a.kind === 'delete' || a.kind === 'clear') {
    if (a.kind === 'clear' && !('column' in b && b.column === a.column)) return false
    const upTo = deletedUpTo(a, x.timestamp)
    const other = isDeletion(b) ? deletedUpTo(b, y.timestamp) : y.timestamp
    return other < upTo || (other === upTo && (a.kind !== b.kind || x.key.compare(y.key) > 0))
  }
  if (isDeletion(b) || !haveSameSubject(a, b, table)) return false
  return (compareVersions(a, x.timestamp, b, y.timestamp) || x.key.compare(y.key)) > 0
}

export function isDeletion(entry: Entry): entry is Deletion {
  return entry.kind === 'delete' || entry.kind === 'clear'
}

/** Returns the highest timestamp that a delete or clear hides. */
export function deletedUpTo(entry: Deletion, timestamp: bigint): bigint {
  return entry.kind === 'clear' && entry.isReplaced ? timestamp - 1n : timestamp
}

/** Compares two versions of one value, element or marker. @returns above 0 if `a` wins. */
export function compareVersions(a: Version, aTime: bigint, b: Version, bTime: bigint): number {
  if (aTime !== bTime) return aTime > bTime ? 1 : -1
  if (a.kind === 'marker' || b.kind === 'marker') return a.expiry - b.expiry
  if (a.value === null || b.value === null) {
    return Number(a.value === null) - Number(b.value === null)
  }
  return a.expiry - b.expiry || a.value.compare(b.value)
}

/** Whether the entry is neither a deletion nor null, and has not expired by `nowSeconds`. */
export function isLiveEntry(entry: Entry, nowSeconds: number): boolean {
  if (isDeletion(entry) || (entry.kind !== 'marker' && entry.value === null)) return false
  return isUnexpired(entry.expiry, nowSeconds)
}

/** The sweep gives this expiry to expired entries. It has passed even at the time 0. */
export const SWEPT_EXPIRY = 1

export function isUnexpired(expiry: number, nowSeconds: number): boolean {
  return expiry === 0 || (expiry > nowSeconds && expiry > SWEPT_EXPIRY)
}

/** Orders the elements of a column. Different bytes may name one element, as 1.0 and 1.00 do. */
export function comparePaths(
  column: Column | undefined,
  a: Buffer,
  b: Buffer,
  work?: Work,
): number {
  const type = pathTypeOf(column)
  return type === undefined ? a.compare(b) : compareValues(type, a, b, work)
}

/** Returns bytes that are equal exactly for the paths that name the same element. */
export function pathIdentity(column: Column | undefined, path: Buffer): Buffer {
  const type = pathTypeOf(column)
  return type === undefined || isSortKeyExact(type) ? path : sortKeyOf(type, path, false)
}

function haveSameSubject(a: Version, b: Version, table: Table): boolean {
  if (a.kind === 'marker' || b.kind === 'marker') return a.kind === b.kind
  if (a.column !== b.column) return false
  if (a.kind === 'value' || b.kind === 'value') return a.kind === b.kind
  return comparePaths(table.columnsByNumber.get(a.column), a.path, b.path) === 0
}

/** @returns undefined if paths sort as bytes: the fields of a user type, or a dropped column. */
function pathTypeOf(column: Column | undefined): CqlType | undefined {
  const type = column?.type
  if (type?.kind === 'list') return NATIVE.timeuuid
  if (type?.kind === 'set') return type.element
  return type?.kind === 'map' ? type.key : undefined
}
