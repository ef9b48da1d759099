/**
 * SQL over the cluster's data. Each row is stored under its own key. An engine copies all rows into
 * an in-memory SQLite database, the view, and answers queries from there. Nodes and clients use the
 * same engine, each with its own store of keys.
 *
 * - `engine` is the facade. `view-manager` owns the view and the parts that use it.
 * - `ports` defines the store. `database` is the interface to SQLite, which `sqlite/` implements.
 * - `rows` defines how rows are stored. `schema/` parses schemas, and plans their changes.
 * - `view/` keeps SQLite equal to the keys, and makes the rows of one write visible together.
 * - `statements/` checks and runs users' statements. `access` checks users' permissions.
 * - `writes/` runs statements as a dry run on the view, and commits the changed rows to the store.
 * - `unique/` enforces UNIQUE and AUTOINCREMENT, with extra keys in a write's transaction.
 * - `live/` keeps the results of subscriptions current.
 */
export { SqlEngine } from './engine'
export type { SqlSubscription } from './live/listeners'
export * from './local'
export { SQL_DEFAULTS, type SqlLimits, type SqlOptions } from './options'
export type { FoundKey, SqlPorts, SqlStore } from './ports'
export { type Sqlite, sqlite, type ViewEngine } from './sqlite-for-clients'
