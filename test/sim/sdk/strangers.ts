import { CassioClient } from '@cassiopeia/client'
import { startNode } from '@cassiopeia/server'
import { onCluster } from '../slow-nodes/world'
import { picker, type Workload } from '../small-workload'

const WRITES = 60

/**
 * A member is wiped, and founds a cluster of its own at the same address. Later the client may
 * lose its other connections for a while. Each acknowledged write must be in the old cluster.
 */
export const playStranger: Workload = (seed) => {
  const pick = picker(seed, 'strangers')
  const [foundsAfterMs, outageMs] = [pick([0, 3_000]), pick([0, 1_000, 15_000])]
  const consistency = pick(['ONE', 'QUORUM'] as const)
  return onCluster({ seed, nodes: 3, node: { antiEntropy: false } }, async (cluster) => {
    const { simulation } = cluster
    const [listen, ...others] = cluster.contactPoints
    const connect = async (name: string, contactPoints: readonly string[]) => {
      const client = new CassioClient({ contactPoints, ports: cluster.clientPorts(name) })
      await client.connect()
      return client
    }
    const client = await connect('app', pick([others, cluster.contactPoints]))
    const machine = cluster.machine(0)
    cluster.kill(0)
    machine.disk.wipe()
    // Without this cut, the stranger would learn of the old cluster, and found none.
    cluster.partition([[0], [1, 2]])
    const options = { listen: listen!, members: [listen!], replicationFactor: 1 }
    const alone = { dataDirectory: '/data', foundImmediately: foundsAfterMs === 0 }
    await startNode({ ...options, ...alone, ports: machine.restart() })
    await simulation.sleep(foundsAfterMs)
    const acknowledged: string[] = []
    const writes = []
    for (let i = 0; i < WRITES; i += 1) {
      if (i === WRITES / 2 && outageMs > 0) {
        cluster.partition([
          [0, 'app'],
          [1, 2],
        ])
        void simulation.sleep(outageMs).then(() => cluster.heal())
      }
      const write = client.set(`k${i}`, i, { consistency })
      writes.push(write.then(() => acknowledged.push(`k${i}`)))
      writes.at(-1)!.catch(() => {})
      await simulation.sleep(500)
    }
    await Promise.allSettled(writes)
    const values = await (await connect('reader', others)).getMany(acknowledged)
    const lost = acknowledged.filter((_, i) => values[i] === undefined)
    if (acknowledged.length === 0) return 'no write succeeded'
    if (lost.length === 0) return undefined
    return `acknowledged-write-lost: ${lost.length} at ${consistency}, outage of ${outageMs} ms`
  })
}
