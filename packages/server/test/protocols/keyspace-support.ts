import type { KeyspaceEdit } from '@cassiopeia/protocol'
import { AccessWorld } from '../../../kv/test/cluster/access/support'
import type { SimulatedCluster } from '../../src'

/** Changes the keyspaces of a cluster. All its nodes know the change afterwards. */
export function editKeyspace(cluster: SimulatedCluster, edit: KeyspaceEdit): Promise<unknown> {
  return new AccessWorld(cluster).call('keyspaces', edit)
}

/** Creates keyspaces, which get the next numbers. */
export async function createKeyspaces(
  cluster: SimulatedCluster,
  ...names: readonly string[]
): Promise<void> {
  for (const name of names) await editKeyspace(cluster, { action: 'create', name })
}
