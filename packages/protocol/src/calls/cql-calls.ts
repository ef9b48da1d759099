/**
 * The calls by which the SDK uses CQL tables. The node converts all values, so the SDK needs no
 * code for CQL's types.
 *
 * Rejected: a second set of connections that speak Cassandra's protocol. Its login sends the
 * password itself, and a client with the cluster's secret has only the node's proof of that secret
 * to tell whom it is talking to.
 */
import type { WatchAnswer } from './watch-calls'

/** The calls 'cql-read' and 'cql-write'. A node refuses to change anything for the first. */
export interface CqlParams {
  /** MessagePack: a list of `{ query, values }`. The values are a list, or an object by name. */
  readonly statements: Buffer
  /** Absent for a single statement. */
  readonly batchType?: 'logged' | 'unlogged' | 'counter' | undefined
  readonly keyspaceName: string
  /** The name of a consistency level, or 'SERIAL'. */
  readonly level: string | undefined
  /** In microseconds. A repeated write keeps it, so that it cannot overwrite a later write. */
  readonly timestamp: number
  readonly pageSize: number
  readonly cursor?: string | undefined
}

/**
 * A page of a result. For the SDK, each row is a MessagePack list of its values. The packer turns
 * -0 into 0, so undefined stands for -0 there.
 */
export interface CqlPage<Row = Buffer> {
  readonly columns: readonly { readonly name: string; readonly type: string }[]
  readonly rows: readonly Row[]
  readonly cursor: string | undefined
  readonly warnings: readonly string[]
}

/** A table, by its name in a statement, and the keyspace for a name that has none. */
export interface WatchedTable {
  readonly table: string
  readonly keyspaceName: string
}

/** A changed row, or a CQL partition in which any row may have changed. */
export interface RowChange<Row = Buffer> {
  /** The names of the columns of `row`. The key has the first of them. */
  readonly names: readonly string[]
  readonly key: Row
  /** Null if the row does not exist. Absent for a CQL partition. */
  readonly row?: Row | null
}

/**
 * The call 'cql-watch' works like 'watch', with a `WatchedTable` as its filter. A 'watch-hurry' only
 * keeps the node's state of such a watch alive.
 */
export interface TableWatchAnswer extends Omit<WatchAnswer, 'cells' | 'marks'> {
  readonly changes: readonly RowChange[]
}
