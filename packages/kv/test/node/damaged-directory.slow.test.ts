import { CassioClient } from '@cassiopeia/client'
import { keyHash } from '@cassiopeia/protocol'
import { type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { partsOf } from '../replication/transactions/internals'
import { acceptAsReported } from './acceptance'

async function play(
  nodes: number,
  scenario: (cluster: SimulatedCluster, client: CassioClient) => Promise<void>,
): Promise<void> {
  const node = { partitionBits: 10, replicationFactor: nodes, antiEntropy: false }
  const cluster = await startCluster({ simulated: true, seed: 1, nodes, node })
  const { contactPoints } = cluster
  const client = new CassioClient({ contactPoints, ports: cluster.clientPorts() })
  await cluster.run(async () => {
    await client.connect()
    await scenario(cluster, client)
    await client.disconnect()
  })
  await cluster.close()
}

/** Kills the first nodes once their watermarks are stored, and deletes one file of each. */
async function lose(cluster: SimulatedCluster, ...files: string[]): Promise<void> {
  await cluster.simulation.sleep(3_000)
  files.forEach((file, node) => {
    cluster.kill(node)
    cluster.machine(node).disk.unlink(`/data/${file}`)
  })
}

async function acceptDamage(cluster: SimulatedCluster, node: number): Promise<void> {
  acceptAsReported(cluster.machine(node).disk)
  await cluster.restart(node)
}

test('self-repair: both of two replicas are damaged: neither gives up its data', () =>
  play(2, async (cluster, client) => {
    await client.set('key', 1)
    await lose(cluster, 'MANIFEST', 'promises')
    await Promise.all([cluster.restart(0), cluster.restart(1)])
    await cluster.simulation.sleep(25_000)
    const rows = [...cluster.node(0).context.view!.map.rows.values()]
    expect(rows.filter(({ holders }) => holders.length < 2)).toHaveLength(0)
  }))

test('self-repair: the only voter accepts the loss of its state: the map can change again', () =>
  play(1, async (cluster, client) => {
    await client.keyspaces.create('first', { timeoutMs: 10_000 })
    await lose(cluster, 'raft')
    await acceptDamage(cluster, 0)
    await cluster.simulation.sleep(5_000)
    await client.keyspaces.create('second', { timeoutMs: 10_000 })
    expect(cluster.node(0).unreadiness()).toBeUndefined()
  }))

test('self-repair: a replica has lost a cell: it does not claim that it never accepted it', () =>
  play(2, async (cluster, client) => {
    await client.set('key', 1)
    const stamp = Buffer.from(partsOf(cluster, 0).store.newestStamp()!)
    await lose(cluster, 'MANIFEST')
    await cluster.restart(0)
    const hash = keyHash(Buffer.from('key'), 0, 3)
    expect(partsOf(cluster, 0).local.recent.report(hash, stamp, stamp).isRemembered).toBe(false)
  }))

test('self-repair: the node has removed `purged` on a full disk: that is no damage', () =>
  play(1, async (cluster) => {
    await lose(cluster, 'purged')
    await cluster.restart(0)
    expect(JSON.stringify(cluster.machine(0).logLines())).not.toContain('is damaged')
  }))

test('self-repair: one of two replicas is damaged while the other moves: both end', async () => {
  const node = { partitionBits: 10, replicationFactor: 2, antiEntropy: false }
  const cluster = await startCluster({ simulated: true, seed: 1, nodes: 3, node })
  const { simulation, contactPoints } = cluster
  const client = new CassioClient({ contactPoints, ports: cluster.clientPorts() })
  const keys = Array.from({ length: 50 }, (_, i) => `key-${i}`)
  const rows = () => [...cluster.node(1).context.view!.map.rows.values()]
  await cluster.run(async () => {
    await client.connect()
    await Promise.all(keys.map((key) => client.set(key, key)))
    cluster.add().catch(() => {})
    while (!rows().some(({ move }) => move !== undefined)) await simulation.sleep(2)
    cluster.kill(1)
    cluster.machine(1).disk.unlink('/data/MANIFEST')
    await cluster.restart(1)
    while (cluster.node(1).unreadiness() !== undefined || rows().length > 0) {
      expect(simulation.nowMs).toBeLessThan(240_000)
      await simulation.sleep(1_000)
    }
    expect(await Promise.all(keys.map((key) => client.get(key)))).toEqual(keys)
    await client.disconnect()
  })
  await cluster.close()
})
