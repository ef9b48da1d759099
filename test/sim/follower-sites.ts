import { CassioClient, type ClientOptions } from '@cassiopeia/client'
import { KeyedRandom } from '@cassiopeia/env'
import type { SimulatedCluster } from '@cassiopeia/server'

/**
 * Two datacenters for the worlds of watches and mirrors. East begins as the home. At QUORUM the
 * clients are in both. At LOCAL_QUORUM all are in west, so each follower must have every write.
 */
export interface Sites {
  readonly latencyMs: number
  readonly level: 'QUORUM' | 'LOCAL_QUORUM'
  readonly movesHome: boolean
}

export const DATACENTERS = { east: 3, west: 3 }

/** Four consecutive seeds have both levels, with and without a move of the home. */
export function drawSites(seed: number): Sites {
  const latencyMs = [3, 40, 130][new KeyedRandom(seed, 'sites').below(3)]!
  return { latencyMs, level: seed % 2 === 1 ? 'LOCAL_QUORUM' : 'QUORUM', movesHome: seed % 4 > 1 }
}

/** Returns a client on a machine with this name. At QUORUM, an odd `index` puts it in west. */
export function clientOf(
  cluster: SimulatedCluster,
  name: string,
  sites: Sites | undefined,
  index: number,
  more: ClientOptions = {},
): CassioClient {
  const datacenter = sites && (sites.level === 'QUORUM' && index % 2 === 0 ? 'east' : 'west')
  return new CassioClient({
    contactPoints: [...cluster.contactPoints],
    ports: cluster.clientPorts(name, datacenter),
    ...(sites && { datacenter, consistency: sites.level }),
    ...more,
  })
}

/** Cuts the long link in one direction or both, until `pause` ends. */
export async function cutLink(
  cluster: SimulatedCluster,
  random: KeyedRandom,
  pause: (ms: number) => Promise<void>,
): Promise<void> {
  cluster.cutDatacenter('west', (['both', 'both', 'in', 'out'] as const)[random.below(4)])
  await pause(500 + random.below(14_000))
  cluster.heal()
}
