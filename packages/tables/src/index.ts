/** CQL tables and Cassandra's protocol, as layers on the key-value node. */

// The layers.

export { CatalogueLoader } from './layers/catalogue-loader'
export { cqlLayer } from './layers/cql-layer'
export { tablesLayer } from './layers/tables-layer'

// What HTTP uses to browse tables and to run statements.

export type { CqlLoader } from './cql/cql-loader'
export type { GivenStatement, ValueForm } from './cql/direct-request'
export type { StatementContext } from './cql/statement-context'
export type { ReadShare } from './rows/read-budget'
export type { TableService } from './table-service'

// Code that a node loads only when it is used.

export {
  loadClientErrors,
  loadDirectRequest,
  loadRowWatcher,
  loadStatementClock,
  loadStatementTelemetry,
} from './lazy'
