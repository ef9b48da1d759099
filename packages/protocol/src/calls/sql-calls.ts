import type { WireError } from '../common/errors'

/**
 * Requests and answers of SQL. All are plain data, which can cross a thread and the wire.
 * Statements run on a *view*: an SQLite database that holds a copy of the tables' rows.
 */

/** The value of a column. Integers beyond 2^53 are bigints. A BLOB is a Buffer or a Uint8Array. */
export type SqlValue = null | number | bigint | string | Uint8Array

/** The value of a parameter. `true` and `false` become 1 and 0. */
export type SqlParameter = SqlValue | boolean

/**
 * The parameters of a statement: a list for `?` and `?1`, or an object for `:name`, `@name` and
 * `$name`. The object's keys may omit the `:`, `@` or `$`.
 */
export type SqlParameters = readonly SqlParameter[] | Readonly<Record<string, SqlParameter>>

export interface SqlStatement {
  readonly sql: string
  readonly params?: SqlParameters | undefined
}

/**
 * The prefixes of the keys that a caller may read and write, as in a `PermissionList`. Access to a
 * table needs access to all its keys. The node supplies this: it never comes from the wire.
 */
export interface SqlAccess {
  readonly read: readonly Uint8Array[]
  readonly write: readonly Uint8Array[]
}

export interface SqlTerms {
  /** The time limit for waiting for the view and for running the statements, together. */
  readonly timeoutMs?: number | undefined
  /** `SqlWriteAnswer.seen` of earlier writes. The request waits until the view has those writes. */
  readonly after?: string | readonly string[] | undefined
  /** Read-only tables over existing keys: each table's key prefix, as `{ users: 'user/' }`. */
  readonly tables?: Readonly<Record<string, string>> | undefined
}

export interface SqlQueryParams extends SqlStatement, SqlTerms {
  /** A result with more rows or bytes is refused. The view's own limits apply as well. */
  readonly rowsMax?: number | undefined
  readonly bytesMax?: number | undefined
}

/** Rows as lists of values. */
export interface SqlRows {
  /** The names of the columns. */
  readonly columns: readonly string[]
  /** The values of each row, in the order of the columns. */
  readonly rows: readonly (readonly SqlValue[])[]
}

/** The result of a query. */
export interface SqlQueryAnswer extends SqlRows {
  /** How long the statement ran. */
  readonly tookMs: number
  /** The view had every write acknowledged more than this many milliseconds ago. */
  readonly staleMs: number
}

export interface SqlWriteParams extends SqlTerms {
  /** All take effect, or none. Each entry is one statement; a SELECT sees the changes before it. */
  readonly statements: readonly SqlStatement[]
}

/** The result of one statement of a write. `rows` are those of RETURNING, or of a SELECT. */
export interface SqlWriteResult extends SqlRows {
  /** How many rows it has inserted, updated or deleted. */
  readonly rowsAffected: number
  /** How many milliseconds it ran. */
  readonly tookMs: number
}

/** The result of a write. */
export interface SqlWriteAnswer {
  /** One result for each statement. */
  readonly results: readonly SqlWriteResult[]
  /** Pass it as `after` to see this write through any node. */
  readonly seen: string
  /** How many times the statements ran. They run again after a conflict with another write. */
  readonly runs: number
}

export interface SqlSubscribeParams extends SqlStatement, SqlTerms {
  /** Leaves the rows out of the first event. */
  readonly skipsRows?: boolean | undefined
  /**
   * What happens if a new schema changes the query's columns. If true, the subscription keeps its
   * original columns, and ends if one of them is gone. If false, it gets a new 'rows' event.
   */
  readonly keepsColumns?: boolean | undefined
}

export interface SqlResumeParams {
  /** The subscription to resume: the `id` of its 'rows' event, from the same view. */
  readonly id: string
  /** The `changeId` of the last change that the caller has. Absent: begin with the present rows. */
  readonly from?: number | undefined
  readonly skipsRows?: boolean | undefined
}

export interface SqlChange {
  readonly type: 'insert' | 'update' | 'delete'
  /** Identifies a row of the result within its subscription. */
  readonly rowId: number
  /** The new values, or the last ones of a deleted row. */
  readonly values: readonly SqlValue[]
  /** Grows by one with each change of a subscription. */
  readonly changeId: number
}

export type SqlEvent =
  /** The first event, unless the caller resumes with `from`. See also `keepsColumns`. */
  | (SqlRows & {
      readonly type: 'rows'
      readonly id: string
      /** One for each row. */
      readonly rowIds: readonly number[]
      /** The last change that these rows include; 0 for none. */
      readonly changeId: number
    })
  /** A batch of changes. After all of them, the rows are a consistent result of the query. */
  | { readonly type: 'changes'; readonly changes: readonly SqlChange[] }
  /** The last event. */
  | { readonly type: 'error'; readonly error: WireError }

export type SqlTableEvent =
  | {
      readonly type: 'keys'
      /** The primary keys of rows that have changed. An insert is reported as an 'update'. */
      readonly keys: readonly {
        readonly type: 'update' | 'delete'
        readonly key: readonly SqlValue[]
      }[]
    }
  | { readonly type: 'error'; readonly error: WireError }

/** A column of a table. */
export interface SqlColumnInfo {
  /** The column's name. */
  readonly name: string
  /** Its type, such as 'INTEGER'. */
  readonly type: string
  /** Whether it may be NULL. */
  readonly isNullable: boolean
  /** Its default as an expression in SQL; null if it has none. */
  readonly default: string | null
  /** True for a generated column, which statements cannot write. */
  readonly isGenerated?: boolean
}

/** A table of the schema. */
export interface SqlTableInfo {
  /** The table's name. */
  readonly name: string
  /** Its columns, in their order. */
  readonly columns: readonly SqlColumnInfo[]
  /** The names of the columns of its primary key. */
  readonly primaryKey: readonly string[]
}

/** The stored schema. */
export interface SqlSchemaAnswer {
  /** The CREATE statements. A caller gets only those of the tables that it may read. */
  readonly sql: string
  /** The same tables, with their columns. */
  readonly tables: readonly SqlTableInfo[]
}

export interface SqlSchemaParams {
  /** The whole schema: CREATE TABLE, CREATE INDEX and CREATE VIEW statements. */
  readonly sql: string
  /** Allows the removal of tables and columns. */
  readonly drop?: boolean | undefined
  readonly timeoutMs?: number | undefined
}

/** One step of a change of the schema. */
export interface SqlSchemaStep {
  /** 'change' is for the definition of a column, or the constraints of a table. */
  readonly action: 'add' | 'drop' | 'change'
  /** The kind of thing that it adds, removes or changes. */
  readonly kind: 'table' | 'column' | 'index' | 'view'
  /** The table or view that it concerns. */
  readonly table: string
  /** The name of the table, column, index or view. */
  readonly name: string
}

/** The steps from the stored schema to a new one. */
export interface SqlSchemaPlan {
  /** The steps; none if the schemas are the same. */
  readonly steps: readonly SqlSchemaStep[]
  /** Whether a step drops a table or a column. */
  readonly needsDrop: boolean
  /** Sentences for the user, such as that foreign keys are not enforced. Absent if none. */
  readonly notices?: readonly string[]
  /** Set after a schema was applied. Pass it as `after` to see the change through any node. */
  readonly seen?: string
}

/** One table of an SQL view. */
export interface SqlTableState {
  /** The table's name. */
  readonly name: string
  /** How many rows it has. */
  readonly rows: number
  /** An estimate of its share of the view's memory. */
  readonly bytes: number
  /** Whether the table is too large for the view. */
  readonly isRefused: boolean
  /** How many keys under the table's prefix were skipped, because their values are not rows. */
  readonly skipped: number
  /** A few of these keys, each with the reason. */
  readonly examples: readonly { readonly key: string; readonly reason: string }[]
}

/** The state of an SQL view, and the sizes of its tables. */
export interface SqlState {
  /** Whether the view has all rows. */
  readonly isReady: boolean
  /** The view has every write acknowledged over this many ms ago. Absent until it is ready. */
  readonly staleMs?: number
  /** An estimate of the memory that the tables take. */
  readonly bytes: number
  /** The limit of that memory. */
  readonly bytesMax: number
  /** The memory of SQLite, including what queries have used. */
  readonly heapBytes: number
  /** How many different queries have subscriptions. */
  readonly subscriptions: number
  /** The state of each table. */
  readonly tables: readonly SqlTableState[]
  /** Why the stored schema cannot be used, or the last failure to reach the cluster. */
  readonly problem?: string
}
