import type { CassioClient } from '@cassiopeia/client'
import { connectSdk } from '../slow-nodes/callers'
import { onCluster } from '../slow-nodes/world'
import { namesOf, picker, type Workload } from '../small-workload'

const KEYS = Array.from({ length: 20 }, (_, i) => `k${i}`)

/** What another operator does while the repair runs. */
const BESIDE = {
  'a repair of one partition': (client) => client.repair({ partitions: [1] }),
  'a new keyspace': (client) => client.keyspaces.create('new'),
  'a drop': (client) => client.keyspaces.drop('old'),
  'a purge': (client) => client.keyspaces.drop('old', { purge: true }),
} satisfies Record<string, (client: CassioClient) => Promise<unknown>>

/**
 * A replica has missed writes in a keyspace that the repairing client has not heard of. All nodes
 * are healthy, so the repair must succeed, and that replica alone must then have the writes.
 */
export const playRepairs: Workload = (seed) => {
  const pick = picker(seed, 'repairs')
  const [beside, afterMs] = [pick(namesOf(BESIDE)), pick([0, 0, 20, 200])]
  const node = { antiEntropy: false, hintBytesMax: 0 }
  return onCluster({ seed, nodes: 3, node }, async (cluster) => {
    const { simulation } = cluster
    const [idle, other] = [await connectSdk(cluster, 'idle'), await connectSdk(cluster, 'other')]
    for (const name of ['old', 'shop']) await other.keyspaces.create(name)
    const shop = other.keyspace('shop')
    // The idle client keeps its connections, so it has no reason to fetch the map.
    cluster.partition([[0, 1, 'other'], [2]])
    for (const node of [0, 1]) simulation.resetConnections(`node-${node}`, 'node-2')
    await simulation.sleep(3_000)
    await shop.setMany(KEYS.map((key) => [key, key] as const))
    cluster.heal()
    await simulation.sleep(6_000)
    const [{ failures }] = await Promise.all([
      idle.repair(),
      simulation.sleep(afterMs).then((): Promise<unknown> => BESIDE[beside](other)),
    ])
    const scene = `${beside} after ${afterMs} ms`
    if (failures.length > 0) return `needless-failure: ${scene}: ${JSON.stringify(failures[0])}`
    for (const index of [0, 1]) cluster.kill(index)
    const values = await shop.getMany(KEYS, { consistency: 'ONE' })
    return `${values}` === `${KEYS}` ? undefined : `false-proof: ${scene}`
  })
}
