import { CassioClient } from '@cassiopeia/client'
import { type SimulatedCluster, startCluster } from '../../src'

const KEYS = Array.from({ length: 50 }, (_, i) => `key-${i}`)

async function play(
  nodes: number,
  scenario: (cluster: SimulatedCluster, client: CassioClient) => Promise<void>,
): Promise<void> {
  const node = { partitionBits: 10, antiEntropy: false, memtableBytes: 65_536 }
  const cluster = await startCluster({ simulated: true, seed: 1, nodes, node })
  const ports = cluster.clientPorts()
  const client = new CassioClient({ contactPoints: cluster.contactPoints, ports })
  await cluster.run(client.connect())
  await cluster.run(async () => {
    for (const key of KEYS) await client.set(key, key.repeat(500), { consistency: 'ALL' })
    await cluster.simulation.sleep(3_000)
    await scenario(cluster, client)
    await cluster.simulation.sleep(3_000)
    expect(await client.getMany(KEYS)).toEqual(KEYS.map((key) => key.repeat(500)))
  })
  await cluster.run(client.disconnect())
  await cluster.close()
}

test('only copy: the loss of one keyspace is accepted: the others are rebuilt', () =>
  play(3, async (cluster, client) => {
    await client.keyspaces.create('cache', { replicationFactor: 1, timeoutMs: 20_000 })
    await cluster.node(0).close()
    const { disk } = cluster.machine(0)
    disk.flipBit('/data/MANIFEST', 200)
    await expect(cluster.restart(0)).rejects.toThrow('only copy of some data, in keyspace cache,')
    // A start that ends before its first tick may leave the acceptance behind, or not.
    for (const isAccepted of [true, true, false]) {
      if (isAccepted) disk.put('/data/accept-damage', Buffer.alloc(0))
      await cluster.restart(0)
      cluster.kill(0)
    }
    await cluster.restart(0)
    expect(cluster.node(0).reports.metrics()).toMatch(/self_repair_partitions\S* 1024/)
    while (cluster.node(0).unreadiness() !== undefined) {
      expect(cluster.simulation.nowMs).toBeLessThan(240_000)
      await cluster.simulation.sleep(1_000)
    }
  }))
