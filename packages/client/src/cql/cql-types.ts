import type { ConsistencyLevel } from '@cassiopeia/protocol'
import type { CallOptions } from '../call-options'

/** A row of a CQL table, by the names of its columns. */
export type CqlRow = Record<string, unknown>

/**
 * The values for a statement's markers: an array in their order, or an object by their names. Null
 * deletes a column, and undefined leaves it as it is.
 */
export type CqlValues = readonly unknown[] | object

/** A statement of `cql.batch`. */
export interface CqlStatement {
  /** An INSERT, UPDATE or DELETE. */
  readonly query: string
  /** The values for its markers. */
  readonly values?: CqlValues | undefined
}

/**
 * Options of all CQL statements. `timeoutMs` applies to each page. For a change of the schema, its
 * default is at least 25,000.
 */
export interface CqlOptions extends CallOptions {
  /**
   * How many replicas must answer. Default: the client's level, or else that of the client's
   * keyspace. 'SERIAL' reads one partition in order with its conditional writes.
   */
  readonly consistency?: ConsistencyLevel | 'SERIAL' | undefined
  /**
   * Whether a write may be sent again after it may have been applied. Do not set it for conditions,
   * counters, edits of lists, lists with `USING TIMESTAMP`, `now()` or `uuid()`. Default false.
   */
  readonly isIdempotent?: boolean | undefined
}

/** Options of `cql.execute` and `cql.rows`. */
export interface CqlPageOptions extends CqlOptions {
  /** The most rows of a page, 1 to 10,000. If you give it, `execute` returns only one page. */
  readonly pageSize?: number | undefined
  /** Continue after the page that had this `cursor`. Statement and values must be the same. */
  readonly cursor?: string | undefined
}

/** Options of `cql.batch`. */
export interface CqlBatchOptions extends CqlOptions {
  /** With 'logged', the default, all statements take effect in the end, or none does. */
  readonly type?: 'logged' | 'unlogged' | 'counter' | undefined
}

/** A column of a result. */
export interface CqlColumn {
  /** Its name in the rows. */
  readonly name: string
  /** Its type, such as 'map<text, int>'. */
  readonly type: string
}

/** The result of a CQL statement. */
export interface CqlResult<Row = CqlRow> {
  /** The rows of a read. After a failed condition, the values that were found. */
  readonly rows: Row[]
  /** The columns of the rows. */
  readonly columns: readonly CqlColumn[]
  /** False if the statement has a condition on rows, and that has not held. */
  readonly applied: boolean
  /** Set if more rows may follow. Only with the option `pageSize`. */
  readonly cursor: string | undefined
  /** The node's warnings about the statement. */
  readonly warnings: readonly string[]
}
