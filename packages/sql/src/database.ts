import type { SqlValue } from '@cassiopeia/protocol'

/** An in-memory SQLite database, initially empty. Its methods throw `DatabaseError`. */
export interface Database {
  /** Prepares one statement. The caller must `free` it. */
  prepare(sql: string): Statement
  /** Runs one statement, and returns its rows. */
  run(sql: string, values?: readonly SqlValue[]): SqlValue[][]
  /** Replaces the content with a database file, which is given in parts. */
  load(parts: readonly Uint8Array[]): void
  /** Applies the guard to every statement that `run` prepares or runs. Cannot be nested. */
  guarded<Result>(guard: Guard, run: () => Result): Result
  readonly isInTransaction: boolean
  /** How many rows the last INSERT, UPDATE or DELETE changed. */
  readonly changes: number
  /** How many times statements have read the clock. */
  readonly clockReads: number
  /** All memory that the database has allocated. It never shrinks. */
  readonly heapBytes: number
  /** Whether a call was aborted inside SQLite, so that the database must not be used any more. */
  readonly isBroken: boolean
}

export interface Statement {
  readonly columns: readonly string[]
  /** For each result column, the table and column it comes from; undefined for an expression. */
  origins(): (readonly [string, string] | undefined)[]
  /** The parameters' names with their prefix, as in `:id`. A plain `?` has an empty name. */
  readonly parameters: readonly string[]
  /** Runs the statement. Values beyond its parameters are ignored. */
  each(values: readonly (SqlValue | Real)[], onRow?: (row: SqlValue[]) => void): void
  /** Runs a statement without parameters, a row at a time. Text must be UTF-8. */
  iterate(): Generator<SqlValue[]>
  free(): void
}

/** A parameter with the storage class REAL. A plain number without a fraction is an INTEGER. */
export class Real {
  constructor(readonly value: number) {}
}

/** Limits for statements that come from users. */
export interface Guard {
  /** @see https://sqlite.org/c3ref/set_authorizer.html */
  allows(action: number, first: string, second: string): boolean
  /** Polled every few microseconds. Returning true interrupts the statement. */
  isLate(): boolean
  /** Polled if a statement continues despite `isLate`. True aborts it, and breaks the database. */
  isOverdue(): boolean
  /** The heap does not grow beyond this. */
  readonly heapBytesMax: number
  /**
   * Called for each row that is about to change: once for an insert or a delete, and twice for an
   * update, with the old and the new row. If it throws, the statement fails with that error.
   */
  onChange?(table: string, valueAt: (column: number) => SqlValue, isDelete: boolean): void
}

/** SQLite's authorizer action codes, as passed to `Guard.allows`. */
export const Action = Object.freeze({
  createIndex: 1,
  createTable: 2,
  createView: 8,
  delete: 9,
  insert: 18,
  read: 20,
  select: 21,
  update: 23,
  reindex: 27,
  function: 31,
  recursive: 33,
})

export type Failure = 'late' | 'memory' | 'size' | 'denied' | 'other'

export class DatabaseError extends Error {
  constructor(
    readonly failure: Failure,
    message: string,
    /** SQLite's extended result code, if the error is SQLite's. */
    readonly code = 0,
  ) {
    super(message)
  }
}

export function quoted(name: string): string {
  return `"${name.replaceAll('"', '""')}"`
}
