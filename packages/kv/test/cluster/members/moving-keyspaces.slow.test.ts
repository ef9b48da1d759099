import { deepTest } from '../../../../../test/tiers'
import { ClusterView } from '../../../src/cluster/topology/cluster-view'
import { begin, PARTITIONS, withKeyspace } from './plan/plan-support'
import { RebalancerWorld } from './rebalance/rebalancer-world'
import { joined, makeMap, makeMember } from './support'

const ROWS_MOVING_MAX = 256

function growing(keyspaces: number): RebalancerWorld {
  let map = joined(makeMap('abc'), makeMember('d'))
  for (let i = 0; i < keyspaces; i += 1) map = withKeyspace(map, `k${i}`, { replicationFactor: 3 })
  return new RebalancerWorld(begin(map, { add: ['d:1'] }), { rowsMovingMax: ROWS_MOVING_MAX })
}

describe('keyspaces that move', () => {
  deepTest('eight times as many rows: need fewer than four times as many maps', () => {
    expect(growing(7).run()).toBeLessThan(4 * growing(0).run())
  })

  it('the next map: a node builds only the rows that have changed', () => {
    const world = growing(1)
    const viewAfter = (previous?: ClusterView) =>
      new ClusterView(world.map, makeMember('a').id, new Map(), previous)
    const partitions = Array.from({ length: 2 * PARTITIONS }, (_, partition) => partition)
    const view = viewAfter()
    const rows = partitions.map((partition) => view.rowOf(partition))
    const changed = world.step()!.rows!.map(([partition]) => partition)
    const next = viewAfter(view)
    const built = partitions.filter((partition) => next.rowOf(partition) !== rows[partition])
    expect(built).toEqual(changed.sort((a, b) => a - b))
  })
})
