import {
  keyspaceIdsOf,
  keyspaceOfStatement,
  type SchemaStatement,
  storedSchemaOf,
} from '@cassiopeia/cql'
import type { ClusterMap } from '@cassiopeia/protocol'

/**
 * The rule for a dropped column that is added again: all members must have the drop first. Pure.
 *
 * The new column has a new number. A node that had missed both changes would go on writing under
 * the former number, and those writes would be acknowledged and lost. Cassandra keeps them, because
 * it names columns by their names. A node that has the drop refuses the name, or waits for the map.
 *
 * Rejected: replicas that refuse cells with dead columns. They would have to decode every value,
 * and a datacenter that is cut off would still lose its writes.
 *
 * @returns undefined if the statement adds no dropped column. Otherwise a text that names these
 * drops. It has the last number, so it changes if a column is added and dropped once more.
 */
export function dropsToConfirm(
  map: ClusterMap,
  statement: SchemaStatement,
  keyspace: string | undefined,
): string | undefined {
  if (statement.kind !== 'alterTable' || statement.alteration.kind !== 'add') return undefined
  const { lastNumber, keyspaces } = storedSchemaOf(map)
  const keyspaceId = keyspaceIdsOf(map).get(keyspaceOfStatement(statement, keyspace))
  const tables = keyspaces.find(({ id }) => id === keyspaceId)?.tables
  const table = tables?.find(({ name }) => name === statement.name.name)
  if (table === undefined) return undefined
  const dropped = new Set(table.dropped.map(({ name }) => name))
  for (const { name } of table.columns) dropped.delete(name)
  const names = statement.alteration.columns.flatMap(({ name }) => (dropped.has(name) ? name : []))
  return names.length === 0 ? undefined : JSON.stringify([lastNumber, names])
}
