/**
 * The control calls by which a restore writes CQL tables. A table is restored into a *filling*: a
 * hidden table with numbers of its own, which replaces the present table at the end. Any node
 * serves these calls, and each may be repeated.
 *
 * | method         | params               | result                                  |
 * | -------------- | -------------------- | --------------------------------------- |
 * | cql-tables     | none                 | `TableList`: those the user may use     |
 * | restore-tables | `TableRestoreParams` | see `TableRestoreAnswers`               |
 *
 * @see docs/internals/backups.md
 */

export interface ListedTable {
  readonly keyspace: string
  readonly name: string
}

export interface TableList {
  /** The epoch of the cluster map that the answer was read from. */
  readonly epoch: number
  readonly tables: readonly ListedTable[]
}

export type TableRestoreParams =
  | {
      /** Gives each table of `schema` a new filling. 'check' only says if that would be refused. */
      readonly action: 'check' | 'begin'
      readonly keyspaceId: number
      readonly schema: Buffer
      /**
       * The `lastNumber` that was read before. With it, a repeated call makes no second filling.
       */
      readonly after?: number
    }
  /** Answers from a map of at least this epoch. */
  | { readonly action: 'read'; readonly epoch: number; readonly keyspaceId: number }
  | {
      /** 'count-missing' writes nothing, and counts the cells that the fillings lack. */
      readonly action: 'write' | 'count-missing'
      /** The epoch of a map that has the fillings. */
      readonly epoch: number
      /** Live cells with the numbers of fillings, one after the other. Their stamps are ignored. */
      readonly cells: Buffer
      readonly consistency: 'QUORUM' | 'EACH_QUORUM'
    }
  /** Lets these fillings replace their tables, all in one change of the schema. */
  | {
      readonly action: 'switch'
      readonly epoch: number
      readonly keyspaceId: number
      readonly numbers: readonly number[]
    }
  /** Gives up all fillings that the user may write. With `lastNumber`, later ones stay. */
  | { readonly action: 'cancel' }
  | { readonly action: 'cancel'; readonly epoch: number; readonly lastNumber: number }

export interface TableRestoreAnswers {
  readonly check: null
  readonly begin: KeyspaceFillings
  readonly read: KeyspaceFillings
  readonly write: null
  readonly 'count-missing': number
  /** The addresses of the members that have not confirmed the change. */
  readonly switch: readonly string[]
  /** The number of fillings. */
  readonly cancel: number
}

export interface KeyspaceFillings {
  readonly epoch: number
  /** The highest number that any table or column has had. */
  readonly lastNumber: number
  /** The filling of each table, or the table itself if it has none. */
  readonly tables: readonly NumberedTable[]
}

export interface NumberedTable {
  readonly name: string
  readonly number: number
  readonly isFilling: boolean
  readonly columns: readonly (readonly [name: string, number: number])[]
}
