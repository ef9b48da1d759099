/** Other packages get these modules by a call, so that the index does not load them at the start. */

export function loadClientErrors(): typeof import('./cql/client-errors') {
  return require('./cql/client-errors')
}

export function loadDirectRequest(): typeof import('./cql/direct-request') {
  return require('./cql/direct-request')
}

export function loadRowWatcher(): typeof import('./cql/row-watcher') {
  return require('./cql/row-watcher')
}

export function loadStatementClock(): typeof import('./cql/statement-clock') {
  return require('./cql/statement-clock')
}

export function loadStatementTelemetry(): typeof import('./cql/statement-telemetry') {
  return require('./cql/statement-telemetry')
}
