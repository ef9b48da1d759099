import type { CassioClient } from '@cassiopeia/client'
import { isTombstone, unpackCells } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { byTier, deepTest } from '../../../../../test/tiers'
import type { ClusterView } from '../../../src/cluster/topology/cluster-view'
import { AntiEntropy } from '../../../src/replication/repair/anti-entropy'
import { RepairState } from '../../../src/replication/repair/repair-state'
import { readPage } from '../../../src/replication/replica/page-reader'
import { RepairCutoffs } from '../../../src/replication/replica/repair-cutoffs'
import { PartitionCopier } from '../../../src/replication/streaming/partition-copier'
import { connectClient, withCluster } from '../../node/support'
import { contentsOf, partitionOfKey, storeOf } from './contents'
import { ManualRebalancer } from './manual-rebalancer'

/**
 * The five conditions under which nothing that was deleted comes back with a newcomer (docs/internals/moving.md): each story
 * ends well, and badly when its condition is taken away.
 */
const NODE = {
  partitionBits: 10,
  replicationFactor: 3,
  repairIntervalMs: 2_000,
  repairLagMs: 300,
  repairShare: 100,
}
const NODES = [0, 1, 2, 3]
const [LEAVER, JOINER] = [0, 3]
/** Time for replicas to agree on what is there. */
const AGREEMENT_MS = byTier(5_000, 8_000)

interface Story {
  readonly cluster: SimulatedCluster
  readonly client: CassioClient
  readonly rebalancer: ManualRebalancer
  /** Keys that the leaver holds, and the joiner does not. */
  readonly keys: readonly string[]
  readonly partitions: ReadonlySet<number>
}

/** What is left on a node of the story's keys, and what a client reads, in the end. */
type Ending = Readonly<Record<string, string | null | undefined>>

async function tell<Result>(story: (parts: Story) => Promise<Result>): Promise<Result> {
  let ending!: Result
  await withCluster({ nodes: NODES.length, seed: 1, node: NODE }, async (cluster) => {
    const client = await connectClient(cluster, { timeoutMs: 5_000 })
    const rebalancer = new ManualRebalancer(cluster)
    const [joiner, leaver] = [rebalancer.seatOf(JOINER), rebalancer.seatOf(LEAVER)]
    const keys = Array.from({ length: 100 }, (_, i) => `key-${i}`).filter((key) => {
      const holders = rebalancer.holdersOf(partitionOfKey(key))
      return holders.includes(leaver) && !holders.includes(joiner)
    })
    const partitions = new Set(keys.map(partitionOfKey))
    ending = await cluster.run(story({ cluster, client, rebalancer, keys, partitions }))
  })
  return ending
}

/** Replaces a method or getter while `work` runs. */
async function planting<T>(
  on: object,
  name: string,
  make: (original: PropertyDescriptor) => PropertyDescriptor,
  work: () => Promise<T>,
): Promise<T> {
  const original = Object.getOwnPropertyDescriptor(on, name)!
  Object.defineProperty(on, name, { ...original, ...make(original) })
  try {
    return await work()
  } finally {
    Object.defineProperty(on, name, original)
  }
}

/** Deletes a key, and waits until no replica knows that it ever was, if they may agree on that. */
async function deleteForGood({ cluster, client }: Story, key: string): Promise<void> {
  await client.del(key)
  await cluster.simulation.sleep(AGREEMENT_MS)
  for (const node of NODES) await storeOf(cluster, node).compact()
}

async function endingOf({ cluster, client }: Story, node: number, key: string): Promise<Ending> {
  const onNode = (await contentsOf(cluster, node)).get(key)
  return { onNode, read: await client.get<string>(key) }
}

describe('a node comes back to a partition that it gave away', () => {
  const comeBack = (plant?: (parts: Story) => void) =>
    tell(async (parts) => {
      const { client, cluster, rebalancer, keys, partitions } = parts
      const [deleted, kept] = keys
      await Promise.all([client.set(deleted!, 'old'), client.set(kept!, 'old')])
      plant?.(parts)
      await cluster.simulation.sleep(AGREEMENT_MS)
      rebalancer.begin(LEAVER, JOINER, partitions)
      await rebalancer.finish()
      await cluster.simulation.sleep(1_000)
      await deleteForGood(parts, deleted!)
      rebalancer.begin(JOINER, LEAVER, partitions)
      await rebalancer.finish()
      return {
        deleted: await endingOf(parts, LEAVER, deleted!),
        kept: await endingOf(parts, LEAVER, kept!),
      }
    })

  let sound: ReturnType<typeof comeBack> | undefined
  /** Both tests share the run without a bug. */
  const comeBackOnce = () => (sound ??= comeBack())

  deepTest('it was emptied: keys that were deleted meanwhile stay deleted', async () => {
    expect((await comeBackOnce()).deleted).toEqual({ onNode: undefined, read: undefined })
    const neverEmptied = ({ cluster }: Story) => {
      for (const node of NODES) storeOf(cluster, node).drop = async () => {}
    }
    expect((await comeBack(neverEmptied)).deleted).toMatchObject({ onNode: 'old' })
  })

  deepTest('it has forgotten its proofs: it still gets cells as old as those', async () => {
    expect((await comeBackOnce()).kept).toEqual({ onNode: 'old', read: 'old' })
    const ending = await planting(
      RepairCutoffs.prototype,
      'forget',
      () => ({ value: () => {} }),
      async () => (await comeBack()).kept,
    )
    expect(ending.onNode).toBeUndefined()
  })
})

test('a write as old as a purged tombstone comes late: the newcomer refuses it like the others', async () => {
  const writeLate = () =>
    tell(async (parts) => {
      const { client, cluster, rebalancer, keys, partitions } = parts
      const key = keys[0]!
      const { stamp } = await client.set(key, 'old')
      await deleteForGood(parts, key)
      rebalancer.isPaused = true
      rebalancer.begin(LEAVER, JOINER, partitions)
      await cluster.simulation.sleep(2_000)
      await expect(client.set(key, 'old', { timestamp: stamp })).rejects.toThrow()
      rebalancer.isPaused = false
      await rebalancer.finish()
      return endingOf(parts, JOINER, key)
    })
  expect(await writeLate()).toEqual({ onNode: undefined, read: undefined })
  const withoutCutoff = ({ value }: PropertyDescriptor) => ({
    value(this: RepairState, partition: number) {
      value.call(this, partition, 0)
    },
  })
  const ending = await planting(RepairState.prototype, 'join', withoutCutoff, writeLate)
  expect(ending.onNode).toBe('old')
})

test('a newcomer misses a delete: the others keep the tombstone until it has it', async () => {
  const missDelete = () =>
    tell(async (parts) => {
      const { client, cluster, rebalancer, keys, partitions } = parts
      const key = keys[0]!
      await client.set(key, 'old')
      rebalancer.isPaused = true
      rebalancer.begin(LEAVER, JOINER, partitions)
      await cluster.simulation.sleep(2_000)
      expect((await contentsOf(cluster, JOINER)).get(key)).toBe('old')
      cluster.partition([[JOINER], [0, 1, 2, 'client']])
      await deleteForGood(parts, key)
      cluster.heal()
      await cluster.simulation.sleep(3_000)
      rebalancer.isPaused = false
      await rebalancer.finish()
      return endingOf(parts, JOINER, key)
    })
  expect(await missDelete()).toEqual({ onNode: null, read: undefined })
  // Partitions are proven as if nothing moved.
  const seesNoMoves = ({ value }: PropertyDescriptor) => ({
    value(this: AntiEntropy, view: ClusterView) {
      const rowOf = (partition: number) => ({ ...view.rowOf(partition), move: undefined })
      value.call(this, Object.create(view, { rowOf: { value: rowOf } }))
    },
  })
  const ending = await planting(AntiEntropy.prototype, 'setView', seesNoMoves, missDelete)
  expect(ending.onNode).toBe('old')
})

test('nothing was copied: the comparison brings everything, unless proofs are learned before', async () => {
  const copyNothing = () =>
    tell(async (parts) => {
      const { client, cluster, rebalancer, keys, partitions } = parts
      await client.set(keys[0]!, 'old')
      await cluster.simulation.sleep(AGREEMENT_MS)
      rebalancer.begin(LEAVER, JOINER, partitions)
      await rebalancer.finish()
      return endingOf(parts, JOINER, keys[0]!)
    })
  const skipping = () => ({
    value(this: { finish(batch: unknown): void }, _source: number, batch: unknown) {
      this.finish(batch)
    },
  })
  const arrive = () => planting(PartitionCopier.prototype, 'copy', skipping, copyNothing)
  expect(await arrive()).toEqual({ onNode: 'old', read: 'old' })
  const learning = ({ value }: PropertyDescriptor) => ({
    value(this: RepairState, partition: number, repairCutoffMs: number) {
      value.call(this, partition, repairCutoffMs)
      this.cutoffs.prove(partition, repairCutoffMs)
    },
  })
  const ending = await planting(RepairState.prototype, 'join', learning, arrive)
  expect(ending.onNode).toBeUndefined()
})

test('holders send the newest version of a key alone, not what it covers', async () => {
  await withCluster({ nodes: 1, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const client = await connectClient(cluster)
    const store = storeOf(cluster, 0)
    await cluster.run(client.set('key', 'old'))
    await cluster.run(store.flush())
    await cluster.run(client.del('key'))
    const partitions = [partitionOfKey('key')]
    const params = { epoch: 1, partitions, limit: 10, keysOnly: false }
    const cells = unpackCells((await cluster.run(readPage(store, params))).cells)
    expect(cells.map((cell) => isTombstone(cell, 0))).toEqual([true])
  })
})
