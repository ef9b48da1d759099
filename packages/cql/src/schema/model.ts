import type { CqlType, UserType } from '../types'
import type { ColumnKind, IndexPart, StoredTable, StoredView } from './stored'

export interface Column {
  readonly name: string
  /** Identifies the column in cells. No other column or table ever gets this number. */
  readonly number: number
  readonly type: CqlType
  readonly kind: ColumnKind
  /** The column's index in `Table.columns`. */
  readonly index: number
  /** The column's index in `Table.partitionKey` or `Table.clustering`; otherwise -1. */
  readonly position: number
  readonly isDescending: boolean
}

export interface Index {
  readonly name: string
  readonly column: Column
  readonly part: IndexPart
  /** 'sai' under any of its names, or undefined. It decides on the permitted operators. */
  readonly className: string | undefined
}

/** A table in one version of the schema. Immutable, except that `lastNumber` may rise. */
export interface Table {
  readonly keyspace: string
  readonly keyspaceId: number
  readonly name: string
  /** Identifies the table in the keys of cells. `TRUNCATE` and a restore change it. */
  readonly number: number
  /** In the order of `SELECT *`: the primary key, then static and regular columns by name. */
  readonly columns: readonly Column[]
  readonly partitionKey: readonly Column[]
  readonly clustering: readonly Column[]
  readonly columnsByName: ReadonlyMap<string, Column>
  readonly columnsByNumber: ReadonlyMap<number, Column>
  /** A column with a higher number was added after this version of the table. */
  lastNumber: number
  readonly hasStatics: boolean
  readonly hasCounters: boolean
  readonly indexes: readonly Index[]
  /** The materialized views, in the form of tables. They have this table's numbers. */
  readonly views: readonly Table[]
  /** Set if this is a materialized view. Only `SELECT` may use it then. */
  readonly viewOf: { readonly table: Table; readonly stored: StoredView } | undefined
  /** 0 if values do not expire by default. */
  readonly defaultTtlSeconds: number
  readonly gcGraceSeconds: number
  /** A table of `system`, `system_schema` or `system_virtual_schema`, which has no cells. */
  readonly isSystem: boolean
  /** The definition as the cluster map has it, with the options and the dropped columns. */
  readonly stored: StoredTable
}

/** A keyspace as clients of CQL see it. */
export interface SchemaKeyspace {
  readonly name: string
  /** The id in the cluster map. It is 0 for the default keyspace, and for those of the system. */
  readonly id: number
  readonly kind: 'user' | 'system' | 'virtual'
  /** The replicas that the keyspace really has. The first entry is the strategy's `class`. */
  readonly replication: readonly (readonly [name: string, value: string])[]
  readonly isDurable: boolean
  /** Sorted by name. */
  readonly tables: ReadonlyMap<string, Table>
  readonly views: ReadonlyMap<string, Table>
  /** Each type comes after the types that it uses. */
  readonly types: ReadonlyMap<string, UserType>
}

/** The keyspaces, tables and user types of one cluster map, with the system tables. Immutable. */
export interface Schema {
  /** A UUID that is equal on two nodes exactly if their schemas are equal. */
  readonly version: Buffer
  /** The users' tables. */
  readonly tables: readonly Table[]
  /** All keyspaces that are not dropped, with those of the system. */
  readonly keyspaces: ReadonlyMap<string, SchemaKeyspace>
  hasKeyspace(name: string): boolean
  /**
   * Finds materialized views too.
   * @throws CqlError `invalid` if the keyspace is undefined or unknown, or lacks the table.
   */
  table(keyspace: string | undefined, name: string): Table
  /** @throws CqlError as `table` does. */
  userType(keyspace: string | undefined, name: string): UserType
  /** Undefined also for a table in a dropped keyspace, and for one that is being filled. */
  tableByNumber(number: number): Table | undefined
  /** The table that a restore is filling under this number. Statements cannot reach it yet. */
  fillingByNumber(number: number): Table | undefined
  /**
   * Whether a table or column had this number and has lost it for good. A number that this schema
   * does not know yet is not dead. Nor are those of a keyspace whose drop can be undone, and those
   * of a table that a restore is filling.
   */
  isDead(number: number): boolean
  /** Whether the table with this number is dead, or lies in a keyspace that is dropped. */
  isRetired(tableNumber: number): boolean
}
