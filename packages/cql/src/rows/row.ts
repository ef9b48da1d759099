import type { Table } from '../schema'
import type { Value } from '../types'

/**
 * The rows between two bounds, in the table's clustering order. So on a descending column, `start`
 * has the higher value. A bound is a prefix of the clustering; an empty inclusive one is no limit.
 */
export interface ClusteringRange {
  readonly start: readonly Buffer[]
  readonly includesStart: boolean
  readonly end: readonly Buffer[]
  readonly includesEnd: boolean
}

/**
 * One thing that a write does. `column` is the column's number. `expiry` is in seconds since the
 * Unix epoch, or 0 for never.
 */
export type Entry =
  /** The row exists even if all its columns are null. `INSERT` writes this. */
  | { readonly kind: 'marker'; readonly expiry: number }
  /** Sets a column without elements; null deletes it. A counter's value is its total. */
  | {
      readonly kind: 'value'
      readonly column: number
      readonly value: Value
      readonly expiry: number
    }
  /**
   * Sets or deletes an element. `path` is a map's key, a set's element (whose value is empty), a
   * list item's time UUID, or the index of a user type's field in two bytes.
   */
  | {
      readonly kind: 'element'
      readonly column: number
      readonly path: Buffer
      readonly value: Value
      readonly expiry: number
    }
  /** Deletes all elements up to the timestamp; if `isReplaced`, only those below it. */
  | { readonly kind: 'clear'; readonly column: number; readonly isReplaced: boolean }
  /** Deletes the whole target up to the timestamp. */
  | { readonly kind: 'delete' }

export type WriteTarget =
  | { readonly kind: 'row'; readonly clustering: readonly Buffer[] }
  | { readonly kind: 'static' }
  /** These two have only the entry 'delete'. */
  | { readonly kind: 'partition' }
  | { readonly kind: 'range'; readonly range: ClusteringRange }

/** What one statement writes to one row, or deletes of one partition. See `WriteSplitter`. */
export interface RowWrite {
  readonly table: Table
  /** See `joinPartitionKey`. */
  readonly partitionKey: Buffer
  readonly target: WriteTarget
  /** Any 64-bit integer; by convention, microseconds since the Unix epoch. */
  readonly timestamp: bigint
  readonly entries: readonly Entry[]
}

/** A value that is neither deleted nor expired. Its fields and those of a `Row` may be getters. */
export interface LiveValue {
  readonly value: Buffer
  readonly timestamp: bigint
  readonly expiry: number
}

export interface LiveElement extends LiveValue {
  readonly path: Buffer
}

/**
 * The live content of a row, by `Column.index`. A column with elements has a list that is not
 * empty, in the order of the paths' type. Null columns and the primary key are undefined.
 */
export type RowContent = readonly (LiveValue | readonly LiveElement[] | undefined)[]

/** A row that has a live marker or a live value. */
export interface Row {
  readonly clustering: readonly Buffer[]
  readonly content: RowContent
  /** A read continues behind this row if it gets this as `after`. */
  readonly cursor: Buffer
}

/** Live rows of one CQL partition. It has at least one row, or a live static value. */
export interface PartitionRows {
  readonly partitionKey: Buffer
  readonly statics: RowContent | undefined
  readonly rows: readonly Row[]
}
