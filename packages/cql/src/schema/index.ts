/**
 * Keyspaces, tables and user types.
 *
 * - `stored.ts` has the schema as the cluster map keeps it. `edit-schema.ts` and `edit-restore.ts`
 *   compute the next stored schema, and the leader of the voters proposes it.
 * - `map-schema.ts` builds from a cluster map the `Schema` of `model.ts`, which statements use.
 * - `schema-rows.ts`, `schema-changes.ts` and `describe.ts` present a schema to clients.
 */
export { definitionText } from './create-texts'
export { describeSchema } from './describe'
export { editForRestore, type RestoreEdit } from './edit-restore'
export {
  editSchema,
  type KeyspaceStatement,
  keyspaceOfStatement,
  type TableStatement,
} from './edit-schema'
export { schemaBytesOf, schemaFromStatements } from './from-statements'
export { type SimilarityName, similarityOf } from './index-options'
export {
  datacentersOf,
  type KeyspaceOptions,
  parseKeyspaceOptions,
  withKeyspaceOptions,
} from './keyspace-options'
export { keyspaceIdsOf, schemaOf } from './map-schema'
export * from './model'
export { alreadyExists, configError, keyspaceOf, refuseSystemKeyspace } from './refusals'
export { type SchemaChange, schemaChanges } from './schema-changes'
export { schemaRows } from './schema-rows'
export {
  decodeSchema,
  encodeSchema,
  haveViews,
  SCHEMA_BYTES_MAX,
  type StoredKeyspace,
  type StoredSchema,
  type StoredTable,
  type StoredType,
  storedSchemaOf,
} from './stored'
export { isSystemKeyspace } from './system-names'
export { batchWindowMs, GRACE_MS_MIN, optionOf, TABLE_OPTION_NAMES } from './table-options'
