import type { SimulatedCluster } from '@cassiopeia/server'
import { deepTest } from '../../../../test/tiers'
import { connectClient, withCluster } from './support'

/** What a node's status says is wrong: kind and node. */
async function problemsAt(cluster: SimulatedCluster, node: number) {
  const problems = cluster.node(node).context.reports.status().problems!
  return problems.map((each) => [each.kind, each.node])
}

describe('node', () => {
  test('node: problems: a healthy cluster has none', async () => {
    await withCluster({ seed: 'healthy' }, async (cluster) => {
      await cluster.advance(15_000)
      for (const node of [0, 1, 2]) expect(await problemsAt(cluster, node)).toEqual([])
      expect(cluster.node(0).context.reports.metrics()).not.toContain('cassiopeia_problem_seconds{')
    })
  })

  test('node: problems: nodes die, one after the other, and come back', async () => {
    await withCluster({ seed: 'dead-nodes' }, async (cluster) => {
      const [, second, third] = cluster.contactPoints
      cluster.kill(2)
      await cluster.advance(20_000)
      expect(await problemsAt(cluster, 0)).toEqual([['node-down', third]])
      const { sinceMs } = cluster.node(0).context.reports.status().problems![0]!
      expect(sinceMs).toBeGreaterThan(10_000)
      expect(cluster.node(0).context.reports.metrics()).toContain(
        `cassiopeia_problem_seconds{problem="node-down",node="${third}"}`,
      )
      cluster.kill(1)
      await cluster.advance(20_000)
      expect(await problemsAt(cluster, 0)).toEqual([
        ['no-quorum', ''],
        ['node-down', third],
        ['node-down', second],
      ])
      await cluster.run(Promise.all([cluster.restart(1), cluster.restart(2)]))
      await cluster.advance(10_000)
      expect(await problemsAt(cluster, 0)).toEqual([])
    })
  })

  deepTest(
    'node: problems: a slow disk and a wrong clock are known to the other nodes, too',
    async () => {
      await withCluster({ seed: 'slow-disk' }, async (cluster) => {
        const client = await connectClient(cluster)
        const { disk } = cluster.machine(2)
        disk.faults.slowFactor = 20_000
        cluster.skewClock(1, 60_000)
        await cluster.run(client.set('key', 'value'))
        await cluster.advance(10_000)
        const [, second, third] = cluster.contactPoints
        expect((await problemsAt(cluster, 0)).sort()).toEqual([
          ['clock', second],
          ['disk-slow', third],
        ])
        disk.faults.slowFactor = 1
        cluster.skewClock(1, -60_000)
        // The last slow write must end first, and is then remembered for a minute.
        await cluster.advance(150_000)
        expect(await problemsAt(cluster, 0)).toEqual([])
        await cluster.run(client.disconnect())
      })
    },
  )
})
