import { byTier } from '../../../../../test/tiers'
import { isMoving } from '../../../src/cluster/members/move-watch'
import { connectClient, withCluster } from '../../node/support'

const node = { partitionBits: 10, gossipIntervalMs: 1_000, antiEntropy: false }

test('a node is added over a link that needs 15 s for a page: the move ends', () =>
  withCluster({ nodes: 1, seed: 1, node: { ...node, replicationFactor: 1 } }, async (cluster) => {
    const client = await connectClient(cluster)
    await cluster.run(client.set('key', Buffer.alloc(900_000, 1)))
    const add = [cluster.node(await cluster.run(cluster.startNewcomer())).nodeId]
    cluster.simulation.setLink({ bytesPerMs: 60, packetBytes: 16_384 }, 'node-0', 'node-1')
    await cluster.run(cluster.members.ask('change', { add, replicationFactor: 2 }))
    await cluster.advance(60_000)
    expect(isMoving(cluster.node(0).coordinator.shared.view!.map)).toBe(false)
  }))

test.each(byTier([500], [125, 500]))(
  'a node is added over a link of %d kB/s: no data is sent twice',
  (bytesPerMs) =>
    withCluster({ nodes: 1, seed: 1, node: { ...node, replicationFactor: 1 } }, async (cluster) => {
      const client = await connectClient(cluster)
      const [count, valueBytes] = [600, 20_000]
      const entries = Array.from(
        { length: count },
        (_, i) => [`${i}`, Buffer.alloc(valueBytes)] as const,
      )
      await cluster.run(client.setMany(entries))
      const add = [cluster.node(await cluster.run(cluster.startNewcomer())).nodeId]
      cluster.simulation.setLink({ bytesPerMs, packetBytes: 16_384 }, 'node-0', 'node-1')
      const startedMs = cluster.simulation.nowMs
      await cluster.run(cluster.members.change({ add, replicationFactor: 2 }))
      const linkBytes = (cluster.simulation.nowMs - startedMs) * bytesPerMs
      const events = cluster
        .machine(1)
        .logLines()
        .map(({ event }) => event)
      expect(events).not.toContain('partitions cannot be copied')
      expect(linkBytes).toBeLessThan(1.25 * count * valueBytes)
    }),
)
