import type { NodeOptions } from '@cassiopeia/server'
import { connectClient, failure, withCluster } from '../../node/support'
import { contentsOf, partitionOfKey } from './contents'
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
