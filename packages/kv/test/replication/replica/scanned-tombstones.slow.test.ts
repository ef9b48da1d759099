import type { CassioClient } from '@cassiopeia/client'
import type { CellStore } from '@cassiopeia/storage'
import { insideOf } from '../../../../../test/inside'
import { deepTest } from '../../../../../test/tiers'
import { collect, connectClient, withCluster } from '../../node/support'

type Cluster = Parameters<Parameters<typeof withCluster>[1]>[0]

const namesOf = (prefix: string, count: number) =>
  Array.from({ length: count }, (_, i) => `${prefix}${1e6 + i}`)

/** Counts what the replicas do for scans: the pages that they read, and the cells in them. */
function meter(cluster: Cluster, client: CassioClient) {
  const cost = { pages: 0, cells: 0 }
  for (let i = 0; i < 3; i += 1) {
    const store: CellStore = insideOf(cluster.node(i)).store
    const scanRange = store.scanRange.bind(store)
    store.scanRange = (range, visit) => {
      if (range.lower === undefined) return scanRange(range, visit)
      cost.pages += 1
      return scanRange(range, (...cell) => {
        cost.cells += 1
        return visit(...cell)
      })
    }
  }
  return async (prefix: string, order: 'key' | 'partition' = 'key') => {
    Object.assign(cost, { pages: 0, cells: 0 })
    const keys: string[] = []
    await cluster.run(async () => {
      for await (const key of client.keys({ prefix, order, limit: 32 })) keys.push(key)
    })
    return { ...cost, keys }
  }
}

async function fillAndEmpty(client: CassioClient, names: readonly string[]): Promise<void> {
  await client.setMany(names.map((name) => [name, 1]))
  await client.delMany(names)
}

test('scanned tombstones: one scan of an emptied prefix: two minutes later it takes one round, and further scans get the tombstones purged', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const client = await connectClient(cluster)
    // The first comparisons are over, and the next are ten minutes away.
    await cluster.advance(30_000)
    await cluster.run(fillAndEmpty(client, namesOf('used', 1_500)))
    const poll = meter(cluster, client)
    // A round asks each of the three replicas once at most.
    expect((await poll('used')).pages).toBeGreaterThan(6)
    await cluster.advance(120_000)
    expect((await poll('used', 'partition')).pages).toBeLessThanOrEqual(3)
    expect((await poll('used')).pages).toBeLessThanOrEqual(3)
    for (let i = 0; i < 20; i += 1) {
      await poll('used')
      await cluster.advance(100)
    }
    expect(await poll('used')).toMatchObject({ cells: 0, keys: [] })
    await cluster.run(client.disconnect())
  })
})

deepTest(
  'scanned tombstones: a queue in a larger store is filled, emptied and polled: its cost levels off without a full merge',
  async () => {
    await withCluster({ nodes: 3, seed: 2 }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.keyspaces.create('jobs', { hashTags: true }))
      const jobs = client.keyspace('jobs')
      const other = namesOf('other', 2_000).map((name) => [name, Buffer.alloc(2_000)] as const)
      await cluster.run(client.setMany(other))
      const stores = [0, 1, 2].map((i): CellStore => insideOf(cluster.node(i)).store)
      await cluster.run(Promise.all(stores.map((store) => store.compact())))
      const poll = meter(cluster, jobs as CassioClient)
      const peaks = [0, 0]
      for (let round = 0; round < 48; round += 1) {
        await cluster.run(fillAndEmpty(jobs as CassioClient, namesOf(`{q}${100 + round}-`, 100)))
        for (let i = 0; i < 3; i += 1) {
          const { cells } = await poll('{q}')
          const half = Math.floor(round / 24)
          peaks[half] = Math.max(peaks[half]!, cells)
        }
        await cluster.advance(10_000)
      }
      expect(peaks[1]).toBeLessThan(1.3 * peaks[0]!)
      const reasons = cluster
        .machine(0)
        .logLines()
        .flatMap(({ event, fields }) => (event === 'compacted' ? `${fields?.reason}` : []))
      expect(reasons.filter((reason) => reason.includes('not applied'))).toEqual([])
      await cluster.run(client.disconnect())
    })
  },
)

test('scanned tombstones: a replica has missed the deletes: the others send their tombstones', async () => {
  const node = { antiEntropy: false, hintBytesMax: 0 }
  await withCluster({ nodes: 3, seed: 3, node }, async (cluster) => {
    const client = await connectClient(cluster)
    const names = namesOf('used', 20)
    await cluster.run(
      client.setMany(
        names.map((name) => [name, 1]),
        { consistency: 'ALL' },
      ),
    )
    cluster.kill(2)
    await cluster.run(client.delMany(names))
    await cluster.run(cluster.restart(2))
    cluster.kill(0)
    await cluster.advance(30_000)
    expect(await cluster.run(collect(client.keys({ prefix: 'used' })))).toEqual([])
    await cluster.run(client.disconnect())
  })
})
