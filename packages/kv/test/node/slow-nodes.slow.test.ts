import type { SimulatedCluster, SimulatedClusterOptions } from '@cassiopeia/server'
import { storeOf } from '../replication/streaming/contents'
import { connectClient, withCluster } from './support'

const node = { partitionBits: 10 }

type Fault = (cluster: SimulatedCluster, index: number, isOn: boolean) => void

const slowLink: Fault = (cluster, index, isOn) => {
  for (const other of cluster.contactPoints.keys()) {
    cluster.simulation.setDistance(cluster.machine(index), cluster.machine(other), isOn ? 20 : 0)
  }
}
const slowProcessor: Fault = (cluster, index, isOn) => cluster.slowDown(index, isOn ? 1_000 : 0)
const slowDisk: Fault = (cluster, index, isOn) => {
  cluster.machine(index).disk.faults.slowFactor = isOn ? 60 : 1
}

/** Each node's problems, as kind and address. */
function problemsOf(cluster: SimulatedCluster): string[][] {
  return cluster.contactPoints.map((_, index) => {
    const { problems } = cluster.node(index).reports.status()
    return problems!.map((each) => `${each.kind} ${each.node}`).sort()
  })
}

/** Makes `rate` sets a second. @returns every problem that a node has shown meanwhile. */
async function watch(cluster: SimulatedCluster, seconds: number, rate: number): Promise<string[]> {
  const client = await connectClient(cluster)
  const seen: string[] = []
  for (let second = 0; second < seconds; second += 1) {
    await cluster.run(async () => {
      for (let i = 0; i < rate; i += 1) {
        client.set(`${second}/${i}`, i).catch(() => {})
        await cluster.simulation.sleep(1_000 / rate)
      }
    })
    if (rate === 0) await cluster.advance(1_000)
    seen.push(...problemsOf(cluster).flat())
  }
  await cluster.run(client.disconnect())
  return [...new Set(seen)].sort()
}

describe('node: slow nodes', () => {
  test.each([
    ['link-slow', 1, 3, 0, slowLink],
    ['processor-slow', 1, 3, 0, slowProcessor],
    ['processor-slow', 1, 3, 20, slowProcessor],
    ['disk-slow', 1, 3, 10, slowDisk],
    ['link-slow', 2, 5, 10, slowLink],
    ['processor-slow', 2, 5, 10, slowProcessor],
    ['disk-slow', 2, 5, 10, slowDisk],
  ])(
    'slow nodes: %s on %i of %i, %i sets a second: all name just those, until they recover',
    async (kind, count, nodes, rate, fault) => {
      await withCluster({ seed: 'slow-nodes', nodes, node }, async (cluster) => {
        const slow = cluster.contactPoints.slice(0, count)
        const expected = slow.map((address) => `${kind} ${address}`)
        for (const index of slow.keys()) fault(cluster, index, true)
        expect(await watch(cluster, 20, rate)).toEqual(expected)
        expect(problemsOf(cluster)).toEqual(Array(nodes).fill(expected))
        expect(cluster.node(2).reports.metrics()).toContain(
          `cassiopeia_problem_seconds{problem="${kind}",node="${slow[0]}"}`,
        )
        for (const index of slow.keys()) fault(cluster, index, false)
        // A single sync of over a second is remembered for a minute.
        expect(await watch(cluster, kind === 'disk-slow' ? 65 : 18, rate)).toEqual(expected)
        expect(problemsOf(cluster).flat()).toEqual([])
      })
    },
  )

  test.each<[string, Partial<SimulatedClusterOptions>]>([
    ['a distant datacenter', { datacenters: { east: 3, west: 2 }, latencyMs: 40 }],
    ['a distant node in its own datacenter', { datacenters: { east: 2, west: 1 }, latencyMs: 40 }],
  ])('slow nodes: %s: none is named', async (_name, layout) => {
    await withCluster(
      { seed: 'slow-nodes', node: { ...node, home: 'east' }, ...layout },
      async (cluster) => {
        expect(await watch(cluster, 20, 10)).toEqual([])
      },
    )
  })

  test('slow nodes: all become slow together: none is named', async () => {
    await withCluster({ seed: 'slow-nodes', node }, async (cluster) => {
      await cluster.advance(20_000)
      for (const index of [0, 1, 2]) slowProcessor(cluster, index, true)
      expect(await watch(cluster, 20, 5)).toEqual([])
    })
  })

  test('slow nodes: an overloaded processor makes syncs take seconds: the disk is not blamed', async () => {
    await withCluster({ seed: 'slow-nodes', node }, async (cluster) => {
      slowProcessor(cluster, 0, true)
      await watch(cluster, 12, 0)
      cluster.slowDown(0, 5_000)
      const seen = await watch(cluster, 10, 50)
      expect(storeOf(cluster, 0).stats().slowestSyncMs).toBeGreaterThan(1_000)
      expect(seen.join()).toContain('processor-slow')
      expect(seen.join()).not.toContain('disk-slow')
      slowProcessor(cluster, 0, false)
    })
  })
})
