import type { CassioClient } from '@cassiopeia/client'
import type { SimulatedCluster } from '@cassiopeia/server'
import { deepTest } from '../../../../../test/tiers'
import { connectClient, withCluster } from '../../node/support'

const node = {
  partitionBits: 10,
  gossipIntervalMs: 1_000,
  antiEntropy: false,
  diskReserveBytes: 2 ** 18,
  memtableBytes: 2 ** 17,
  segmentBytes: 2 ** 17,
}
const tuning = { 'store.table-bytes': 2 ** 17 }
const VALUE_BYTES = 50_000

const moveOf = (cluster: SimulatedCluster) => cluster.node(0).reports.status().move

async function write(cluster: SimulatedCluster, client: CassioClient, count: number) {
  const { random } = cluster.clientPorts()
  const keys = Array.from({ length: count }, (_, i) => `{large}${i}`)
  await cluster.run(async () => {
    for (const key of keys) await client.set(key, Buffer.from(random.bytes(VALUE_BYTES)))
  })
  return keys
}

function wasFull(cluster: SimulatedCluster, index: number): boolean {
  const lines = cluster.machine(index).logLines()
  return lines.some(({ event }) => event.startsWith('the disk is full'))
}

/** Begins to copy all data to a second node, whose disk has 2 MB. */
async function addSmallNode(cluster: SimulatedCluster): Promise<void> {
  const starting = cluster.startNewcomer()
  cluster.machine(1).disk.faults.quotaBytes = 2_000_000
  await cluster.run(starting)
  const change = { add: [cluster.contactPoints[1]!], replicationFactor: 2 }
  await cluster.run(cluster.members.begin(change))
}

test('disk guard: one partition is too large: the others arrive, and it follows once it has shrunk', () =>
  withCluster(
    { nodes: 1, seed: 1, node: { ...node, replicationFactor: 1 }, tuning },
    async (cluster) => {
      const admin = await connectClient(cluster)
      await cluster.run(admin.keyspaces.create('tenants', { hashTags: true }))
      const client = admin.keyspace('tenants')
      const keys = await write(cluster, client, 60)
      await addSmallNode(cluster)
      await cluster.run(admin.keyspaces.change('tenants', { replicationFactor: 2 }))
      await cluster.advance(20_000)
      const move = moveOf(cluster)!
      expect(move).toMatchObject({ done: move.total - 1, bytesPerSecond: 0, secondsLeft: -1 })
      expect(move.waiting).toMatchObject([
        { node: '2.invalid:9000', replicas: 1, lacksSpace: true },
      ])
      // The partition's further writes do not reach the small disk, and its copied part is gone.
      await write(cluster, client, 60)
      expect(cluster.machine(1).disk.usedBytes).toBeLessThan(800_000)
      await cluster.run(Promise.all(keys.slice(5).map((key) => client.del(key))))
      cluster.suspend()
      await cluster.advance(600_000)
      cluster.wake()
      await cluster.advance(20_000)
      expect([moveOf(cluster), wasFull(cluster, 1)]).toEqual([null, false])
    },
  ))

test('disk guard: the comparison finds more data than fits: it stops too', () =>
  withCluster(
    {
      nodes: 1,
      seed: 1,
      node: { ...node, replicationFactor: 1 },
      tuning: { ...tuning, 'moves.copy': false, 'repair.message-bytes': 1 },
    },
    async (cluster) => {
      await write(cluster, await connectClient(cluster), 60)
      await addSmallNode(cluster)
      await cluster.advance(20_000)
      expect(moveOf(cluster)!.waiting).toMatchObject([{ lacksSpace: true }])
      expect(wasFull(cluster, 1)).toBe(false)
      cluster.machine(1).disk.faults.quotaBytes = 20_000_000
      await cluster.advance(20_000)
      expect(moveOf(cluster)).toBeNull()
    },
  ))

test('disk guard: the comparison streams a CQL partition that does not fit: it stops too', () => {
  const streaming = { 'moves.copy': false, 'repair.whole-bytes': 1, 'repair.stream-bytes': 2 ** 15 }
  return withCluster(
    {
      nodes: 1,
      seed: 1,
      node: { ...node, replicationFactor: 1 },
      tuning: { ...tuning, ...streaming },
    },
    async (cluster) => {
      const client = await connectClient(cluster)
      const { random } = cluster.clientPorts()
      await cluster.run(async () => {
        await client.cql.execute('CREATE TABLE t (p int, c int, v blob, PRIMARY KEY (p, c))')
        for (let c = 0; c < 100; c += 1) {
          const values = [c, Buffer.from(random.bytes(30_000))]
          await client.cql.execute('INSERT INTO t (p, c, v) VALUES (1, ?, ?)', values)
        }
      })
      await addSmallNode(cluster)
      await cluster.advance(20_000)
      expect(moveOf(cluster)!.waiting).toMatchObject([{ lacksSpace: true }])
      expect(wasFull(cluster, 1)).toBe(false)
    },
  )
})

deepTest.each([3_000, VALUE_BYTES])(
  'disk guard: values of %d bytes take 80 %% of a disk: an equal disk replaces it',
  (valueBytes) =>
    withCluster({ nodes: 3, seed: 1, node, tuning }, async (cluster) => {
      const client = await connectClient(cluster)
      const { random } = cluster.clientPorts()
      const entry = (key: string) => [key, Buffer.from(random.bytes(valueBytes))] as const
      for (let at = 0; at < 100; at += 1) {
        const keys = Array.from({ length: 100_000 / valueBytes }, (_, i) => `${at}.${i}`)
        await cluster.run(client.setMany(keys.map(entry), { consistency: 'ALL' }))
      }
      await cluster.advance(3_000)
      const { disk } = cluster.machine(2)
      disk.faults.quotaBytes = Math.round(disk.usedBytes / 0.8)
      cluster.kill(2)
      disk.wipe()
      await cluster.run(cluster.restart(2, { add: true, join: cluster.contactPoints.slice(0, 2) }))
      await cluster.advance(45_000)
      const { members, move } = cluster.node(0).reports.status()
      expect([members.length, move, wasFull(cluster, 2)]).toEqual([3, null, false])
    }),
)
