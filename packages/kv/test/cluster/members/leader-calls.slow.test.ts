import { sleep } from '@cassiopeia/env'
import type { MembersAnswer } from '@cassiopeia/protocol'
import { FEATURE_LEVEL_MAX, FEATURE_LEVEL_MIN } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { insideOf } from '../../../../../test/inside'
import { deepTest } from '../../../../../test/tiers'
import { connectClient, failure, withCluster } from '../../node/support'
import type { Internal } from '../../replication/transactions/internals'
import { AccessWorld, SECRET, withAccess } from '../access/support'

const FOUR = [0, 1, 2, 3]
const authorityOf = (cluster: SimulatedCluster, index: number) =>
  (insideOf(cluster.node(index)) as Internal).membership.changes.authority
const leaderOf = (cluster: SimulatedCluster) =>
  cluster.contactPoints.findIndex((_, index) => authorityOf(cluster, index).isLeader)
const nonVoterOf = (cluster: SimulatedCluster) =>
  FOUR.find((index) => authorityOf(cluster, index).leader === undefined)!

function withFour(body: Parameters<typeof withAccess>[0]) {
  return withAccess((world, cluster) => cluster.advance(10_000).then(() => body(world, cluster)), {
    nodes: 4,
  })
}

/** The first node that gets the call holds it until `release`, and loses its link to the sender. */
function holdFirstAttempt(cluster: SimulatedCluster, from: number, heldMethod: string) {
  const held: { release?: () => void } = {}
  for (const index of FOUR.filter((each) => each !== from)) {
    const { members } = insideOf(cluster.node(index)) as Internal
    const answer = members.answer.bind(members)
    members.answer = async (method: string, ...rest: unknown[]) => {
      if (method === heldMethod && held.release === undefined) {
        await new Promise<void>((resolve) => {
          held.release = resolve
          const [one, other] = [index, from].map((each) => cluster.machine(each).name)
          cluster.simulation.resetConnections(one!, other!)
        })
      }
      return answer(method, ...rest)
    }
  }
  return held
}

test('leader calls: a purge is resent to the next voter: its first attempt spares a new keyspace', () =>
  withFour(async (world, cluster) => {
    const from = nonVoterOf(cluster)
    const client = await connectClient(cluster, { secret: SECRET })
    const held = holdFirstAttempt(cluster, from, 'keyspace-edit')
    const purge = { action: 'drop', name: 's', purge: true }
    const refusal = await failure(world.call('keyspaces', purge, undefined, from))
    expect(refusal).toMatchObject({ code: 'CASSIO_NO_KEYSPACE', applied: 'none' })
    await cluster.run(client.keyspaces.create('s'))
    await cluster.run(client.keyspace('s').set('k', 1))
    held.release!()
    await cluster.advance(2_000)
    expect(await cluster.run(client.keyspace('s').get('k'))).toBe(1)
  }))

test('leader calls: a drain is resent and then cancelled: its first attempt changes nothing', () =>
  withFour(async (world, cluster) => {
    const from = nonVoterOf(cluster)
    const held = holdFirstAttempt(cluster, from, 'members')
    const drain = { action: 'change', wish: { drain: [cluster.contactPoints[from]] } }
    await world.call('members', drain, undefined, from)
    await world.call('members', { action: 'cancel' })
    await cluster.advance(3_000)
    held.release!()
    await cluster.advance(2_000)
    const { members } = authorityOf(cluster, leaderOf(cluster)).map
    expect(members.filter(({ phase }: Internal) => phase === undefined)).toHaveLength(4)
  }))

test('leader calls: a deposed leader has missed a drain: it does not deny it', () =>
  withFour(async (world, cluster) => {
    const [leader, other] = [leaderOf(cluster), nonVoterOf(cluster)]
    cluster.pause(leader)
    cluster.partition([[leader], FOUR.filter((index) => index !== leader)])
    await cluster.advance(15_000)
    const drain = { action: 'change', wish: { drain: [cluster.contactPoints[other]] } }
    await world.call('members', drain, undefined, other)
    cluster.resume(leader)
    const error = await failure(world.call('members', { action: 'cancel' }, undefined, leader))
    expect(error).toMatchObject({ code: expect.stringMatching(/TIMEOUT|UNAVAILABLE/) })
  }))

test('leader calls: a node stops while a call waits for a leader: the call ends with it', () =>
  withAccess(async (world, cluster) => {
    cluster.partition([[0], [1, 2]])
    await cluster.advance(15_000)
    const waiting = failure(world.start('members', { action: 'progress' }))
    await cluster.run(cluster.node(0).close())
    expect(await cluster.run(waiting)).toMatchObject({ code: 'CASSIO_CLOSED', applied: 'none' })
  }))

deepTest('leader calls: edits keep the leader busy over slow links: a drain still ends', () => {
  const node = { secret: SECRET, partitionBits: 10 }
  return withCluster(
    { datacenters: { a: 4, b: 1, c: 1 }, latencyMs: 40, node: { ...node, home: 'a' } },
    async (cluster) => {
      const world = new AccessWorld(cluster)
      await cluster.advance(15_000)
      const client = await connectClient(cluster, { secret: SECRET })
      await cluster.run(
        client.setMany(Array.from({ length: 200 }, (_, i) => [`k${i}`, i] as const)),
      )
      const leader = leaderOf(cluster)
      const members = (call: object) =>
        world.call<MembersAnswer>('members', call, undefined, leader)
      const edit = { do: 'change-user', name: 'absent', rules: [{ do: 'revoke-tokens' }] }
      const { timers } = cluster.clientPorts()
      let isOver = false
      const editing = Array.from({ length: 8 }, async () => {
        while (!isOver) {
          await failure(world.start('access', edit, undefined, leader))
          await sleep(timers, 100)
        }
      })
      const wish = { drain: [cluster.contactPoints[nonVoterOf(cluster)]] }
      let { move } = await members({ action: 'change', wish })
      for (let seconds = 0; move !== null && seconds < 60; seconds += 1) {
        await cluster.advance(1_000)
        move = (await members({ action: 'progress' })).move
      }
      isOver = true
      await cluster.run(Promise.all(editing))
      expect(move).toBeNull()
    },
  )
})

test('leader calls: a removal with loss ends a tombstone hold: earlier plans are stale', () =>
  withAccess(
    async (world, cluster) => {
      await cluster.advance(10_000)
      const [leader, dead] = [leaderOf(cluster), nonVoterOf(cluster)]
      const node = cluster.node(leader) as Internal
      const hold = { action: 'begin', to: 'repository' }
      await cluster.run(
        (insideOf(node) as Internal).members.answer('tombstone-hold', hold, '', node.nowMs()),
      )
      const members = (call: object) =>
        world.call<MembersAnswer>('members', call, undefined, leader)
      const wish = { drain: [cluster.contactPoints[leader]] }
      const { epoch } = await members({ action: 'plan', wish })
      cluster.kill(dead)
      await cluster.advance(60_000)
      const removal = { remove: [cluster.contactPoints[dead]], acceptLoss: true }
      await members({ action: 'change', wish: removal })
      const error = await failure(members({ action: 'change', wish, epoch }))
      expect(error).toMatchObject({ code: 'CASSIO_STALE_MAP' })
    },
    { nodes: 4, node: { replicationFactor: 1 } },
  ))

deepTest('leader calls: refused edits keep the leader busy: the feature level still rises', () => {
  const node = { secret: SECRET, partitionBits: 10, featureLevelMax: FEATURE_LEVEL_MIN }
  const datacenters = { a: 1, b: 1, c: 1 }
  return withCluster(
    { datacenters, latencyMs: 40, node: { ...node, home: 'a' } },
    async (cluster) => {
      for (const index of [0, 1, 2]) {
        await cluster.advance(10_000)
        await cluster.run(cluster.restart(index, { featureLevelMax: FEATURE_LEVEL_MAX }))
      }
      const world = new AccessWorld(cluster)
      const edit = { do: 'change-user', name: 'absent', rules: [{ do: 'revoke-tokens' }] }
      let isOver = false
      const editing = Array.from({ length: 4 }, async () => {
        while (!isOver) {
          await failure(world.start('access', edit))
          await sleep(cluster.clientPorts().timers, 50)
        }
      })
      await cluster.advance(20_000)
      const { featureLevel } = authorityOf(cluster, 0).map
      isOver = true
      await cluster.run(Promise.all(editing))
      expect(featureLevel).toBe(FEATURE_LEVEL_MAX)
    },
  )
})

test('peer calls: the peer leaves the cluster map: its pending calls fail at once', () =>
  withCluster({ nodes: 4, seed: 3, node: { silenceMaxMs: 600_000 } }, async (cluster) => {
    await cluster.advance(10_000)
    const gone = nonVoterOf(cluster)
    const parts = insideOf(cluster.node(leaderOf(cluster))) as Internal
    const { membership } = parts
    const address = cluster.contactPoints[gone]!
    const client = await connectClient(cluster, {
      contactPoints: [cluster.contactPoints[leaderOf(cluster)]!],
    })
    cluster.pause(gone)
    const call = failure(parts.calls.call(membership.peerAt(address), 'epoch', null, 300_000))
    await cluster.advance(15_000)
    const change = { remove: [address] }
    await cluster.run(client.members({ action: 'change', change }, { timeoutMs: 60_000 }))
    expect((await cluster.run(call, 400_000)).code).toBe('CASSIO_CONNECTION')
    await cluster.run(client.disconnect())
    cluster.kill(gone)
  }))
