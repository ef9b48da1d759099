import type { SqlParameters, SqlValue } from '@cassiopeia/protocol'
import type { CallOptions } from '../call-options'

/** The export `sqlite` of `@cassiopeia/sql`. Pass it to `client.sql.view`. */
export interface Sqlite {
  /** Opens the engine of a view. Only the SDK calls it. */
  open(store: never, ports: never, options: never): unknown
}

/** A row by the names of its columns. */
export type SqlRow = Record<string, SqlValue>

/** A statement alone, or with its parameters. */
export type SqlWrite = string | readonly [sql: string, params: SqlParameters]

/** Options of queries and writes. Default `timeoutMs`: the client's, but at least 10 s. */
export interface SqlOptions extends CallOptions {
  /** The `seen` tokens that other clients' writes returned. The statement sees these writes. */
  readonly after?: string | readonly string[] | undefined
  /** Shows existing keys as read-only tables, by table name and prefix: `{ users: 'user/' }`. */
  readonly tables?: Readonly<Record<string, string>> | undefined
}

/** Options of `sql.subscribe`. `timeoutMs` applies to the first rows. */
export interface SqlSubscribeOptions extends SqlOptions {
  /**
   * The columns that identify a row of the result. Without them, a row that changes while the
   * subscription moves to another node is reported as a delete and an insert.
   */
  readonly key?: string | readonly string[] | undefined
  /** Called with each failure after which the subscription continues. */
  readonly onProblem?: ((error: Error) => void) | undefined
}
