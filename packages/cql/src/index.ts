/**
 * Cassandra's query language (CQL) and native protocol, without any node or store. Each folder
 * imports only from those above it in this list.
 *
 * - `common`: errors and limits.
 * - `syntax`: turns the text of a statement into a syntax tree.
 * - `types`: the data types, and their values in Cassandra's serialized form.
 * - `schema`: keyspaces, tables and user types; their changes; `DESCRIBE`.
 * - `rows`: how rows are stored as cells, how readers merge cells, and which cells may be swept.
 * - `terms`: evaluates literals, bind markers, functions and selectors.
 * - `plans`: checks a statement against the schema, and executes it on a `TableStore`.
 * - `wire`: the frames and messages of the native protocol.
 * - `client`: a client of that protocol. Few nodes need it, so `loadClient` loads it on demand.
 *
 * @see docs/internals/tables.md
 */
export type * from './client'
export * from './common/errors'
export * from './common/limits'
export * from './common/work'
export * from './plans'
export * from './rows'
export * from './schema'
export * from './syntax'
export * from './terms'
export * from './types'
export * from './wire'

/** Returns the client's classes and functions. Their types are exported directly. */
export function loadClient(): typeof import('./client') {
  return require('./client') as typeof import('./client')
}
