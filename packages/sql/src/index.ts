export type { SqlEngine, SqlSubscription } from './engine'
export { SQL_DEFAULTS, type SqlLimits, type SqlOptions } from './options'
export type { FoundKey, SqlPorts, SqlStore } from './ports'
