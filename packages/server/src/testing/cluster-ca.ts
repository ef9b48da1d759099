import type { Network } from '@cassiopeia/env'
import type { NodeOptions } from '@cassiopeia/kv'
import { CassioError } from '@cassiopeia/protocol'

/** @throws CassioError CASSIO_INVALID if the nodes have no secret. */
export async function clusterCa(
  { secret, secretsAlso = [] }: Partial<NodeOptions>,
  network: Network,
): Promise<string> {
  if (secret !== undefined) return network.tls!.authorities([secret, ...secretsAlso])
  throw new CassioError('CASSIO_INVALID', 'only a cluster with a secret has a CA: node: { secret }')
}
