import type { SimulatedCluster } from '@cassiopeia/server'
import { deepTest } from '../../../../../test/tiers'
import { afterUse, isUsed } from '../../../src/cluster/members/recovery'
import { Membership } from '../../../src/cluster/topology/membership'
import { connectClient, failure, withCluster } from '../../node/support'
import { withAccess } from '../access/support'

// Fewer partitions move sooner.
const node = { partitionBits: 10 }
const KEYS = Array.from({ length: 200 }, (_, i) => `key-${i}`)
/** By then a node that is told to recover has done so. */
const RECOVERED_MS = 15_000
/** The map that follows the founding one skips the epochs that the lost voters may have used. */
const RECOVERED_EPOCH = 100_002

function epochs(cluster: SimulatedCluster): number[] {
  return cluster.contactPoints.flatMap((_, index) =>
    cluster.isRunning(index) ? [cluster.node(index).epoch] : [],
  )
}

describe('recovery', () => {
  it('recovery: three of five nodes are lost: reports the loss, and continues once confirmed', async () => {
    await withCluster({ nodes: 5, seed: 1, node }, async (cluster) => {
      const client = await connectClient(cluster)
      const addresses = cluster.contactPoints.slice(0, 2)
      await cluster.run(client.setMany(KEYS.map((key) => [key, key])))
      const isLost = (key: string) =>
        !client.where(key).replicas.some(({ address }) => addresses.includes(address))
      const lost = KEYS.filter(isLost)
      // Until each replica has all.
      await cluster.advance(1_000)
      expect(lost.length).toBeGreaterThan(0)
      for (const index of [2, 3, 4]) cluster.kill(index)
      await cluster.run(cluster.restart(0, { recover: true }))
      await cluster.advance(RECOVERED_MS)

      const { problems } = await cluster.run(client.status(addresses[0]))
      expect(problems![0]).toMatchObject({ kind: 'no-quorum' })
      expect(problems![0]!.message).toMatch(
        /\d+% of the keys are lost.*; \d+% of the keys may lack their latest writes/,
      )
      expect(problems![0]!.advice).toContain('cassio members --rf 2 --accept-loss')
      const wish = { replicationFactor: 2 }
      const refusal = await failure(cluster.run(cluster.members.ask('change', wish)))
      expect(refusal.message).toMatch(/0 of 3 replicas left.* Add --accept-loss$/)

      const accepted = { ...wish, acceptLoss: true }
      const { plan } = await cluster.run(cluster.members.ask('plan', accepted))
      expect(plan!.lost).toMatch(/of the keys are lost/)
      await cluster.run(cluster.members.change(accepted))
      const found = await cluster.run(client.getMany(KEYS))
      expect(KEYS.filter((_, at) => found[at] === undefined)).toEqual(lost)
      const { problems: left } = await cluster.run(client.status(addresses[0]))
      expect(left).toEqual([])

      // Those that were lost come back, and are a majority of the former voters.
      const known = epochs(cluster)
      await cluster.run(Promise.all([2, 3, 4].map((index) => cluster.restart(index))))
      await cluster.advance(5_000)
      expect([0, 1, 2, 3, 4].map((index) => cluster.isRunning(index))).toEqual([
        ...[true, true],
        ...[false, false, false],
      ])
      expect(epochs(cluster)).toEqual(known)
    })
  })

  deepTest(
    'recovery: enough nodes are left for all replicas: the same command places them again',
    async () => {
      await withCluster({ nodes: 7, seed: 2, node }, async (cluster) => {
        const client = await connectClient(cluster)
        await cluster.run(client.setMany(KEYS.map((key) => [key, key])))
        const { members } = await cluster.run(client.status())
        const voters = members.filter(({ isVoter }) => isVoter).slice(0, 3)
        const lost = voters.map(({ address }) => cluster.contactPoints.indexOf(address))
        for (const index of lost) cluster.kill(index)
        const left = cluster.contactPoints.findIndex((_, index) => !lost.includes(index))
        await cluster.run(cluster.restart(left, { recover: true }))
        await cluster.advance(RECOVERED_MS)
        await cluster.run(cluster.members.change({ replicationFactor: 3, acceptLoss: true }))
        await cluster.advance(1_000)
        const after = await cluster.run(client.status(cluster.contactPoints[left]))
        expect(after.members.reduce((sum, { partitions }) => sum + partitions, 0)).toBe(3 * 1024)
      })
    },
  )

  it('recovery: a node was being added: the status advises only what can end the move', () =>
    withCluster({ nodes: 3, seed: 1, node }, async (cluster) => {
      const client = await connectClient(cluster)
      const newcomer = await cluster.run(cluster.startNewcomer())
      await cluster.advance(2_000)
      await cluster.run(cluster.members.ask('change', { add: [cluster.contactPoints[newcomer]!] }))
      // The other two voters may have decided the change before this node has heard of it.
      const moveOfSurvivor = async () => (await client.status(cluster.contactPoints[0])).move
      while ((await cluster.run(moveOfSurvivor())) === null) await cluster.advance(5)
      for (const index of [1, 2]) cluster.kill(index)
      await cluster.run(cluster.restart(0, { recover: true }))
      await cluster.advance(RECOVERED_MS + 5_000)
      const { problems } = await cluster.run(client.status(cluster.contactPoints[0]))
      expect(problems!.map(({ kind }) => kind)).toContain('moving')
      for (const { advice } of problems!) expect(advice).toContain('--rf 2 --accept-loss')
    }))

  it('recovery: still in the settings when all lose power: no node is removed, no write is lost', async () => {
    await withCluster({ nodes: 3, seed: 3, node }, async (cluster) => {
      const client = await connectClient(cluster)
      const recover = true
      await cluster.run(cluster.restart(0, { recover }))
      await cluster.advance(RECOVERED_MS)
      cluster.partition([[0], [1, 2, 'client']])
      await cluster.run(client.set('key', 'acknowledged by two'))
      for (const index of [0, 1, 2]) cluster.powerCut(index)
      cluster.heal()
      await cluster.run(cluster.restart(0, { recover }))
      await cluster.advance(2 * RECOVERED_MS)
      for (const index of [1, 2]) await cluster.run(cluster.restart(index))
      await cluster.advance(RECOVERED_MS)
      expect(epochs(cluster)).toEqual([1, 1, 1])
      // Which also brings it to the node that is to go on alone.
      const read = client.get('key', { consistency: 'ALL' })
      expect(await cluster.run(read)).toBe('acknowledged by two')

      // Now two are lost indeed: the epoch says that it is meant.
      for (const index of [1, 2]) cluster.kill(index)
      await cluster.run(cluster.restart(0, { recover: 2 }))
      await cluster.advance(RECOVERED_MS)
      expect(epochs(cluster)).toEqual([1])
      await cluster.run(cluster.restart(0, { recover: 1 }))
      await cluster.advance(RECOVERED_MS)
      expect(epochs(cluster)).toEqual([RECOVERED_EPOCH])
      await cluster.run(cluster.members.change({ replicationFactor: 1, acceptLoss: true }))
      expect(await cluster.run(client.get('key'))).toBe('acknowledged by two')
    })
  })

  it('recovery: requested on all remaining nodes: one decides, and the others follow it', async () => {
    await withCluster({ nodes: 5, seed: 4, node }, async (cluster) => {
      for (const index of [2, 3, 4]) cluster.kill(index)
      await cluster.run(
        Promise.all([0, 1].map((index) => cluster.restart(index, { recover: true }))),
      )
      await cluster.advance(2 * RECOVERED_MS)
      expect(epochs(cluster)).toEqual([RECOVERED_EPOCH, RECOVERED_EPOCH])
      expect([0, 1].filter((index) => cluster.node(index).leadsVoters)).toHaveLength(1)
    })
  })

  it('recovery: the newer map of the other voters is late: they do not count as lost', () =>
    withAccess(async (world, cluster) => {
      await world.add('ryan')
      await cluster.advance(1_000)
      const { epoch } = cluster.node(2)
      cluster.kill(2)
      await cluster.advance(5_000)
      await world.add('anna')
      await cluster.advance(1_000)
      const { offer } = Membership.prototype
      const spy = jest.spyOn(Membership.prototype, 'offer')
      spy.mockImplementation(function (this: Membership, map) {
        if (map.epoch !== epoch + 1) offer.call(this, map)
      })
      try {
        await cluster.run(cluster.restart(2, { recover: true }))
        await cluster.advance(RECOVERED_MS)
      } finally {
        spy.mockRestore()
      }
      const view = cluster.node(2).context.view!
      expect(view.peers.filter((peer) => view.awaitsMapOf(peer))).toHaveLength(2)
      await cluster.advance(5_000)
      expect(epochs(cluster)).toEqual([epoch + 1, epoch + 1, epoch + 1])
    }))

  it('recovery: a power cut at any step: it has finished, or can be started again', async () => {
    await withCluster({ nodes: 3, seed: 5, node }, async (cluster) => {
      const random = cluster.simulation.random('moments')
      for (const index of [1, 2]) cluster.kill(index)
      const { disk } = cluster.machine(0)
      expect(disk.paths()).not.toContain('/data/recovery')
      for (let round = 0; round < 12 && cluster.node(0).epoch === 1; round += 1) {
        await cluster.run(cluster.restart(0, { recover: round === 0 ? true : 1 }))
        await cluster.advance(10_400 + random.below(200))
        cluster.powerCut(0)
        await cluster.run(cluster.restart(0))
      }
      await cluster.advance(RECOVERED_MS)
      expect(cluster.node(0).epoch).toBe(RECOVERED_EPOCH)
      expect(cluster.node(0).leadsVoters).toBe(true)
    })
  })

  it.each([
    [true, [true, 7], [true]],
    [7, [true, 7, 8], [7]],
  ])('recovery: %s was used: of %j only %j is ignored', (used, settings, ignored) => {
    const record = afterUse({ bare: false, epoch: 0 }, used)
    expect(settings.filter((recover) => isUsed(record, recover))).toEqual(ignored)
    // A start without it forgets an epoch, and never that a bare one was used.
    expect(isUsed(afterUse(record, false), used)).toBe(used === true)
  })
})
