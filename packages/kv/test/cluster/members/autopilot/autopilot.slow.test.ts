import type { NodeStatus } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { insideOf } from '../../../../../../test/inside'
import { deepTest } from '../../../../../../test/tiers'
import { isMoving } from '../../../../src/cluster/members/move-watch'
import { connectClient, failure, withCluster } from '../../../node/support'

const MINUTE_MS = 60_000
const ADD = { add: true }
const AGAIN = { add: true, rejoin: true }

/** Few heartbeats, because minutes pass. */
function withNodes(nodes: number, body: (cluster: SimulatedCluster) => Promise<void>, more = {}) {
  const node = { partitionBits: 10, gossipIntervalMs: 1_000, antiEntropy: false, ...more }
  const tuning = { 'autopilot.dead-ms-min': 1_000, 'autopilot.stable-ms': 3_000 }
  return withCluster({ nodes, seed: 1, node, tuning }, body)
}

const statusOf = (cluster: SimulatedCluster): NodeStatus => cluster.node(0).reports.status()
const mapOf = (cluster: SimulatedCluster) => cluster.node(0).coordinator.shared.view!.map

function rolesAt(cluster: SimulatedCluster, index: number): string {
  const own = mapOf(cluster).members.filter((each) => each.address === cluster.contactPoints[index])
  return own.map(({ phase = 'normal' }) => phase).join()
}

async function until(cluster: SimulatedCluster, isSo: () => unknown): Promise<void> {
  for (let ms = 0; !isSo(); ms += 100) {
    if (ms > 2 * MINUTE_MS)
      throw new Error(`not so: ${JSON.stringify(statusOf(cluster).automaticChanges)}`)
    await cluster.advance(100)
  }
}

const untilRoles = (cluster: SimulatedCluster, index: number, roles: string) =>
  until(cluster, () => rolesAt(cluster, index) === roles && !isMoving(mapOf(cluster)))

const untilObstacle = (cluster: SimulatedCluster, text: RegExp) =>
  until(cluster, () =>
    statusOf(cluster).automaticChanges?.some((each) => text.test(each.obstacle!)),
  )

const removeAfter = (cluster: SimulatedCluster, removeDeadAfterMs: number | null) =>
  cluster.run(cluster.members.ask('change', { removeDeadAfterMs }))

function auditOf(cluster: SimulatedCluster): string[] {
  const logs = cluster.contactPoints.map((_, at) => `${cluster.machine(at).disk.peek('/audit')}`)
  return logs.join('').match(/members automatic [^"]*/g) ?? []
}

test('autopilot: nodes start together, and one returns empty: one change each', () =>
  withNodes(
    1,
    async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(cluster.add())
      await cluster.run(cluster.members.change({ replicationFactor: 2 }))
      await cluster.run(client.set('key', 'value'))
      await cluster.run(Promise.all([cluster.startNewcomer(ADD), cluster.startNewcomer(ADD)]))
      await untilRoles(cluster, 3, 'normal')
      const old = cluster.node(3).nodeId
      cluster.kill(3)
      cluster.machine(3).disk.wipe()
      await cluster.run(cluster.restart(3, ADD))
      await until(cluster, () => mapOf(cluster).removed.some(({ id }) => id === old))
      await untilRoles(cluster, 3, 'normal')
      expect(await cluster.run(client.get('key', { consistency: 'ALL' }))).toBe('value')
      expect(auditOf(cluster).sort()).toEqual([
        expect.stringMatching(/^members automatic add [34].invalid:9000,[34].invalid:9000$/),
        'members automatic replace 4.invalid:9000',
      ])
    },
    { auditLog: '/audit', replicationFactor: 1 },
  ))

test('autopilot: a change is proposed: the audit log has it already', () =>
  withNodes(
    1,
    async (cluster) => {
      await cluster.run(cluster.startNewcomer(ADD))
      cluster.machine(0).disk.faults.slowFactor = 50
      const { authority } = insideOf(cluster.node(0)).membership.changes
      const { propose } = authority
      let lines: string[] | undefined
      authority.propose = (change) => {
        if (change.placement !== undefined) lines ??= auditOf(cluster)
        return propose.call(authority, change)
      }
      await until(cluster, () => lines)
      expect(lines).toEqual(['members automatic add 2.invalid:9000'])
    },
    { auditLog: '/audit', replicationFactor: 1 },
  ))

test('autopilot: an operator cancels, then drains: --add undoes neither', () =>
  withNodes(
    1,
    async (cluster) => {
      await cluster.run(cluster.startNewcomer(AGAIN))
      await until(cluster, () => isMoving(mapOf(cluster)))
      await cluster.run(cluster.members.cancel())
      await cluster.run(cluster.restart(1, AGAIN))
      await untilObstacle(cluster, /cancelled its share.*cassio members --add 2.invalid:9000$/)
      await cluster.advance(5_000)
      expect(rolesAt(cluster, 1)).toBe('joined')

      await cluster.run(cluster.members.change({ add: [cluster.contactPoints[1]!] }))
      await cluster.run(cluster.drain(1))
      await cluster.run(cluster.restart(1, AGAIN))
      await untilObstacle(cluster, /an operator has drained/)
      await cluster.advance(5_000)
      expect(rolesAt(cluster, 1)).toBe('joined')
    },
    { replicationFactor: 1 },
  ))

test('autopilot: a node dies, and returns with --rejoin --add: removed, then added', () =>
  withNodes(3, async (cluster) => {
    await cluster.run(cluster.startNewcomer(AGAIN))
    await untilRoles(cluster, 3, 'normal')
    expect(await removeAfter(cluster, 10_000)).toMatchObject({ removeDeadAfterMs: 10_000 })
    // This node may not have heard yet that the addition is done.
    await until(cluster, () => statusOf(cluster).automaticChanges === undefined)
    cluster.kill(3)
    await until(cluster, () => statusOf(cluster).automaticChanges)
    expect(statusOf(cluster)).toMatchObject({
      removeDeadAfterMs: 10_000,
      automaticChanges: [{ action: 'remove', nodes: ['4.invalid:9000'], inMs: expect.any(Number) }],
    })
    await untilRoles(cluster, 3, '')
    // The first start learns of the removal, and the second one deletes the data.
    await cluster.run(cluster.restart(3, AGAIN))
    await until(cluster, () => !cluster.isRunning(3))
    await cluster.advance(1_000)
    await cluster.run(cluster.restart(3, AGAIN))
    await untilRoles(cluster, 3, 'normal')
    expect(await removeAfter(cluster, null)).not.toHaveProperty('removeDeadAfterMs')
  }))

test('autopilot: a removed node returns after another was replaced: it gets a share', () =>
  withNodes(4, async (cluster) => {
    const { nodeId } = cluster.node(3)
    cluster.kill(3)
    await cluster.run(cluster.members.change({ remove: [nodeId] }))
    await until(cluster, () => !mapOf(cluster).voters.includes(nodeId))
    // Node 2 returns empty twice, and its first successor dies before it has a share.
    for (const roles of [/joined/, /^normal$/]) {
      cluster.kill(2)
      cluster.machine(2).disk.wipe()
      await cluster.run(cluster.restart(2, { ...ADD, join: [cluster.contactPoints[0]!] }))
      await until(cluster, () => roles.test(rolesAt(cluster, 2)))
    }
    await untilRoles(cluster, 2, 'normal')
    const again = { ...AGAIN, join: [cluster.contactPoints[0]!] }
    await cluster.run(cluster.restart(3, again))
    await until(cluster, () => !cluster.isRunning(3))
    await cluster.advance(1_000)
    await cluster.run(cluster.restart(3, again))
    await untilRoles(cluster, 3, 'normal')
  }))

test('autopilot: --rack was forgotten: the node gets its share once it starts as advised', () =>
  withNodes(
    3,
    async (cluster) => {
      await cluster.run(cluster.startNewcomer({ ...ADD, rack: 'rack1' }))
      await untilObstacle(cluster, /rack rack1 is new.* Start it empty with --rack a\./)
      await cluster.advance(5_000)
      expect(rolesAt(cluster, 3)).toBe('joined')
      cluster.kill(3)
      cluster.machine(3).disk.wipe()
      await cluster.run(cluster.restart(3, { ...ADD, rack: 'a' }))
      await untilRoles(cluster, 3, 'normal')
    },
    { rack: 'a' },
  ))

deepTest.each([
  [1, /acknowledged writes may be lost/],
  [4, /RF 4 needs 4 nodes/],
])('autopilot: the planner refuses at RF %d: the status says so', (replicationFactor, reason) =>
  withNodes(
    4,
    async (cluster) => {
      await removeAfter(cluster, 2_000)
      cluster.kill(3)
      await untilObstacle(cluster, reason)
      await cluster.advance(12_000)
      expect(rolesAt(cluster, 3)).toBe('normal')
    },
    { replicationFactor },
  ),
)

test('autopilot: a wrong time, or another change beside it: the setting is refused', () =>
  withCluster({ nodes: 1, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    for (const wrong of [0, 59_999, 60_000.5, Number.NaN]) {
      expect((await failure(removeAfter(cluster, wrong))).code).toBe('CASSIO_INVALID')
    }
    const both = cluster.members.ask('change', { removeDeadAfterMs: null, replicationFactor: 2 })
    expect((await failure(cluster.run(both))).message).toContain('a change of its own')
  }).then(() => {}))
