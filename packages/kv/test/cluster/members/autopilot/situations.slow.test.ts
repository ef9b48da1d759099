import type { ClusterMap } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { deepTest } from '../../../../../../test/tiers'
import { editKeyspace } from '../../../../../server/test/protocols/keyspace-support'
import { hostsOf } from '../../../../../tables/src/cql/system/driver-hosts'
import { isMoving } from '../../../../src/cluster/members/move-watch'
import { LaneCluster } from '../../../lanes/lane-cluster'
import { connectClient, withCluster } from '../../../node/support'

const ADD = { add: true, join: ['1.invalid:9000'] }
const node = { partitionBits: 10, gossipIntervalMs: 1_000, antiEntropy: false }
const tuning = { 'autopilot.dead-ms-min': 1_000, 'autopilot.stable-ms': 3_000 }
const KEYS = Array.from({ length: 20 }, (_, index) => `key-${index}`)

const mapOf = (cluster: SimulatedCluster): ClusterMap =>
  cluster.node(0).coordinator.shared.view!.map
const changesOf = (cluster: SimulatedCluster): string =>
  JSON.stringify(cluster.node(0).reports.status().automaticChanges ?? [])

/** The first digit of each member's host, and the first letter of its phase. */
function rolesOf(cluster: SimulatedCluster): string {
  const roles = mapOf(cluster).members.map(
    ({ address, phase = '' }) => address[0] + phase.charAt(0),
  )
  return roles.sort().join(' ')
}

async function until(cluster: SimulatedCluster, isSo: () => boolean): Promise<void> {
  for (let ms = 0; !isSo(); ms += 20) {
    if (ms > 60_000) throw new Error(`stuck with ${rolesOf(cluster)}: ${changesOf(cluster)}`)
    await cluster.advance(20)
  }
}

const untilRoles = (cluster: SimulatedCluster, roles: string) =>
  until(cluster, () => rolesOf(cluster) === roles && !isMoving(mapOf(cluster)))
const untilObstacle = (cluster: SimulatedCluster, text: RegExp) =>
  until(cluster, () => text.test(changesOf(cluster)))
const removeDead = (cluster: SimulatedCluster) =>
  cluster.run(cluster.members.ask('change', { removeDeadAfterMs: 3_000 }))

/** Writes some keys. @returns a function that expects them on all their replicas. */
async function fill(cluster: SimulatedCluster): Promise<() => Promise<void>> {
  const client = await connectClient(cluster)
  const all = { consistency: 'ALL' } as const
  await cluster.run(Promise.all(KEYS.map((key) => client.set(key, key, all))))
  return async () => expect(await cluster.run(client.getMany(KEYS, all))).toEqual(KEYS)
}

function wipe(cluster: SimulatedCluster, index: number): void {
  cluster.kill(index)
  cluster.machine(index).disk.wipe()
}

async function beginReplacement(cluster: SimulatedCluster, index: number): Promise<void> {
  wipe(cluster, index)
  await cluster.run(cluster.restart(index, ADD))
  await until(cluster, () => isMoving(mapOf(cluster)))
}

deepTest('autopilot: most members are dead nodes without data: a new node gets its share', () =>
  withCluster({ nodes: 3, node, tuning }, async (cluster) => {
    for (let crash = 0; crash < 5; crash += 1) {
      cluster.kill(await cluster.run(cluster.startNewcomer(ADD)))
    }
    await cluster.run(cluster.startNewcomer(ADD))
    await untilRoles(cluster, '1 2 3 4j 5j 6j 7j 8j 9')
  }),
)

test('autopilot: a replacement dies while it fills: the others restore the replicas', () =>
  withCluster({ nodes: 4, node, tuning }, async (cluster) => {
    const expectKeys = await fill(cluster)
    await beginReplacement(cluster, 3)
    cluster.kill(3)
    await removeDead(cluster)
    await untilRoles(cluster, '1 2 3')
    await expectKeys()
  }))

deepTest('autopilot: a replacement is wiped while it fills: it is replaced again', () =>
  withCluster({ nodes: 3, node, tuning }, async (cluster) => {
    const expectKeys = await fill(cluster)
    await beginReplacement(cluster, 2)
    wipe(cluster, 2)
    await cluster.run(cluster.restart(2, ADD))
    await untilRoles(cluster, '1 2 3')
    await expectKeys()
  }),
)

deepTest('autopilot: a keyspace has one replica: no node is removed or replaced', () =>
  withCluster({ nodes: 4, node, tuning }, async (cluster) => {
    await removeDead(cluster)
    await editKeyspace(cluster, { action: 'create', name: 'cache', replicationFactor: 1 })
    wipe(cluster, 3)
    await untilObstacle(cluster, /remove.*may be lost.*cache/)
    await cluster.run(cluster.restart(3, ADD))
    await untilObstacle(cluster, /replace.*may be lost.*cache/)
    await cluster.advance(12_000)
    expect(rolesOf(cluster)).toBe('1 2 3 4 4j')
  }),
)

deepTest('autopilot: a draining node dies: it is removed, and the drain ends', () =>
  withCluster({ nodes: 4, node, tuning }, async (cluster) => {
    const expectKeys = await fill(cluster)
    await removeDead(cluster)
    await cluster.run(cluster.members.begin({ drain: [cluster.contactPoints[3]!] }))
    cluster.kill(3)
    await untilRoles(cluster, '1 2 3')
    await expectKeys()
  }),
)

deepTest('autopilot: the node that an operator adds dies: it is removed, and the change ends', () =>
  withCluster({ nodes: 3, node, tuning }, async (cluster) => {
    const expectKeys = await fill(cluster)
    await removeDead(cluster)
    await cluster.run(cluster.startNewcomer())
    await cluster.run(cluster.members.begin({ add: [cluster.contactPoints[3]!] }))
    cluster.kill(3)
    await untilRoles(cluster, '1 2 3')
    await expectKeys()
  }),
)

deepTest('autopilot: the larger datacenter is cut off: it stays, and the home still grows', () =>
  withCluster(
    {
      datacenters: { east: 1, west: 3 },
      node: { ...node, replicas: 'east=1,west=1', home: 'east' },
      tuning,
    },
    async (cluster) => {
      const expectKeys = await fill(cluster)
      await removeDead(cluster)
      await cluster.run(cluster.startNewcomer({ datacenter: 'east' }))
      cluster.cutDatacenter('west')
      await untilObstacle(cluster, /datacenter west is away/)
      await cluster.run(cluster.restart(4, { ...ADD, datacenter: 'east' }))
      await until(cluster, () => rolesOf(cluster) === '1 2 3 4 5')
      cluster.heal()
      await untilRoles(cluster, '1 2 3 4 5')
      await expectKeys()
    },
  ),
)

deepTest('autopilot: the only replica of a datacenter returns empty: an operator decides', () =>
  withCluster(
    { datacenters: { east: 1, west: 1 }, node: { ...node, home: 'east' }, tuning },
    async (cluster) => {
      wipe(cluster, 1)
      await cluster.run(cluster.restart(1, ADD))
      await untilObstacle(cluster, /replace.*may be lost/)
    },
  ),
)

deepTest('autopilot: a lane returns empty, then its whole machine: both are replaced', async () => {
  await using lanes = await LaneCluster.start({ cores: [1, 1, 2], node })
  const { cluster } = lanes
  lanes.machines[2]!.options = ADD
  const expectKeys = await fill(cluster)
  wipe(cluster, lanes.indexOf(2, 1))
  await cluster.run(lanes.startLane(2, 1))
  await until(cluster, () => mapOf(cluster).removed.length === 1)
  await untilRoles(cluster, '1 2 3 3')
  for (const lane of [0, 1]) wipe(cluster, lanes.indexOf(2, lane))
  lanes.machines[2]!.id = undefined
  await cluster.run(lanes.startLane(2, 0).then(() => lanes.startLane(2, 1)))
  await until(cluster, () => mapOf(cluster).removed.length === 3)
  await untilRoles(cluster, '1 2 3 3')
  await expectKeys()
})

deepTest('autopilot: one of two new nodes has too small a disk: the other gets its share', () =>
  withCluster({ nodes: 1, node: { ...node, replicationFactor: 1 }, tuning }, async (cluster) => {
    const expectKeys = await fill(cluster)
    const starts = [cluster.startNewcomer(ADD), cluster.startNewcomer(ADD)]
    cluster.machine(1).disk.freeBytes = () => 100_000
    await cluster.run(Promise.all(starts))
    await untilRoles(cluster, '1 2j 3')
    await untilObstacle(cluster, /2.invalid:9000 would need/)
    await expectKeys()
  }),
)

deepTest('autopilot: the replacement in one datacenter is refused: that in another is made', () =>
  withCluster(
    {
      datacenters: { east: 4, west: 1 },
      node: { ...node, replicas: 'east=3,west=1', home: 'east' },
      tuning,
    },
    async (cluster) => {
      const client = await connectClient(cluster)
      await fill(cluster)
      for (const index of [4, 2]) wipe(cluster, index)
      await cluster.run(Promise.all([4, 2].map((index) => cluster.restart(index, ADD))))
      await untilRoles(cluster, '1 2 3 4 5 5j')
      await untilObstacle(cluster, /replace.*5.invalid.*may be lost/)
      expect(await cluster.run(client.getMany(KEYS))).toEqual(KEYS)
    },
  ),
)

test('members: a member is back after an empty node had its address: it is not taken for dead', () =>
  withCluster({ nodes: 3, node: { ...node, replicationFactor: 2 }, tuning }, async (cluster) => {
    const [id, address] = [cluster.node(2).nodeId, cluster.contactPoints[2]!]
    await leaveTwin(cluster)
    const removal = cluster.members.ask('plan', { remove: [id] })
    await expect(cluster.run(removal)).rejects.toThrow('answers: drain it instead')
    await cluster.run(cluster.members.change({ remove: [address] }))
    expect(rolesOf(cluster)).toBe('1 2 3')
  }))

/** Leaves a dead member without data at the address of node 2, which then runs again. */
async function leaveTwin(cluster: SimulatedCluster): Promise<void> {
  await cluster.run(cluster.startNewcomer())
  for (const index of [2, 3]) cluster.kill(index)
  cluster.readdress(3, cluster.contactPoints[2]!)
  await cluster.run(cluster.restart(3))
  await untilRoles(cluster, '1 2 3 3j')
  cluster.kill(3)
  await cluster.run(cluster.restart(2))
  await cluster.advance(5_000)
}

deepTest('members: a dead member had the same address: the address means the running one', () =>
  withCluster({ nodes: 3, node: { ...node, replicationFactor: 2 }, tuning }, async (cluster) => {
    await leaveTwin(cluster)
    const address = cluster.contactPoints[2]!
    const addition = cluster.members.ask('plan', { add: [address] })
    await expect(cluster.run(addition)).rejects.toThrow('has its share already')
    const { members, problems } = cluster.node(0).reports.status()
    const { id } = members.find(({ state }) => state !== 'alive')!
    expect(JSON.stringify(problems)).toContain(`--remove ${id.slice(0, 8)}`)
    const hosts = hostsOf(cluster.node(0).coordinator.shared.view!, 'lanes')
    expect(hosts.map(({ isLive }) => isLive)).toEqual([true, true, true])
  }),
)

deepTest.each(['rack', 'disk'])(
  'autopilot: a node returns empty with the wrong %s: the dead member is removed in time',
  (fault) =>
    withCluster({ nodes: 4, node, tuning }, async (cluster) => {
      const expectKeys = await fill(cluster)
      const { nodeId } = cluster.node(3)
      wipe(cluster, 3)
      if (fault === 'disk') cluster.machine(3).disk.freeBytes = () => 100_000
      await cluster.run(cluster.restart(3, { ...ADD, ...(fault === 'rack' && { rack: 'other' }) }))
      await untilObstacle(cluster, /obstacle/)
      await removeDead(cluster)
      await until(cluster, () => mapOf(cluster).removed.some(({ id }) => id === nodeId))
      await until(cluster, () => !isMoving(mapOf(cluster)))
      await expectKeys()
    }),
)

deepTest(
  'autopilot: a node once failed to start, and is drained later: --add does not undo it',
  () =>
    withCluster({ nodes: 3, node, tuning }, async (cluster) => {
      await cluster.run(cluster.startNewcomer(ADD))
      wipe(cluster, 3)
      await cluster.run(cluster.restart(3, ADD))
      await untilRoles(cluster, '1 2 3 4 4j')
      await cluster.run(cluster.members.begin({ drain: [cluster.contactPoints[3]!] }))
      await untilRoles(cluster, '1 2 3 4j')
      if (cluster.isRunning(3)) cluster.kill(3)
      cluster.machine(3).disk.wipe()
      await cluster.run(cluster.restart(3, ADD))
      await untilObstacle(cluster, /an operator has drained/)
    }),
)
