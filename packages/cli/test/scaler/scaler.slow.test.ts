import { describeScheme } from '@cassiopeia/protocol'
import { seeds } from '../../../../test/seed'
import { deepTest } from '../../../../test/tiers'
import { SimulatedSet } from './simulated-set'

const SEEDS = seeds(1)

async function installed(seed: number, replicas: number, factor?: number): Promise<SimulatedSet> {
  const set = new SimulatedSet(seed, factor)
  await set.install(replicas)
  return set
}

async function expectNoLoss(set: SimulatedSet): Promise<void> {
  expect(set.acknowledged.length).toBeGreaterThan(0)
  expect(await set.lostWrites()).toEqual([])
}

/** Runs the command that the scaler's next warning about a loss advises. */
async function acceptLoss(set: SimulatedSet): Promise<void> {
  const advice = () => /cassio members (.*) --accept-loss/.exec(set.messages('Warning').join('\n'))
  await set.until(() => advice() !== null)
  const add = [...advice()![1]!.matchAll(/--add (\w+)/g)].map(([, id]) => id!)
  const pairs = [...advice()![1]!.matchAll(/--replace (\w+)=(\w+)/g)]
  const replace = pairs.map(([, old, by]) => ({ old: old!, by: by! }))
  await set.change({ add, replace, acceptLoss: true })
}

describe.each(SEEDS)('scaler, seed %i', (seed) => {
  deepTest('replicas changes during a drain, and the scaler is often killed: no loss', async () => {
    const set = await installed(seed, 5)
    const random = set.simulation.random('kills')
    set.setReplicas(3)
    await set.until(() => set.members().includes('db-3 draining'))
    set.setReplicas(4)
    for (let kills = 0; kills < 15; kills += 1) {
      // A round takes a few milliseconds, so short lives end between two of its requests.
      await set.simulation.advance(random.between(0, random.chance(0.5) ? 20 : 4_000))
      set.setReplicas()
    }
    await set.settle()
    await expectNoLoss(set)
    expect(set.messages('Warning')).toEqual([])
  })

  test('kubectl scale, too few replicas and a lost volume: three nodes remain', async () => {
    const set = await installed(seed, 3)
    for (const pods of [0, 4]) {
      set.api.scale(pods)
      await set.until(() => set.api.pods === 3)
    }
    set.setReplicas(2)
    await set.until(() => set.messages('Warning').length > 0)
    expect(set.messages('Warning')).toEqual([expect.stringMatching('set replicas to 3 or more')])
    set.loseVolume(1)
    await set.until(() => set.messages().includes('replacing the lost data of db-1'))
    await set.settle(3)
    await expectNoLoss(set)
  })

  deepTest(
    'two volumes of five are lost: it accepts no loss, and waits until one is back',
    async () => {
      const set = await installed(seed, 5)
      const giveBack = set.loseVolume(1)
      set.loseVolume(4)
      await set.until(() => set.messages('Warning').length > 0)
      expect(set.messages('Warning')[0]).toMatch(/--replace \w+=\w+ --replace \S+ --accept-loss$/)
      expect(set.members().filter((each) => each.endsWith('joined'))).toHaveLength(2)
      giveBack()
      await set.settle()
      await expectNoLoss(set)
    },
  )

  deepTest.each([
    { replicas: 3, lost: [1, 2], survivor: 0 },
    { replicas: 4, lost: [0, 1, 2], survivor: 3 },
  ])('the volumes $lost of $replicas are lost: recover and its advice mend that', async (shape) => {
    const { replicas, lost, survivor } = shape
    const set = await installed(seed, replicas)
    const { clusterId } = set.node(0).reports.status()
    for (const pod of lost) set.loseVolume(pod)
    await set.until(() => set.messages().at(-1)!.includes('do not answer'))
    // The new setting restarts the last pod, and the operator restarts one that has its volume.
    set.settings = { recover: set.node(survivor).epoch }
    for (const pod of [replicas - 1, survivor]) set.restart(pod)
    await acceptLoss(set)
    await set.settle()
    expect(set.node(1).reports.status().clusterId).toBe(clusterId)
  })

  test('all volumes are lost: it manages the cluster that the pods found', async () => {
    const set = await installed(seed, 3)
    for (const pod of [0, 1, 2]) set.loseVolume(pod)
    set.api.scale(4)
    await set.until(() => set.api.pods === 3)
    await set.settle()
  })

  deepTest(
    'a second set of the same name: is added, scaled and drained by its own scaler',
    async () => {
      const east = await installed(seed, 2, 2)
      const status = () => east.node(0).reports.status()
      east.site = { datacenter: 'east' }
      east.setReplicas()
      await east.until(() => status().members.every(({ datacenter }) => datacenter === 'east'))

      const asked = east.node(0)
      const create = { action: 'create', name: 'shop' }
      await east.simulation.run(asked.onClientCall('keyspaces', create, asked.nowMs() + 10_000))

      const west = new SimulatedSet(east.simulation, 1, 'db-nodes.west.invalid')
      west.site = { datacenter: 'west', join: east }
      west.setReplicas(2)
      await west.settle()
      expect(describeScheme(status().scheme!)).toBe('east=2 (home), west=1 (home)')
      expect(west.messages()).toContain('keyspace shop gets east=2 (home), west=1 (home)')
      // The founders also start with the values that keep them from founding another cluster.
      east.site = { datacenter: 'east', join: west }
      east.restart(1)
      east.setReplicas()
      await east.settle()

      const leader = east.node(0)
      const purge = { action: 'drop', name: 'shop', purge: true }
      await east.simulation.run(leader.onClientCall('keyspaces', purge, leader.nowMs() + 10_000))

      // One pod is fewer than the home's factor, and enough for west.
      west.setReplicas(1)
      await west.settle()
      west.site = { ...west.site, leave: true }
      west.setReplicas()
      await west.until(() => west.api.pods === 0 && status().members.length === 2)
      expect(describeScheme(status().scheme!)).toBe('east=2 (home)')
      await expectNoLoss(east)
      const changes = east.api.events.filter(({ reason }) => reason === 'ChangingMembers')
      expect(changes.map(({ message }) => message)).toEqual(['placing db-0, db-1 in east'])
      expect([...east.messages('Warning'), ...west.messages('Warning')]).toEqual([])
    },
  )

  deepTest(
    'three nodes with one replica shrink to one: the voters keep their majority',
    async () => {
      const set = await installed(seed, 3, 1)
      set.setReplicas(1)
      await set.settle()
      await expectNoLoss(set)
    },
  )
})
