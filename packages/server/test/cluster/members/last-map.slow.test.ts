import { withCluster } from '../../node/support'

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
