import type { NodeOptions } from '@cassiopeia/server'
import { connectClient, failure, withCluster } from '../../node/support'
import { contentsOf, partitionOfKey, storeOf } from './contents'
import { ManualRebalancer } from './manual-rebalancer'

const OPTIONS: Partial<NodeOptions> = {
  partitionBits: 10,
  replicationFactor: 3,
  repairIntervalMs: 5_000,
  repairLagMs: 1_000,
  repairShare: 100,
}

test('mover: a node hands over all partitions: no key is lost, and none is left on it', async () => {
  await withCluster({ nodes: 4, seed: 1, node: OPTIONS }, async (cluster) => {
    const client = await connectClient(cluster)
    const keys = Array.from({ length: 300 }, (_, i) => `key-${i}`)
    for (const key of keys) await cluster.run(client.set(key, 'old'))
    await cluster.run(client.del('key-7'))
    const rebalancer = new ManualRebalancer(cluster)
    let rows = 0
    for (const joining of [1, 2, 3]) rows += rebalancer.begin(0, joining)
    expect(rows).toBeGreaterThan(700)
    for (const key of keys.slice(0, 100))
      if (key !== 'key-7') await cluster.run(client.set(key, 'new'))
    await cluster.run(rebalancer.finish())
    await cluster.advance(2_000)
    expect([...(await cluster.run(contentsOf(cluster, 0))).keys()]).toEqual([])
    for (const key of keys) {
      const value = await cluster.run(client.get(key, { consistency: 'ALL' }))
      const wanted = key === 'key-7' ? undefined : keys.indexOf(key) < 100 ? 'new' : 'old'
      expect([key, value?.toString()]).toEqual([key, wanted])
    }
  })
})

test('mover: the joiner coordinates a write: its own disk does not stand in for a holder', async () => {
  await withCluster({ nodes: 4, seed: 1, node: OPTIONS }, async (cluster) => {
    const rebalancer = new ManualRebalancer(cluster)
    rebalancer.isPaused = true
    const [joiner, leaver] = [3, 0]
    rebalancer.begin(leaver, joiner)
    await cluster.advance(3_000)
    const contactPoints = [cluster.contactPoints[joiner]!]
    const client = await connectClient(cluster, { contactPoints, timeoutMs: 500 })
    const key = Array.from({ length: 100 }, (_, i) => `key-${i}`).find((each) => {
      const { move } = rebalancer.map.rows.get(partitionOfKey(each)) ?? {}
      return move !== undefined
    })!
    const holders = rebalancer.holdersOf(partitionOfKey(key))
    // One holder is left to the joiner, which needs two.
    const near = [1, 2].find((node) => holders.includes(rebalancer.seatOf(node)))!
    const far = [0, 1, 2].filter((node) => node !== near)
    cluster.partition([[joiner, near, 'client'], far])
    const error = await cluster.run(failure(client.set(key, 'value')))
    expect(error).toMatchObject({ code: 'CASSIO_TIMEOUT', required: 2 })
    cluster.heal()
  })
})

test('mover: a block of the only holder is damaged: the other partitions move', async () => {
  const node = { partitionBits: 10, replicationFactor: 1, antiEntropy: false }
  await withCluster({ nodes: 2, seed: 1, node }, async (cluster) => {
    const client = await connectClient(cluster)
    const keys = Array.from({ length: 1_500 }, (_, i) => `key-${i}`)
    await cluster.run(client.setMany(keys.map((key) => [key, 'v'.repeat(1_000)])))
    await cluster.run(storeOf(cluster, 1).flush())
    await cluster.run(cluster.node(1).close())
    const { disk } = cluster.machine(1)
    disk.flipBit(disk.paths().findLast((path) => path.endsWith('.table'))!, 8 * 9_000)
    await cluster.run(cluster.restart(1))
    await cluster.advance(2_000)
    await cluster.run(cluster.members.ask('change', { drain: [cluster.node(1).nodeId] }))
    await cluster.advance(40_000)
    const { rows } = cluster.node(0).coordinator.shared.view!.map
    const waiting = [...rows.values()].filter(({ move }) => move !== undefined)
    expect(waiting.length).toBeGreaterThan(0)
    expect(waiting.length).toBeLessThan(20)
  })
})
