import { pack } from '@cassiopeia/protocol'
import { GossipCore } from '../../../src/cluster/gossip/gossip-core'
import { GossipService } from '../../../src/cluster/gossip/gossip-service'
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
    use.onReport('n1', [0, 1, 2])
    expect(use.reason(view, 0)).toMatch('1 of 2 other nodes')
    use.onReport('n1', [0, 1])
    expect(use.reason(view, 0)).toBeUndefined()
  })

  it('mutual use: the link to one member is broken, and another one uses it: the node is ready after a minute', () => {
    const use = new PeerReadiness()
    const view = viewWith([0, 1])
    use.begin(1_000)
    use.onReport('n1', [0, 1, 2])
    use.begin(50_000)
    expect(use.reason(view, 60_999)).toMatch('1 of 2 other nodes')
    expect(use.reason(view, 61_000)).toBeUndefined()
  })

  it('mutual use: heartbeats of the first release do not name an epoch: they count all the same', () => {
    const core = new GossipCore('n0', 1, { phiThreshold: 8, phiWindow: 100, gapMaxMs: 400 })
    const service = new GossipService({
      core,
      clocks: { onPeerClocks: () => {} } as never,
      serial: {} as never,
      membership: { peerAt: () => undefined, view: undefined } as never,
      load: () => ({}) as never,
      intervalMs: 200,
      defaultLevel: 'QUORUM',
      ports: { time: { nowMs: 0 } } as never,
    })
    const view = viewWith([0, 1, 2])
    const sender = { generation: 1, sinceMs: 0 }
    service.onMessage(
      { ...sender, address: 'a:1', nodeId: 'n1' },
      pack({ type: 'ack', states: [], wanted: [] }),
    )
    expect(service.peerReadiness.reason(view, 0)).toMatch('2 of 2 other nodes')
    for (const [address, id] of [
      ['a:1', 'n1'],
      ['a:2', 'n2'],
    ] as const) {
      service.onMessage(
        { ...sender, address, nodeId: id },
        pack({ type: 'syn', digests: [], wallMs: 1 }),
      )
    }
    expect(service.peerReadiness.reason(view, 0)).toBeUndefined()
  })
})
