import type { CassioClient } from '@cassiopeia/client'
import { FeatureLevel, featureLevelOf, type ListedTable } from '@cassiopeia/protocol'
import { controlOf } from './control'

/**
 * Returns the CQL tables of all keyspaces for which the client has any grant.
 * @param epoch Only a node whose cluster map is at least this new answers.
 */
export async function listTables(
  client: CassioClient,
  signal: AbortSignal | undefined,
  epoch = 0,
): Promise<ListedTable[]> {
  if (featureLevelOf(client.clusterMap()) < FeatureLevel.cqlTables) return []
  return controlOf(client).call('cql-tables', { epoch }, { signal })
}
