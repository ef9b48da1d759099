import type { SimulatedCluster } from '@cassiopeia/server'
import { chooseSeed } from '../../seed'
import { connectSdk } from './callers'
import { FAULTS, type FaultName } from './faults'
import { Load } from './load'
import { onCluster } from './world'

const ONE = { consistency: 'ONE' } as const

/** The first node's share of the requests that clients send within 2 s. */
async function shareOfFirst(cluster: SimulatedCluster): Promise<number> {
  const counts = () => [0, 1, 2].map((i) => cluster.node(i).counters.requests)
  const before = counts()
  await cluster.simulation.sleep(2_000)
  const served = counts().map((count, i) => count - before[i]!)
  return served[0]! / served.reduce((sum, count) => sum + count)
}

test.each<FaultName>(['delay', 'starved processor', 'stalling disk', 'full disk', 'pause'])(
  'slow nodes: %s: the node gets no calls, and its share again once it has recovered',
  async (fault) => {
    await onCluster({ seed: chooseSeed(), nodes: 3 }, async (cluster) => {
      const { simulation } = cluster
      const client = await connectSdk(cluster, 'client')
      const call = (i: number) => (i % 2 ? client.set(`k${i}`, i) : client.get(`k${i}`))
      const load = new Load(cluster, 'calls', call, 50)
      const end = FAULTS[fault](cluster, 0, simulation.random('fault'))
      await simulation.sleep(2_000)
      expect(await shareOfFirst(cluster)).toBeLessThan(0.05)
      end()
      await simulation.sleep(15_000)
      expect(await shareOfFirst(cluster)).toBeGreaterThan(0.2)
      const views = [1, 2].map((i) => cluster.node(i).coordinator.shared.view!)
      expect(views.map((view) => view.isSlow(0))).toEqual([false, false])
      await load.stop()
    })
  },
)

test.each<[string, (cluster: SimulatedCluster) => void]>([
  ['is cut off from the others', (cluster) => cluster.partition([[0], [1, 2]])],
  ['has a full disk', (cluster) => FAULTS['full disk'](cluster, 0)],
])('reads at ONE: a node %s: they go to nodes that get writes', async (_, harm) => {
  await onCluster({ seed: chooseSeed(), nodes: 3 }, async (cluster) => {
    const client = await connectSdk(cluster, 'client')
    const keys = Array.from({ length: 60 }, (_, i) => `k${i}`)
    harm(cluster)
    for (const key of keys) await client.set(key, 'x'.repeat(100_000))
    await cluster.simulation.sleep(10_000)
    for (const key of keys) expect(await client.has(key, ONE)).toBe(true)
  })
})
