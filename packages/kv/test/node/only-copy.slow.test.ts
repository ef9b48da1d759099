import { CassioClient } from '@cassiopeia/client'
import { loadSalvage, type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { acceptAsReported } from './acceptance'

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

const RECORDS = ['MANIFEST', 'identity', 'cluster-map', 'raft']

test.each<[string, (cluster: SimulatedCluster, client: CassioClient) => Promise<unknown>]>([
  ['a minute', (cluster) => cluster.simulation.sleep(65_000)],
  ['a full repair', (_, client) => client.repair({ full: true })],
  ['a stop', (cluster) => cluster.node(0).close()],
])('only copy: records rot while the node runs: %s writes them again', (_, act) =>
  play(1, async (cluster, client) => {
    for (const name of RECORDS) cluster.machine(0).disk.flipBit(`/data/${name}`, 200)
    await act(cluster, client)
    cluster.powerCut(0)
    await cluster.restart(0)
    expect(JSON.stringify(cluster.machine(0).logLines())).not.toContain('directory is damaged')
  }),
)

test('only copy: the identity is damaged: the node takes its id from the mark', () =>
  play(1, async (cluster) => {
    cluster.kill(0)
    cluster.machine(0).disk.flipBit('/data/identity', 200)
    await cluster.restart(0)
  }))

test('only copy: identity, marks and the header of promises are lost: accepting is enough', () =>
  play(1, async (cluster) => {
    cluster.kill(0)
    const { disk } = cluster.machine(0)
    for (const name of ['identity', 'mark', 'mark.recent']) disk.unlink(`/data/${name}`)
    disk.flipBit('/data/promises', 41)
    await expect(cluster.restart(0)).rejects.toMatchObject({
      advice: expect.stringContaining('touch /data/accept-damage'),
    })
    disk.put('/data/accept-damage', Buffer.alloc(0))
    await cluster.restart(0)
  }))

function salvage(cluster: SimulatedCluster, withSetAside = false) {
  const machine = cluster.machine(0)
  const ports = machine.alive ? machine.ports : machine.restart()
  return loadSalvage().salvageNode('/data', { withSetAside }, ports)
}

async function loseManifest(cluster: SimulatedCluster): Promise<void> {
  await cluster.simulation.sleep(3_000)
  cluster.kill(0)
  cluster.machine(0).disk.flipBit('/data/MANIFEST', 200)
  await expect(cluster.restart(0)).rejects.toMatchObject({
    advice: expect.stringContaining('cassio salvage /data'),
  })
}

test('salvage: the manifest is lost, and power fails meanwhile: keys and deletes are kept', () =>
  play(1, async (cluster, client) => {
    await expect(salvage(cluster)).rejects.toMatchObject({ code: 'CASSIO_LOCKED' })
    await client.set('large', 'x'.repeat(300_000))
    await client.set('deleted', 'x'.repeat(100_000))
    await client.del('deleted')
    await client.set('last', 1)
    await loseManifest(cluster)
    for (let ms = 0.5, isDone = false; !isDone; ms *= 1.3) {
      const done = salvage(cluster).then(() => true)
      isDone = await Promise.race([done, cluster.simulation.sleep(ms).then(() => false)])
      cluster.powerCut(0)
    }
    // The last but one run may have written the manifest, and not the acceptance.
    await cluster.restart(0).catch(() => {
      cluster.machine(0).disk.put('/data/accept-damage', Buffer.alloc(0))
      return cluster.restart(0)
    })
    await cluster.simulation.sleep(3_000)
    const values = await client.getMany(['large', 'deleted', 'last'])
    expect(values).toEqual(['x'.repeat(300_000), undefined, 1])
  }))

test('salvage: accept-damage has set all files aside: they join the later writes', () =>
  play(1, async (cluster, client) => {
    await client.set('changed', 1)
    await loseManifest(cluster)
    cluster.machine(0).disk.put('/data/accept-damage', Buffer.alloc(0))
    await cluster.restart(0)
    await cluster.simulation.sleep(3_000)
    await client.set('changed', 2)
    cluster.kill(0)
    expect(await salvage(cluster)).toEqual([])
    expect(await salvage(cluster, true)).toMatchObject([{ damaged: [], missing: [] }])
    await cluster.restart(0)
    await cluster.simulation.sleep(3_000)
    expect(await client.get('changed')).toBe(2)
  }))

test('salvage: other nodes have some of the keyspaces: those are rebuilt', () =>
  play(3, async (cluster, client) => {
    await client.keyspaces.create('cache', { replicationFactor: 1, timeoutMs: 20_000 })
    const cache = client.keyspace('cache')
    for (const key of KEYS) await cache.set(key, key)
    await loseManifest(cluster)
    await salvage(cluster)
    await cluster.restart(0)
    expect(cluster.node(0).reports.metrics()).toMatch(/self_repair_partitions\S* 1024/)
    await cluster.simulation.sleep(3_000)
    expect(await cache.getMany(KEYS)).toEqual(KEYS)
  }))

test('only copy: a loss is accepted while only copies move to the node: it serves them', () =>
  play(1, async (cluster) => {
    cluster.add().catch(() => {})
    const isHalfway = () => {
      const rows = cluster.node(0).context.view!.allRows
      return (
        rows.some(({ holders }) => holders.join() === '1') &&
        rows.some(({ move, holders }) => move?.joiner === 1 && !holders.includes(1))
      )
    }
    while (!isHalfway()) await cluster.simulation.sleep(1)
    await cluster.simulation.sleep(5)
    cluster.kill(1)
    cluster.machine(1).disk.flipBit('/data/promises', 0)
    acceptAsReported(cluster.machine(1).disk)
    await cluster.restart(1)
    await cluster.simulation.sleep(30_000)
    expect(cluster.node(1).unreadiness()).toBeUndefined()
  }))
