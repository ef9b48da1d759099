import type { CassioClient } from '@cassiopeia/client'
import type { SimulatedCluster } from '@cassiopeia/server'
import { connectClient, withCluster } from '../../node/support'
import { contentsOf, partitionOfKey, storeOf } from '../streaming/contents'
import { ManualRebalancer } from '../streaming/manual-rebalancer'

const node = { partitionBits: 10, antiEntropy: false, repairLagMs: 100, valueFileBytesMin: 4_096 }
const [FORMER, LATER] = [{ fence: 1n }, { fence: 2n }]
const FENCED = { code: 'CASSIO_FENCED' }
const LARGE = 'v'.repeat(10_000)

afterEach(() => jest.restoreAllMocks())

async function deleteAtomically(client: CassioClient, key: string): Promise<void> {
  await client.del(key, { ifStamp: (await client.getEntry(key))!.stamp })
}

class Story {
  constructor(
    readonly cluster: SimulatedCluster,
    readonly client: CassioClient,
  ) {}

  static tell(play: (story: Story) => Promise<void>, nodes = 3): Promise<void> {
    return withCluster({ nodes, seed: 1, node }, async (cluster) => {
      await cluster.run(play(new Story(cluster, await connectClient(cluster))))
    })
  }

  get stores() {
    return this.cluster.contactPoints.map((_, index) => storeOf(this.cluster, index))
  }

  async deleteWithFence(key: string): Promise<void> {
    await this.client.set(key, LARGE, FORMER)
    await this.client.del(key, LATER)
  }

  /** Proves all writes so far, and lets the stores purge what they may. */
  async purge(): Promise<void> {
    await Promise.all(this.stores.map((store) => store.flush()))
    await this.cluster.simulation.sleep(20_000)
    expect(await this.client.repair({ full: true })).toMatchObject({ failures: [] })
    await this.cluster.simulation.sleep(1_000)
    await Promise.all(this.stores.map((store) => store.compact()))
  }

  /** The keys of which a node has a cell, without reserved ones. */
  async keysOf(index: number): Promise<string[]> {
    const keys = [...(await contentsOf(this.cluster, index)).keys()]
    return keys.filter((key) => !key.includes('cassiopeia-')).sort()
  }
}

test('fences: a value is deleted or expires, and repair purges: a former holder is refused', () =>
  Story.tell(async (story) => {
    const { client, stores } = story
    await story.deleteWithFence('deleted')
    await client.set('expired', 'small', { ...LATER, ttlMs: 5_000 })
    await client.set('expired-large', LARGE, { ...LATER, ttlMs: 5_000 })
    await client.set('plain', 1)
    await client.del('plain')
    await story.purge()
    const keys = ['deleted', 'expired', 'expired-large']
    for (const index of [0, 1, 2]) expect(await story.keysOf(index)).toEqual(keys)
    const before = stores[0]!.stats()
    expect(before).toMatchObject({ valueBytes: 0, deleteTables: 0 })
    await story.cluster.simulation.sleep(120_000)
    expect(stores[0]!.stats().compactions).toBe(before.compactions)
    for (const key of keys) {
      expect(await client.get(key)).toBeUndefined()
      await expect(client.set(key, 'late', FORMER)).rejects.toMatchObject(FENCED)
      await client.set(key, 'next', LATER)
    }
  }))

test('fences: large values are deleted with fences: merges free their space unasked', () =>
  Story.tell(async ({ client, cluster, stores: [store] }) => {
    const keys = Array.from({ length: 20 }, (_, i) => `key-${i}`)
    for (const key of keys) await client.set(key, LARGE, FORMER)
    await store!.flush()
    await store!.compact()
    for (const key of keys) await client.del(key, LATER)
    await store!.flush()
    await cluster.simulation.sleep(5_000)
    expect(store!.stats().valueBytes).toBe(0)
  }, 1))

test('fences: a delete without a fence follows: nothing stays, and any fence is accepted', () =>
  Story.tell(async (story) => {
    await story.deleteWithFence('key')
    await story.purge()
    await story.client.del('key')
    await story.purge()
    expect(await story.keysOf(0)).toEqual([])
    await story.client.set('key', 'new', FORMER)
  }))

test('fences: a partition moves: the joiner gets the fence of a deleted key', () =>
  Story.tell(async (story) => {
    await story.deleteWithFence('key')
    await story.purge()
    const rebalancer = new ManualRebalancer(story.cluster)
    const holders = rebalancer.holdersOf(partitionOfKey('key'))
    const holds = (index: number) => holders.includes(rebalancer.seatOf(index))
    const joiner = [0, 1, 2, 3].find((index) => !holds(index))!
    rebalancer.begin((joiner + 1) % 4, joiner, new Set([partitionOfKey('key')]))
    await rebalancer.finish()
    await story.purge()
    expect(await story.keysOf(joiner)).toEqual(['key'])
  }, 4))

test('fences: only leases and locks have used the keys: nothing stays', () =>
  Story.tell(async (story) => {
    const { client } = story
    const lease = await client.lease('worker', { ttlMs: 10_000 })
    await lease.setMany(['ended', 'deleted', 'taken', 'recreated'].map((key) => [key, 1]))
    await lease.del('deleted')
    await deleteAtomically(client, 'taken')
    await lease.release()
    await client.update('recreated', () => 1)
    await deleteAtomically(client, 'recreated')
    await (await client.coordination.lock('lock')).release()
    await story.cluster.simulation.sleep(120_000)
    await story.purge()
    expect(await story.keysOf(0)).toEqual([])
  }))

test('fences: two replicas have purged them: a full repair restores them', () =>
  Story.tell(async (story) => {
    const { client, stores } = story
    await story.deleteWithFence('deleted')
    await client.set('expired', 'small', { ...LATER, ttlMs: 5_000 })
    await story.purge()
    const keys = ['deleted', 'expired']
    const partitions = keys.map(partitionOfKey).sort((a, b) => a - b)
    for (const store of stores.slice(1)) await store.drop(partitions)
    await story.purge()
    for (const index of [0, 1, 2]) expect(await story.keysOf(index)).toEqual(keys)
    expect(await client.repair({ full: true })).toMatchObject({ differed: 0 })
  }))
