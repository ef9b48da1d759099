/**
 * How often set and get call `fnv-plus` and `bloom-filters`, on three nodes at QUORUM. The SDK and
 * each node that takes part hash a key once, and pass the hash on.
 */
import BloomFilter from 'bloom-filters/dist/bloom/bloom-filter'
import fnv from 'fnv-plus'
import { connectClient, withCluster } from '../../packages/kv/test/node/support'
import { insideOf } from '../inside'

const KEYS = 2_000
const NODES = [0, 1, 2]

afterEach(() => jest.restoreAllMocks())

test.each([
  { where: 'the default keyspace', keyspace: undefined, perNode: 1 },
  // The key without the keyspace's prefix selects the partition, and the store needs the whole key.
  { where: 'another keyspace', keyspace: 'other', perNode: 2 },
])('costs of set and get in $where: no process repeats a hash', async ({ keyspace, perNode }) => {
  await withCluster({ nodes: 3, seed: 1, node: { antiEntropy: false } }, async (cluster) => {
    // A late answer would make the coordinator ask a third replica.
    cluster.simulation.setLink({ tailProbability: 0 })
    for (const node of NODES) cluster.machine(node).disk.faults.stallProbability = 0
    const connected = await connectClient(cluster)
    if (keyspace !== undefined) await cluster.run(connected.keyspaces.create(keyspace))
    const client = keyspace === undefined ? connected : connected.keyspace(keyspace)
    await cluster.advance(3_000)

    const hashes = jest.spyOn(fnv, 'fast1a52')
    const adds = jest.spyOn(BloomFilter.prototype, 'add')
    const tests = jest.spyOn(BloomFilter.prototype, 'has')
    const count = async (work: () => Promise<unknown>) => {
      jest.clearAllMocks()
      await cluster.run(work())
      // The replicas beyond the quorum finish their part.
      await cluster.advance(20)
      const [hashed, added, tested] = [hashes, adds, tests].map(({ mock }) => mock.calls.length)
      return { hashed, added, tested }
    }
    const forEachKey = async (call: (key: string) => Promise<unknown>) => {
      for (let i = 0; i < KEYS; i += 1) await call(`key:${i}`)
    }

    const sets = await count(() => forEachKey((key) => client.set(key, 'value')))
    expect(sets).toEqual({ hashed: KEYS * (1 + 3 * perNode), added: 0, tested: 0 })

    const stores = NODES.map((node) => insideOf(cluster.node(node)).store)
    const flushes = await count(() => Promise.all(stores.map((store) => store.flush())))
    // A memtable keeps only 32 bits of a hash. Outlines add prefixes of the keys.
    expect(flushes.hashed).toBe(3 * KEYS)
    expect(flushes.added).toBeGreaterThan(3 * KEYS)

    const gets = await count(() => forEachKey((key) => client.get(key)))
    expect(gets.hashed).toBe(KEYS * (1 + 2 * perNode))
    expect(gets.tested).toBeGreaterThanOrEqual(2 * KEYS)
  })
})
