import { insideOf } from '../../../../../test/inside'
import { holdsNothing } from '../../../src/cluster/members/departure'
import { withCluster } from '../../node/support'
import type { Internal } from '../../replication/transactions/internals'

test('members: a node stores maps slowly: a change ends only when that node has the last map', () =>
  withCluster({ nodes: 3, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    await cluster.advance(2_000)
    cluster.machine(2).disk.faults.slowFactor = 200
    await cluster.run(cluster.add())
    const maps = [0, 1, 2, 3].map((index) => cluster.node(index).context.view.map)
    expect(maps.map(({ rows, before }) => rows.size > 0 || before !== undefined)).not.toContain(
      true,
    )
  }))

test('drain: the node writes its maps slowly: its last stored map shows the handover', async () => {
  const node = { partitionBits: 10, replicationFactor: 1 }
  await withCluster({ nodes: 2, seed: 1, node }, async (cluster) => {
    await cluster.advance(10_000)
    const { membership } = insideOf(cluster.node(1)) as Internal
    const { mapStore, identity } = membership
    const { storeLevel } = membership
    membership.storeLevel = async (level: number) => {
      await cluster.simulation.sleep(300)
      return storeLevel.call(membership, level)
    }
    await cluster.run(cluster.members.change({ drain: [cluster.contactPoints[1]!] }))
    await cluster.advance(30_000)
    const stored = await cluster.run<Internal>(mapStore.read())
    expect(holdsNothing(stored, identity.nodeId)).toBe(true)
    expect(membership.latest.epoch).toBe(stored.epoch)
  })
})
