import type { CassioClient } from '@cassiopeia/client'
import type { NodeOptions, SimulatedCluster } from '@cassiopeia/server'
import { insideOf } from '../../../../../test/inside'
import { deepTest } from '../../../../../test/tiers'
import { BulkWrites } from '../../../src/replication/repair/bulk-writes'
import { connectClient, withCluster } from '../../node/support'
import { contentsOf, partitionOfKey, storeOf } from '../streaming/contents'
import { makeCell } from './cells'

const PARTITIONS = 1_024
const NODES = [0, 1, 2]
const MANUAL = { partitionBits: 10, antiEntropy: false, repairLagMs: 500, hintBytesMax: 0 }
const AUTOMATIC = { ...MANUAL, antiEntropy: true, repairIntervalMs: 2_000, repairShare: 100 }
const VERIFIED = { verified: PARTITIONS, failures: [] }

function withNodes(
  node: Partial<NodeOptions>,
  body: (cluster: SimulatedCluster, client: CassioClient) => Promise<void>,
  tuning = {},
): Promise<unknown> {
  return withCluster({ nodes: 3, seed: 1, node, tuning }, async (cluster) =>
    body(cluster, await connectClient(cluster)),
  )
}

/** Writes keys to all replicas, and waits until repair no longer leaves them out. */
async function fill(cluster: SimulatedCluster, client: CassioClient, count: number, name = 'key') {
  const entries = Array.from(
    { length: count },
    (_, i) => [`${name}-${i}`, 'v'.repeat(300)] as const,
  )
  await cluster.run(client.setMany(entries, { consistency: 'ALL' }))
  await cluster.advance(1_000)
}

function sum(count: (node: number) => number): number {
  return NODES.reduce((total, node) => total + count(node), 0)
}

function comparisons(cluster: SimulatedCluster) {
  const partial = sum((each) => cluster.node(each).counters.partitionsVerifiedPartially)
  return { partial, full: sum((each) => cluster.node(each).counters.partitionsVerified) - partial }
}

/** Makes a replica lose a key's partition, unnoticed. */
function lose(cluster: SimulatedCluster, node: number, key: string): Promise<void> {
  return cluster.run(storeOf(cluster, node).drop([partitionOfKey(key)]))
}

function replicaOf(cluster: SimulatedCluster, node: number) {
  const { local, stamper } = insideOf(cluster.node(node))
  return { local, stamper, partitionBits: MANUAL.partitionBits }
}

async function verdictsOf(cluster: SimulatedCluster, client: CassioClient, key: string) {
  const { votes } = await cluster.run(client.explain(key))
  return new Set(votes.map(({ verdict }) => verdict))
}

/** Counts the bytes that the nodes read from files which they open from now on. */
function meterReads(cluster: SimulatedCluster): { bytes: number } {
  const meter = { bytes: 0 }
  for (const node of NODES) {
    const { disk } = cluster.machine(node).ports
    const open = disk.open.bind(disk)
    jest.spyOn(disk, 'open').mockImplementation(async (...args) => {
      const file = await open(...args)
      const read = file.read.bind(file)
      file.read = (target, offset) => {
        meter.bytes += target.length
        return read(target, offset)
      }
      return file
    })
  }
  return meter
}

test('repair: 1 % of new data: it reads at most a twentieth of the data, and flushes nothing', () =>
  withNodes(MANUAL, async (cluster, client) => {
    const flushAll = () => cluster.run(Promise.all(NODES.map((i) => storeOf(cluster, i).flush())))
    await fill(cluster, client, 4_000)
    await flushAll()
    await cluster.run(client.repair())
    expect(comparisons(cluster)).toEqual({ partial: 0, full: PARTITIONS })
    await fill(cluster, client, 20, 'flushed')
    await flushAll()
    await fill(cluster, client, 20, 'in-memory')
    const meter = meterReads(cluster)
    expect(await cluster.run(client.repair())).toMatchObject({ ...VERIFIED, differed: 0 })
    expect(meter.bytes).toBeGreaterThan(0)
    expect(meter.bytes / sum((i) => storeOf(cluster, i).stats().cellBytes)).toBeLessThan(0.05)
    expect(sum((i) => storeOf(cluster, i).stats().flushes)).toBe(6)
    const { repair } = await cluster.run(client.status())
    expect(repair).toMatchObject({ comparisons: { partial: repair.leads, full: repair.leads } })
  }))

deepTest('repair: 5,000 overwrites a second, in few partitions and small pages: it ends', () =>
  withNodes(
    { ...MANUAL, repairLagMs: 20 },
    async (cluster, client) => {
      const KEYS = 400
      const keys: string[] = []
      for (let i = 0; keys.length < KEYS; i += 1) {
        if (partitionOfKey(`key-${i}`) < 4) keys.push(`key-${i}`)
      }
      let isOver = false
      const overwrite = async () => {
        const random = cluster.simulation.random('overwrites')
        const writes: Promise<unknown>[] = []
        while (!isOver) {
          for (let i = 0; i < 5; i += 1) writes.push(client.set(keys[random.below(KEYS)]!, i))
          await cluster.simulation.sleep(1)
        }
        await Promise.all(writes)
      }
      const writing = overwrite()
      await cluster.advance(150)
      for (const full of [true, false]) {
        const summary = await cluster.run(client.repair({ full, partitions: [0, 1, 2, 3] }))
        expect(summary).toMatchObject({ verified: 4, failures: [] })
      }
      isOver = true
      await cluster.run(writing)
      expect(sum((i) => cluster.node(i).counters.keysOvertaken)).toBeGreaterThan(0)
    },
    { 'repair.page-cells': 30 },
  ),
)

test('repair: a replica has lost proven cells: only a full comparison brings them back', () =>
  withNodes(MANUAL, async (cluster, client) => {
    await fill(cluster, client, 20)
    await cluster.run(client.repair())
    await lose(cluster, 1, 'key-7')
    expect(await cluster.run(client.repair())).toMatchObject({ ...VERIFIED, differed: 0 })
    const examined: number[] = []
    const onProgress = (report: { examined?: number }) => examined.push(report.examined ?? 0)
    const summary = await cluster.run(client.repair({ full: true, onProgress }))
    expect(summary).toMatchObject({ ...VERIFIED, differed: 1, cells: 1 })
    expect(examined.at(-1)).toBeGreaterThanOrEqual(59)
    expect(NODES.map((i) => cluster.node(i).counters.cellsRestored)).toEqual([0, 1, 0])
    expect(await verdictsOf(cluster, client, 'key-7')).toEqual(new Set(['newest']))
  }))

test.each<[string, (client: CassioClient) => Promise<unknown>]>([
  ['tombstone', (client) => client.del('key-0')],
  ['expired value', (client) => client.set('key-0', 'brief', { ttlMs: 100 })],
])('repair: a replica has lost a proven %s and kept an older value: that goes', (_, remove) =>
  withNodes(MANUAL, async (cluster, client) => {
    await fill(cluster, client, 1)
    cluster.kill(1)
    await cluster.run(remove(client))
    await cluster.run(cluster.restart(1))
    await cluster.advance(3_000)
    const provenMs = Math.floor(cluster.node(0).wallMs()) - 1_000
    for (const node of NODES) {
      replicaOf(cluster, node).local.cutoffs.prove(partitionOfKey('key-0'), provenMs)
    }
    expect(await cluster.run(client.repair({ full: true }))).toMatchObject(VERIFIED)
    expect(await cluster.run(client.get('key-0', { consistency: 'ALL' }))).toBeUndefined()
    expect(NODES.map((i) => cluster.node(i).counters.cellsRestored)).toEqual([0, 1, 0])
  }),
)

test('repair: a client gave one stamp to two values, and one expires: replicas become equal', () =>
  withNodes(MANUAL, async (cluster, client) => {
    const ms = Math.floor(cluster.node(0).wallMs())
    const partition = partitionOfKey('key')
    for (const node of NODES) {
      const content = node === 1 ? { value: 'a', expiryMs: ms + 60_000 } : { value: 'b' }
      const cell = makeCell('key', { ms, clients: true, ...content })
      const { store } = cluster.node(node).coordinator.shared
      const writes = new BulkWrites({ ...replicaOf(cluster, node), store })
      await cluster.run(writes.write(partition, cell))
    }
    await cluster.advance(1_000)
    const summary = await cluster.run(client.repair({ partitions: [partition] }))
    expect(summary).toMatchObject({ verified: 1 })
    expect((await cluster.run(contentsOf(cluster, 1))).get('key')).toBe('b')
  }))

deepTest('repair: a quiet cluster: the space of deleted values is freed', () =>
  withNodes({ ...MANUAL, memtableBytes: 256 * 1_024 }, async (cluster, client) => {
    const keys = Array.from({ length: 20 }, (_, i) => `key-${i}`)
    const value = Buffer.alloc(20_000, 1)
    for (const key of keys) await cluster.run(client.set(key, value, { consistency: 'ALL' }))
    await cluster.run(Promise.all(NODES.map((i) => storeOf(cluster, i).flush())))
    await cluster.run(Promise.all(keys.map((key) => client.del(key, { consistency: 'ALL' }))))
    await cluster.advance(1_000)
    await cluster.run(client.repair({ partitions: keys.map(partitionOfKey) }))
    await cluster.advance(65_000)
    expect(sum((i) => storeOf(cluster, i).stats().cells)).toBe(0)
  }),
)

test('repair: a full comparison is blocked: it is repeated, after a restart too', () =>
  withNodes(MANUAL, async (cluster, client) => {
    await fill(cluster, client, 20)
    await cluster.run(client.repair())
    cluster.kill(2)
    await cluster.advance(5_000)
    const partitions = [partitionOfKey('key-7')]
    expect(await cluster.run(client.repair({ full: true, partitions }))).toMatchObject({
      verified: 0,
    })
    for (const node of [0, 1]) cluster.kill(node)
    await cluster.run(Promise.all(NODES.map((node) => cluster.restart(node))))
    await lose(cluster, 2, 'key-7')
    await cluster.advance(5_000)
    expect(await cluster.run(client.repair())).toMatchObject({ ...VERIFIED, cells: 1 })
    expect(comparisons(cluster)).toEqual({ partial: PARTITIONS - 1, full: 1 })
  }))

deepTest('repair: the interval of full comparisons passes: each partition has had one', () =>
  withNodes({ ...AUTOMATIC, repairFullIntervalMs: 10_000 }, async (cluster, client) => {
    await fill(cluster, client, 20)
    await cluster.advance(3_000)
    const before = comparisons(cluster)
    await lose(cluster, 1, 'key-7')
    await cluster.advance(12_000)
    expect(await verdictsOf(cluster, client, 'key-7')).toEqual(new Set(['newest']))
    const after = comparisons(cluster)
    expect(after.full - before.full).toBeGreaterThanOrEqual(PARTITIONS)
    expect(after.partial - before.partial).toBeGreaterThan(3 * PARTITIONS)
  }),
)

test('repair: one clock was set back, or a disk was replaced: the next comparison is full', () =>
  withNodes(MANUAL, async (cluster, client) => {
    const fullOf = async (nodes: readonly number[]) => {
      const count = () =>
        nodes
          .map((node) => cluster.node(node).counters)
          .reduce(
            (total, each) => total + each.partitionsVerified - each.partitionsVerifiedPartially,
            0,
          )
      const before = count()
      const caller = await connectClient(cluster, { name: `client-${cluster.simulation.nowMs}` })
      expect(await cluster.run(caller.repair())).toMatchObject(VERIFIED)
      return count() - before
    }
    await fill(cluster, client, 20)
    expect([await fullOf(NODES), await fullOf(NODES)]).toEqual([PARTITIONS, 0])
    for (const ms of [7_200_000, -7_200_000]) {
      cluster.skewClock(1, ms)
      await cluster.advance(5_000)
    }
    expect([await fullOf(NODES), await fullOf(NODES)]).toEqual([PARTITIONS, 0])
    cluster.kill(2)
    const nodes = [0, 1, await cluster.run(cluster.replace(2), 600_000)]
    await cluster.advance(5_000)
    expect([await fullOf(nodes), await fullOf(nodes)]).toEqual([PARTITIONS, 0])
  }))
