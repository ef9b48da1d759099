import { ReplicaOutcome } from '@cassiopeia/protocol'
import type { NodeOptions, SimulatedCluster } from '@cassiopeia/server'
import type { CellStore } from '@cassiopeia/storage'
import { insideOf } from '../../../../test/inside'
import { connectClient, failure, withCluster } from './support'

const OPTIONS: Partial<NodeOptions> = {
  partitionBits: 10,
  repairIntervalMs: 5_000,
  repairLagMs: 1_000,
  repairShare: 100,
}

function storeOf(cluster: SimulatedCluster, node: number): CellStore {
  return insideOf(cluster.node(node)).store
}

/** What a node itself holds: key to value, null for a tombstone. */
async function contents(cluster: SimulatedCluster, node: number): Promise<Map<string, boolean>> {
  const found = new Map<string, boolean>()
  const scan = storeOf(cluster, node).scan(0, 1_023, undefined, (cell, at) => {
    const keyLength = cell.readUInt16BE(at + 4)
    const key = cell.toString('utf8', at + 32, at + 32 + keyLength)
    found.set(key, (cell[at + 6]! & 1) === 0)
    return true
  })
  await cluster.run(scan)
  return found
}

const YEAR_MS = 365 * 24 * 3_600_000

function skewAll(cluster: SimulatedCluster, ms: number): void {
  for (const node of [0, 1, 2]) cluster.skewClock(node, ms)
}

function keysOf(count: number): string[] {
  return Array.from({ length: count }, (_, i) => `key-${i}`)
}

test('convergence: a node that was away gets its hints within seconds, without any read', async () => {
  await withCluster(
    { nodes: 3, seed: 1, node: { ...OPTIONS, antiEntropy: false } },
    async (cluster) => {
      const client = await connectClient(cluster)
      cluster.kill(2)
      await cluster.advance(3_000)
      for (const key of keysOf(200)) await cluster.run(client.set(key, 'v'))
      await cluster.run(client.del('key-7'))
      await cluster.run(cluster.restart(2))
      await cluster.advance(5_000)
      const found = await contents(cluster, 2)
      expect(found.size).toBe(200)
      expect(found.get('key-7')).toBe(false)
      const status = await cluster.run(client.status())
      expect(status.hints.bytes).toBe(0)
      const replayed = [0, 1].map((node) => cluster.node(node).counters.hintsReplayed)
      expect(replayed[0]! + replayed[1]!).toBeGreaterThanOrEqual(201)
    },
  )
})

// The partitions counted as verified at a date that was still to come, and so were not due before it.
test('convergence: replicas were last compared by clocks that were a year ahead: they still are', async () => {
  await withCluster(
    { nodes: 3, seed: 3, node: { ...OPTIONS, hintBytesMax: 0 } },
    async (cluster) => {
      const client = await connectClient(cluster)
      skewAll(cluster, YEAR_MS)
      await cluster.advance(20_000)
      cluster.kill(2)
      await cluster.run(client.set('key', 'value'))
      for (const node of [0, 1]) cluster.kill(node)
      skewAll(cluster, -YEAR_MS)
      await cluster.run(Promise.all([0, 1, 2].map((node) => cluster.restart(node))))
      await cluster.advance(20_000)
      expect((await contents(cluster, 2)).get('key')).toBe(true)
    },
  )
})

// It was found or not, by which replicas were asked, until the date was there.
test('convergence: a value expired by clocks a year ahead, and one replica forgot it: it stays gone', async () => {
  await withCluster({ nodes: 3, seed: 4, node: OPTIONS }, async (cluster) => {
    const client = await connectClient(cluster)
    skewAll(cluster, YEAR_MS)
    await cluster.advance(3_000)
    // Beside these no replica merges for the sake of one that has expired.
    for (const key of keysOf(50)) await cluster.run(client.set(key, 'v'))
    await cluster.run(client.set('key', 'value', { ttlMs: 2_000, consistency: 'ALL' }))
    await cluster.advance(15_000)
    await cluster.run(storeOf(cluster, 0).compact())
    expect((await contents(cluster, 0)).has('key')).toBe(false)
    expect((await contents(cluster, 1)).has('key')).toBe(true)

    skewAll(cluster, -YEAR_MS)
    await cluster.advance(3_000)
    await cluster.run(client.set('other', 'value', { ttlMs: 3_600_000, consistency: 'ALL' }))
    await cluster.advance(20_000)
    for (const node of [0, 1, 2]) {
      const found = await contents(cluster, node)
      expect([node, found.get('key') ?? false, found.get('other')]).toEqual([node, false, true])
    }
  })
})

test('convergence: without hints, comparing replicas brings everything', async () => {
  await withCluster(
    { nodes: 3, seed: 2, node: { ...OPTIONS, hintBytesMax: 0 } },
    async (cluster) => {
      const client = await connectClient(cluster)
      for (const key of keysOf(100)) await cluster.run(client.set(key, 'old'))
      cluster.kill(2)
      await cluster.advance(3_000)
      for (const key of keysOf(60)) await cluster.run(client.set(key, 'new'))
      for (const key of keysOf(20)) await cluster.run(client.del(key))
      await cluster.run(cluster.restart(2))
      await cluster.advance(20_000)
      const [a, b, c] = await Promise.all([0, 1, 2].map((node) => contents(cluster, node)))
      const live = (found: Map<string, boolean>) =>
        [...found]
          .filter(([, isLive]) => isLive)
          .map(([key]) => key)
          .sort()
      expect(live(c!)).toEqual(live(a!))
      expect(live(b!)).toEqual(live(a!))
      expect(live(c!).length).toBe(80)
      const counters = [0, 1, 2].map((node) => cluster.node(node).counters)
      expect(counters.reduce((sum, each) => sum + each.cellsRepaired, 0)).toBeGreaterThanOrEqual(60)
    },
  )
})

test('purge: tombstones go once all replicas have them, and not while one is away', async () => {
  await withCluster({ nodes: 3, seed: 3, node: OPTIONS }, async (cluster) => {
    const client = await connectClient(cluster)
    for (const key of keysOf(50)) await cluster.run(client.set(key, 'v'))
    cluster.kill(2)
    await cluster.advance(3_000)
    for (const key of keysOf(50)) await cluster.run(client.del(key))
    await cluster.advance(30_000)
    const compactAll = async (nodes: readonly number[]) => {
      for (const node of nodes) await cluster.run(storeOf(cluster, node).compact())
    }
    await compactAll([0, 1])
    expect((await contents(cluster, 0)).size).toBe(50)
    const waiting = await cluster.run(client.explain('key-1'))
    expect(waiting.purge?.state).toBe('waiting')
    expect(waiting.purge?.blockers.map(({ node }) => node)).toContain(cluster.contactPoints[2])

    await cluster.run(cluster.restart(2))
    await cluster.advance(20_000)
    const proven = await cluster.run(client.explain('key-1'))
    expect(proven.purge === null || proven.purge.state === 'proven').toBe(true)
    await compactAll([0, 1, 2])
    for (const node of [0, 1, 2]) expect((await contents(cluster, node)).size).toBe(0)
    expect(await cluster.run(client.get('key-1'))).toBeUndefined()
  })
})

test('repair cutoff: a stamp of the client from before what is proven is refused, and says so', async () => {
  await withCluster({ nodes: 3, seed: 4, node: OPTIONS }, async (cluster) => {
    const client = await connectClient(cluster)
    const oldMs = Date.UTC(2025, 0, 1) + Math.floor(cluster.simulation.nowMs)
    await cluster.advance(20_000)
    const error = await cluster.run(failure(client.set('key-1', 'v', { timestamp: oldMs })))
    expect([error.code, error.applied]).toEqual(['CASSIO_STAMP_OLD', 'none'])
    await cluster.run(client.set('key-1', 'now'))
    expect(await cluster.run(client.get('key-1'))).toBe('now')
  })
})

test('hints: a write that all replicas refuse is never applied, also not by a hint', async () => {
  // Then the log has no room of its own, which would take some writes more.
  const node = { ...OPTIONS, diskReserveBytes: 0 }
  await withCluster({ nodes: 3, seed: 5, node }, async (cluster) => {
    const client = await connectClient(cluster)
    await cluster.run(client.set('key', 'before'))
    const disks = [0, 1, 2].map((node) => cluster.machine(node).disk)
    for (const { faults } of disks) faults.quotaBytes = 0
    const error = await cluster.run(failure(client.set('key', 'refused', { consistency: 'ONE' })))
    expect([error.code, error.applied]).toEqual(['CASSIO_DISK_FULL', 'none'])
    for (const { faults } of disks) faults.quotaBytes = Number.POSITIVE_INFINITY
    await cluster.advance(15_000)
    for (const consistency of ['QUORUM', 'ALL'] as const) {
      expect(await cluster.run(client.get('key', { consistency }))).toBe('before')
    }
  })
})

test('hints: all replicas are too busy for a write: it leaves no hint', async () => {
  await withCluster({ nodes: 3, seed: 5, node: OPTIONS }, async (cluster) => {
    const client = await connectClient(cluster)
    await cluster.run(client.set('key', 'before', { consistency: 'ALL' }))
    const writes = [0, 1, 2].map((node) =>
      jest
        .spyOn(cluster.node(node).coordinator.shared.local, 'write')
        .mockReturnValue(ReplicaOutcome.overloaded),
    )
    const error = await cluster.run(failure(client.set('key', 'refused', { timeoutMs: 1_000 })))
    expect(error.applied).toBe('none')
    for (const write of writes) write.mockRestore()
    await cluster.advance(15_000)
    expect(await cluster.run(client.get('key', { consistency: 'ALL' }))).toBe('before')
  })
})
