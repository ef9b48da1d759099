import { PeerReadiness } from '../../../src/cluster/gossip/peer-readiness'
import type { ClusterView } from '../../../src/cluster/topology/cluster-view'

/** Three members as the first one sees them. */
function viewWith(live: readonly number[]): ClusterView {
  const view = { ownIndex: 0, everyone: [0, 1, 2], map: { seats: ['n0', 'n1', 'n2'] } }
  return { ...view, isLive: (seat: number) => live.includes(seat) } as unknown as ClusterView
}

describe('mutual use', () => {
  it('mutual use: a member is dead: a node is ready once the others have noticed that, too', () => {
    const use = new PeerReadiness()
    const view = viewWith([0, 1])
    use.begin(0)
    expect(use.reason(view, 0)).toMatch('1 of 2 other nodes')
    use.onReport('n1', (seat) => [0, 1, 2].includes(seat))
    expect(use.reason(view, 0)).toMatch('1 of 2 other nodes')
    use.onReport('n1', (seat) => [0, 1].includes(seat))
    expect(use.reason(view, 0)).toBeUndefined()
  })

  it('mutual use: the link to one member is broken, and another one uses it: the node is ready after a minute', () => {
    const use = new PeerReadiness()
    const view = viewWith([0, 1])
    use.begin(1_000)
    use.onReport('n1', (seat) => [0, 1, 2].includes(seat))
    use.begin(50_000)
    expect(use.reason(view, 60_999)).toMatch('1 of 2 other nodes')
    expect(use.reason(view, 61_000)).toBeUndefined()
  })
})
