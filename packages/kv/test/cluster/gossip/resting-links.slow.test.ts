import { STAMP_BYTES, ValueKind } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { RespClient } from '../../../../redis/test/resp-client'
import { rowOfKey } from '../../../src/replication/watch/feed-scope'
import { withCluster } from '../../node/support'

/** With six nodes and one replica, only the link to the opposite node on the ring rests. */
const OPTIONS = {
  nodes: 6,
  node: { replicationFactor: 1, partitionBits: 10 },
  tuning: { 'links.idle-ms': 1_000, 'links.mesh-peers': 0 },
  seed: 'resting links',
}

/** Two nodes whose links to each other rest. Neither is the leader of the voters. */
async function restingPair(cluster: SimulatedCluster): Promise<readonly [number, number]> {
  await cluster.advance(4_000)
  for (const index of cluster.contactPoints.keys()) {
    const peer = cluster.node(index).context.view.peers.find((each) => each?.isResting)
    if (peer === undefined) continue
    const pair = [index, cluster.contactPoints.indexOf(peer.name)] as const
    if (!pair.some((each) => cluster.node(each).leadsVoters)) return pair
  }
  throw new Error('no link rests')
}

describe('resting links', () => {
  test('resting links: a member has a new address: later maps do not bring back the old one', () =>
    withCluster(OPTIONS, async (cluster) => {
      const [observer, mover] = await restingPair(cluster)
      // The observer gets the map with the new address before the member's call.
      cluster.simulation.cut(cluster.machine(observer), cluster.machine(mover))
      cluster.kill(mover)
      cluster.readdress(mover, 7_777)
      await cluster.run(cluster.restart(mover))
      await cluster.advance(3_000)
      cluster.heal()
      await cluster.advance(6_000)
      await cluster.run(cluster.startNewcomer())
      await cluster.advance(1_000)
      const { view } = cluster.node(observer).context
      const seat = view.seatOf(cluster.node(mover).nodeId)
      expect([view.peers[seat]?.name, view.isLive(seat)]).toEqual([
        cluster.contactPoints[mover],
        true,
      ])
    }))

  test('resting links: under a subscriber and a watch that begin later: both get everything', () =>
    withCluster(OPTIONS, async (cluster) => {
      const [near, far] = await restingPair(cluster)
      const [subscriber, publisher] = [
        await RespClient.dial(cluster, near),
        await RespClient.dial(cluster, far),
      ]
      await cluster.run(subscriber.ask('SUBSCRIBE', 'news'))
      await restingPair(cluster)
      const counts = ['one', 'two'].map((each) => publisher.ask('PUBLISH', 'news', each))
      expect(await cluster.run(Promise.all(counts))).toEqual([1, 1])
      expect(`${await cluster.run(subscriber.next())}`).toBe('message,news,one')

      await restingPair(cluster)
      const watcher = await cluster.run(
        cluster.node(near).watches.open({ prefix: Buffer.from('k') }),
      )
      await cluster.advance(3_000)
      const keys = Array.from({ length: 40 }, (_, index) => `k${index}`)
      await cluster.run(Promise.all(keys.map((key) => publisher.ask('SET', key, 'v'))))
      await cluster.advance(500)
      expect(watcher.take().events.map(({ type }) => type)).toEqual(keys.map(() => 'change'))
    }))

  test('resting links: the leader of a key has a wrong clock: the asked node does the work', () =>
    withCluster(OPTIONS, async (cluster) => {
      const [near, far] = await restingPair(cluster)
      cluster.skewClock(far, 3_600_000)
      await cluster.advance(4_000)
      const { view } = cluster.node(near).context
      const seat = view.seatOf(cluster.node(far).nodeId)
      const keys = Array.from({ length: 100 }, (_, index) => Buffer.from(`k${index}`))
      const key = keys.find((each) => rowOfKey(view, each).holders[0] === seat)!
      expect(view.peers[seat]!.isResting).toBe(true)
      const node = cluster.node(near)
      const command = { do: 'increment', by: 1, kind: ValueKind.bytes }
      const ms = Math.floor(node.context.wallMs()).toString(16).padStart(12, '0')
      const params = { key, command, token: ms.padEnd(2 * STAMP_BYTES, '1') }
      const answer = node.onClientCall(
        'serial',
        params,
        node.context.transport.time.refresh() + 5_000,
      )
      expect(await cluster.run(answer)).toMatchObject({ number: '1' })
    }))
})
