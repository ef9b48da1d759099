import type { SimulatedCluster } from '@cassiopeia/server'
import { connectClient, withCluster } from './support'
import { cellOf, WireClient } from './wire-client'

const READS = 100
/** The network has a slow packet now and then. */
const HEDGES_MAX = 5

/** Sets how long packets take between node 0 and some others. */
function setDistance(cluster: SimulatedCluster, others: readonly number[], oneWayMs: number): void {
  const link = { latencyMinMs: oneWayMs, latencyMaxMs: oneWayMs + 1 }
  for (const other of others) {
    cluster.simulation.setLink(link, 'node-0', `node-${other}`)
    cluster.simulation.setLink(link, `node-${other}`, 'node-0')
  }
}

/** @returns how many of the reads that node 0 has served were hedged. */
async function hedgesOfReads(cluster: SimulatedCluster): Promise<number> {
  const wire = await WireClient.connect(cluster.simulation, cluster.contactPoints[0]!)
  wire.put(0, cellOf('k', 'v'))
  expect(await wire.answer(0)).toBe('written')
  await cluster.advance(1_000)
  const before = cluster.node(0).counters.hedges
  for (let id = 1; id <= READS; id += 1) {
    wire.get(id, 'k')
    expect(await wire.answer(id)).toBe('found')
  }
  wire.destroy()
  return cluster.node(0).counters.hedges - before
}

describe('far replicas', () => {
  it.each([
    ['one, which need not be asked', [2], 40],
    ['two, of which one must be asked', [1, 2], 40],
    ['two, farther than the longest wait for near ones', [1, 2], 80],
  ])('far replicas: %s: reads are rarely hedged', async (_name, far, oneWayMs) => {
    await withCluster({ nodes: 3, seed: 1, node: { antiEntropy: false } }, async (cluster) => {
      setDistance(cluster, far, oneWayMs)
      await cluster.advance(15_000)
      expect(await hedgesOfReads(cluster)).toBeLessThanOrEqual(HEDGES_MAX)
    })
  })

  it('far replicas: one becomes near again: that is noticed, although no read goes to it', async () => {
    await withCluster({ nodes: 3, seed: 2, node: { antiEntropy: false } }, async (cluster) => {
      const client = await connectClient(cluster)
      const latencyMs = async () => {
        const { members } = await cluster.run(client.status(cluster.contactPoints[0]!))
        return members.find(({ address }) => address === cluster.contactPoints[2])!.latencyMs
      }
      setDistance(cluster, [2], 40)
      await hedgesOfReads(cluster)
      await cluster.advance(60_000)
      expect(await latencyMs()).toBeGreaterThan(60)
      setDistance(cluster, [2], 1)
      await cluster.advance(60_000)
      expect(await latencyMs()).toBeLessThan(5)
      await cluster.run(client.disconnect())
    })
  })
})
