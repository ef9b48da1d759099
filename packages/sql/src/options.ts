const MIB = 1024 * 1024

/** The limits of an SQL view. */
export interface SqlLimits {
  /** The memory for all tables. If they need more, the largest is refused. Default 512 MiB. */
  readonly bytesMax: number
  /** The memory that a statement may use for sorting, grouping and the like. Default 256 MiB. */
  readonly queryBytesMax: number
  /** How many rows a result may have. Default 1,000,000. */
  readonly resultRowsMax: number
  /** How large a result may be. Default 64 MiB. */
  readonly resultBytesMax: number
  /** The default time limit of a request, and the limit of a subscription's run. Default 10,000. */
  readonly timeoutMs: number
  /** How many different subscriptions there may be. Default 10,000. */
  readonly subscriptionsMax: number
  /** The memory for the results of all subscriptions. Default 256 MiB. */
  readonly subscriptionBytesMax: number
}

export const SQL_DEFAULTS: SqlLimits = Object.freeze({
  bytesMax: 512 * MIB,
  queryBytesMax: 256 * MIB,
  resultRowsMax: 1_000_000,
  resultBytesMax: 64 * MIB,
  timeoutMs: 10_000,
  subscriptionsMax: 10_000,
  subscriptionBytesMax: 256 * MIB,
})

export interface SqlOptions extends Partial<SqlLimits> {
  /** Key prefixes, by table name. These tables stay loaded, so that `queryNow` can read them. */
  readonly keptTables?: Readonly<Record<string, string>> | undefined
  /** Called with each failure that the view will retry. */
  readonly onProblem?: ((error: Error) => void) | undefined
}

/** The maximum length of one statement, or of a schema. */
export const SQL_BYTES_MAX = MIB
/** The maximum size of a text, a BLOB or a row, including intermediate results. */
export const VALUE_BYTES_MAX = 4 * MIB
/** An SQL write is one transaction of the cluster, so a transaction's limits apply. */
export const WRITE_KEYS_MAX = 1_024
export const WRITE_BYTES_MAX = MIB
