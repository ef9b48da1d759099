import type { SimulatedCluster } from '@cassiopeia/server'
import { connectClient, withCluster } from '../../node/support'
import { contentsOf, partitionOfKey, storeOf } from './contents'
import { ManualRebalancer } from './manual-rebalancer'

const [LEAVER, JOINER] = [0, 3]
const node = { partitionBits: 10, repairLagMs: 100, repairShare: 100, antiEntropy: false }

afterEach(() => jest.restoreAllMocks())

/** Writes and proves some keys. Returns those that the leaver holds, and the joiner does not. */
async function prove(cluster: SimulatedCluster, ttl: { ttlMs?: number } = {}) {
  const client = await connectClient(cluster)
  const all = Array.from({ length: 40 }, (_, i) => `key-${i}`)
  for (const key of all) await cluster.run(client.set(key, 'old', { consistency: 'ALL', ...ttl }))
  await cluster.advance(1_000)
  await cluster.run(client.repair({ full: true }))
  const rebalancer = new ManualRebalancer(cluster)
  const joiner = rebalancer.seatOf(JOINER)
  const keys = all.filter((key) => !rebalancer.holdersOf(partitionOfKey(key)).includes(joiner))
  expect(keys.length).toBeGreaterThan(3)
  const partitions = [...new Set(keys.map(partitionOfKey))].sort((a, b) => a - b)
  return { rebalancer, keys, partitions }
}

async function expectMoved(
  cluster: SimulatedCluster,
  rebalancer: ManualRebalancer,
  keys: string[],
) {
  await cluster.run(rebalancer.finish())
  const held = await cluster.run(contentsOf(cluster, JOINER))
  expect(keys.map((key) => held.get(key))).toEqual(keys.map(() => 'old'))
}

test.each([
  [0, {}],
  [1, { ttlMs: 600_000 }],
  [2, {}],
])('moving: holder %d has lost proven cells unnoticed: the joiner gets them', (holder, ttl) =>
  withCluster({ nodes: 4, seed: 1, node }, async (cluster) => {
    const { rebalancer, keys, partitions } = await prove(cluster, ttl)
    await cluster.run(storeOf(cluster, holder).drop(partitions))
    rebalancer.begin(LEAVER, JOINER, new Set(partitions))
    await expectMoved(cluster, rebalancer, keys)
  }),
)

test.each([1, 2])(
  'moving: a third replica joins, and holder %d has lost cells: it gets them',
  (holder) =>
    withCluster({ nodes: 4, seed: 1, node }, async (cluster) => {
      const { rebalancer, keys, partitions } = await prove(cluster)
      rebalancer.shrink(LEAVER, new Set(partitions))
      await cluster.run(rebalancer.finish())
      await cluster.run(storeOf(cluster, holder).drop(partitions))
      rebalancer.grow(JOINER, new Set(partitions))
      await expectMoved(cluster, rebalancer, keys)
    }),
)

test('moving: the joiner restarts without its copy: the comparison brings the proven cells', () =>
  withCluster({ nodes: 4, seed: 1, node }, async (cluster) => {
    const { rebalancer, keys, partitions } = await prove(cluster)
    rebalancer.isPaused = true
    rebalancer.begin(LEAVER, JOINER, new Set(partitions))
    await cluster.advance(3_000)
    await cluster.run(storeOf(cluster, JOINER).drop(partitions))
    // The leader has received the report of the copy, and the joiner restarts under its next map.
    cluster.kill(JOINER)
    rebalancer.change((row) => row.move && { ...row, move: { ...row.move, stage: 'joining' } })
    await cluster.run(cluster.restart(JOINER))
    rebalancer.listen()
    rebalancer.isPaused = false
    await expectMoved(cluster, rebalancer, keys)
  }))
