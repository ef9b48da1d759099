import type { SqlColumnInfo, SqlTableInfo, SqlValue } from '@cassiopeia/protocol'

/** A column's type affinity. BLOB converts no values. See https://sqlite.org/datatype3.html */
export type Affinity = 'INTEGER' | 'REAL' | 'NUMERIC' | 'TEXT' | 'BLOB'
export type Collation = 'BINARY' | 'NOCASE' | 'RTRIM'

export interface Column extends SqlColumnInfo {
  /** The column's definition after its name, normalized by `definitionOf`. */
  readonly definition: string
  /** The normalized expression of each CHECK on the column. */
  readonly checks: readonly string[]
  readonly affinity: Affinity
  readonly collation: Collation
  /** Whether the column takes only values of its type. True for a rowid, and in a STRICT table. */
  readonly isTyped: boolean
  /** A generated column is not stored in the cluster: each SQLite copy computes it. */
  readonly isGenerated: boolean
  /** The column's value in a stored row that lacks it. Undefined if such a row is invalid. */
  readonly fill: SqlValue | undefined
  /** Whether `fill` has the storage class REAL. */
  readonly isFillReal: boolean
  /** The column's default at the time when the column was added. `fill` is derived from it. */
  readonly firstDefault: string | null
  /** Whether the default differs from one INSERT to the next, like CURRENT_TIMESTAMP. */
  readonly hasVaryingDefault: boolean
}

export interface Index {
  readonly name: string
  readonly sql: string
  readonly definition: string
  readonly isUnique: boolean
}

/** A UNIQUE constraint or index, other than the primary key. */
export interface Unique {
  /** The name of a CREATE UNIQUE INDEX. Undefined for a constraint within CREATE TABLE. */
  readonly index: string | undefined
  readonly parts: readonly UniquePart[]
  /** The condition of a partial index, in SQL. */
  readonly where: string | undefined
}

export interface UniquePart {
  /** The position of the column. Undefined for an expression. */
  readonly column: number | undefined
  /** The quoted name of the column, or the expression. */
  readonly sql: string
  readonly collation: Collation
}

export interface Table {
  readonly name: string
  /** The prefix of the keys of the table's rows. */
  readonly prefix: string
  readonly sql: string
  readonly columns: readonly Column[]
  /** The positions of the primary key's columns. */
  readonly key: readonly number[]
  /** How the primary key compares each of its columns. */
  readonly keyCollations: readonly Collation[]
  /** The table constraints, normalized by `definitionOf`. */
  readonly constraints: string
  /** The normalized expression of each CHECK among the table constraints. */
  readonly checks: readonly string[]
  /**
   * Whether stored rows may violate a CHECK: it was added to existing columns, or its result
   * varies, as with CURRENT_TIMESTAMP.
   */
  readonly hasLaterChecks: boolean
  /** The normalized table options: STRICT and WITHOUT ROWID. */
  readonly options: string
  readonly indexes: readonly Index[]
  readonly uniques: readonly Unique[]
  readonly isAutoincrement: boolean
  /** The tables that its foreign keys refer to. */
  readonly references: readonly string[]
}

/** An SQL view (CREATE VIEW). The name `View` already means the SQLite copy of the tables. */
export interface StoredQuery {
  readonly name: string
  readonly sql: string
  readonly definition: string
}

export interface Schema {
  readonly sql: string
  readonly tables: ReadonlyMap<string, Table>
  readonly views: ReadonlyMap<string, StoredQuery>
}

export const EMPTY_SCHEMA: Schema = { sql: '', tables: new Map(), views: new Map() }

export function infoOf({ name, columns, key }: Table): SqlTableInfo {
  return {
    name,
    columns: columns.map((column) => ({
      name: column.name,
      type: column.type,
      isNullable: column.isNullable,
      default: column.default,
      ...(column.isGenerated && { isGenerated: true }),
    })),
    primaryKey: key.map((at) => columns[at]!.name),
  }
}

/** The statements that create a table and its indexes. */
export function statementsOf(table: Table): string[] {
  return [table.sql, ...table.indexes.map(({ sql }) => sql)]
}
