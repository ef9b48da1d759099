import type {
  SqlAccess,
  SqlEvent,
  SqlQueryAnswer,
  SqlQueryParams,
  SqlResumeParams,
  SqlSchemaAnswer,
  SqlSchemaParams,
  SqlSchemaPlan,
  SqlState,
  SqlSubscribeParams,
  SqlTableEvent,
  SqlWriteAnswer,
  SqlWriteParams,
} from '@cassiopeia/protocol'
import type { SqlOptions } from './options'
import type { SqlPorts, SqlStore } from './ports'

/** A listener's hold on a subscription. */
export interface SqlSubscription {
  /** For `resume`. Callers with the same query share it. */
  readonly id: string
  /** Call it when the caller's permissions change. Without them, the listener gets 'error'. */
  recheck(access: SqlAccess | undefined): void
  /** May be called twice. */
  close(): void
}

/**
 * A view of the cluster's tables, with all that can be done on it. It begins to fill when it is
 * made, and runs until `close`. Statements run on the calling thread.
 *
 * Requests are checked here, so they may come straight from the wire. `access` undefined allows
 * everything. All failures are CassioErrors: CASSIO_INVALID for wrong SQL and violated constraints,
 * CASSIO_FORBIDDEN, CASSIO_TIMEOUT, CASSIO_REFUSED for a limit of size, and those of the store.
 * Listeners are called synchronously, the first time before the promise resolves.
 */
export declare class SqlEngine {
  /** @param sqlite The result of `readSqliteBinary` of packages/env. */
  constructor(store: SqlStore, sqlite: Uint8Array, ports: SqlPorts, options?: SqlOptions)
  /** Resolves when the view has all rows. Requests wait for this by themselves. */
  ready(timeoutMs?: number): Promise<void>
  query(params: SqlQueryParams, access?: SqlAccess): Promise<SqlQueryAnswer>
  write(params: SqlWriteParams, access?: SqlAccess): Promise<SqlWriteAnswer>
  subscribe(
    params: SqlSubscribeParams,
    listener: (event: SqlEvent) => void,
    access?: SqlAccess,
  ): Promise<SqlSubscription>
  /** @returns undefined if the id is unknown, or the changes after `from` are forgotten. */
  resume(
    params: SqlResumeParams,
    listener: (event: SqlEvent) => void,
    access?: SqlAccess,
  ): SqlSubscription | undefined
  /** Reports the primary keys of the rows of a table that change from now on. */
  followTable(
    table: string,
    listener: (event: SqlTableEvent) => void,
    access?: SqlAccess,
  ): Promise<SqlSubscription>
  schema(access?: SqlAccess): Promise<SqlSchemaAnswer>
  planSchema(params: SqlSchemaParams, access?: SqlAccess): Promise<SqlSchemaPlan>
  applySchema(params: SqlSchemaParams, access?: SqlAccess): Promise<SqlSchemaPlan>
  state(access?: SqlAccess): SqlState
  /** May be called twice. */
  close(): void
}
