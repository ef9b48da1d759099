import type { SimulatedCluster } from '@cassiopeia/server'
import { deepTest } from '../../../../../test/tiers'
import { connectClient, withCluster } from '../../node/support'

const node = { partitionBits: 10, repairIntervalMs: 20_000, repairLagMs: 100 }

function count(cluster: SimulatedCluster, counter: 'repairSessions' | 'requests'): number {
  return [0, 1, 2].reduce((sum, i) => sum + cluster.node(i).counters[counter], 0)
}

deepTest.each([false, true])(
  'repair: busy nodes that have verified nothing yet: %s: sessions wait until they are idle',
  async (isBusy) => {
    await withCluster({ nodes: 3, seed: 21, node }, async (cluster) => {
      const client = await connectClient(cluster)
      // Never more than a few in flight, but thousands a second.
      let isOver = !isBusy
      const load = async (caller: number) => {
        while (!isOver) await client.set(`key-${caller}`, caller)
      }
      const work = Promise.all(Array.from({ length: 20 }, (_, caller) => load(caller)))
      await cluster.advance(4_000)
      expect(count(cluster, 'requests') > 10_000).toBe(isBusy)
      expect(count(cluster, 'repairSessions') === 0).toBe(isBusy)
      isOver = true
      await cluster.run(work)
      await cluster.advance(5_000)
      expect(count(cluster, 'repairSessions')).toBeGreaterThan(2)
      await cluster.run(client.disconnect())
    })
  },
)

deepTest('repair: the disk of one node hangs: partitions without it are still proven', async () => {
  await withCluster({ nodes: 4, seed: 1, node }, async (cluster) => {
    await cluster.advance(10_000)
    cluster.machine(3).disk.faults.slowFactor = 10_000_000
    await cluster.advance(120_000)
    const before = cluster.node(0).counters.partitionsVerified
    await cluster.advance(240_000)
    expect(cluster.node(0).counters.partitionsVerified).toBeGreaterThan(before)
    cluster.kill(3)
  })
})
