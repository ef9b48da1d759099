import { pack } from '@cassiopeia/protocol'
import { type Internal, insideOf } from '../../../../../test/inside'
import { withCluster } from '../../node/support'

test('gossip: a goodbye arrives after its sender has restarted: the sender counts as live again', () =>
  withCluster({ nodes: 2, seed: 1 }, async (cluster) => {
    const { gossipService, membership } = insideOf(cluster.node(0))
    const onMessage = jest.spyOn(gossipService as Internal, 'onMessage')
    await cluster.advance(1_000)
    const isLive = () => membership.view!.isLive(membership.view!.seatOf(cluster.node(1).nodeId))
    const goodbye = pack({ epoch: membership.epoch, leaving: true })
    const call = onMessage.mock.calls
      .at(-1)!
      .map((each) => (Buffer.isBuffer(each) ? goodbye : each))
    ;(gossipService as Internal).onMessage(...call)
    expect(isLive()).toBe(false)
    await cluster.advance(1_000)
    expect(isLive()).toBe(true)
  }))
