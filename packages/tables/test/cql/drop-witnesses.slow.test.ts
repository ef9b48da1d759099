/** Nodes that lack a drop must not acknowledge writes for a new table of the same name. */

import { CqlLevel } from '@cassiopeia/cql'
import type { SimulatedCluster } from '@cassiopeia/server'
import { insideOf } from '../../../../test/inside'
import { deepTest } from '../../../../test/tiers'
import { editKeyspace } from '../../../server/test/protocols/keyspace-support'
import { codeNameOf, type TableWorld, withTables } from './cluster'

const keyspaceOf = (factor: number) =>
  `CREATE KEYSPACE other WITH replication = {'class': 'SimpleStrategy', 'replication_factor': ${factor}}`
const CREATE = 'CREATE TABLE IF NOT EXISTS other.t (k int PRIMARY KEY)'
const DROP = 'DROP TABLE IF EXISTS other.t'

afterEach(() => jest.restoreAllMocks())

function partsOf(cluster: SimulatedCluster, node: number) {
  return insideOf(cluster.node(node)).tables.load().parts
}

const NODES = [0, 1, 2, 3, 4]

/**
 * Divides five nodes into three with the leader, and two `far` ones that `cut` separates from them.
 * @param deposed A former leader, which becomes a far node.
 */
function stage(world: TableWorld, cluster: SimulatedCluster, deposed: number[] = []) {
  const nodes = NODES.filter((at) => !deposed.includes(at))
  const leader = nodes.find((at) => partsOf(cluster, at).membership.changes.authority.isLeader)!
  const others = [...nodes.filter((at) => at !== leader), ...deposed]
  const far = others.slice(2)
  const session = world.newSession([leader])
  const run = (text: string) => cluster.run(session.run(text).then(() => 'ok', codeNameOf))
  const cut = (off = far) => {
    cluster.heal()
    cluster.partition([NODES.filter((at) => !off.includes(at)), off])
  }
  /** Cuts after all checks of the next change, just before the leader proposes it. */
  const cutAtProposal = () => {
    const { authority } = partsOf(cluster, leader).membership.changes
    const propose = authority.propose.bind(authority)
    jest.spyOn(authority, 'propose').mockImplementationOnce((...all) => {
      cut()
      return propose(...all)
    })
  }
  return { run, cut, cutAtProposal, leader, follower: others[0]!, far }
}

test.each([
  ['DROP TABLE', DROP, CREATE],
  ['DROP KEYSPACE', 'DROP KEYSPACE IF EXISTS other', keyspaceOf(5)],
])('drop witnesses: a quorum misses %s: CREATE is refused until it is back', (_, drop, create) =>
  withTables({ nodes: 5, schema: [keyspaceOf(3), CREATE] }, async (world, cluster) => {
    const { run, cutAtProposal } = stage(world, cluster)
    cutAtProposal()
    expect([await run(drop), await run(drop)]).toEqual(['writeTimeout', 'ok'])
    expect(await run(create)).toBe('unavailable')
    expect(await run('SELECT k FROM other.t')).toBe('invalid')
    cluster.heal()
    await cluster.advance(15_000)
    expect([await run(create), await run(CREATE)]).toEqual(['ok', 'ok'])
    expect(await world.run('SELECT k FROM other.t', [], { level: CqlLevel.ALL })).toEqual([])
  }),
)

test('drop witnesses: a quorum misses a purge by the SDK: CREATE is refused', () =>
  withTables({ nodes: 5, schema: [keyspaceOf(3), CREATE] }, async (world, cluster) => {
    const { run, cut } = stage(world, cluster)
    cut()
    await editKeyspace(cluster, { action: 'drop', name: 'other', purge: true })
    expect(await run(keyspaceOf(5))).toBe('unavailable')
  }))

test('drop witnesses: the sender knows a former keyspace: DROP counts the present replicas', () =>
  withTables({ nodes: 5, schema: [keyspaceOf(5), CREATE] }, async (world, cluster) => {
    const { run, cut, follower } = stage(world, cluster)
    const late = await world.connect(follower)
    const { membership } = partsOf(cluster, follower)
    const held = jest.spyOn(membership, 'onMap').mockReturnValue()
    for (const text of ['DROP KEYSPACE other', keyspaceOf(3), CREATE]) await run(text)
    cut()
    const dropping = late.query(DROP).then(() => 'ok', codeNameOf)
    await cluster.advance(50)
    const [map] = held.mock.lastCall!
    held.mockRestore()
    membership.onMap(map)
    expect(await cluster.run(dropping)).toBe('unavailable')
  }))

test('drop witnesses: a quorum is cut off: statements that replace no table succeed', () => {
  const schema = [keyspaceOf(1), 'DROP KEYSPACE other', keyspaceOf(5), CREATE]
  const existing = 'CREATE TABLE IF NOT EXISTS t (k int PRIMARY KEY)'
  return withTables({ nodes: 5, schema: [...schema, existing] }, async (world, cluster) => {
    const { run, cut } = stage(world, cluster)
    cut()
    for (const text of [
      existing,
      'ALTER TABLE t ADD v int',
      'DROP TABLE IF EXISTS absent',
      'DROP KEYSPACE IF EXISTS absent',
      'CREATE TABLE other.second (k int PRIMARY KEY)',
    ]) {
      expect([text, await run(text)]).toEqual([text, 'ok'])
    }
  })
})

deepTest('drop witnesses: a removed node still runs: it is no witness', () =>
  withTables({ nodes: 5, schema: [keyspaceOf(3), CREATE] }, async (world, cluster) => {
    const { run, cut, cutAtProposal, far } = stage(world, cluster)
    const removed = far[1]!
    cut([removed])
    await cluster.advance(20_000)
    cutAtProposal()
    await cluster.run(cluster.members.ask('change', { remove: [cluster.contactPoints[removed]!] }))
    // A removal may change the voters, and with them the leader.
    await cluster.advance(15_000)
    expect(await run(DROP)).toBe('unavailable')
  }),
)

test('drop witnesses: the leader is cut off for a moment: CREATE waits and succeeds', () =>
  withTables({ nodes: 5, schema: [keyspaceOf(3)] }, async (world, cluster) => {
    const { cut, leader } = stage(world, cluster)
    const client = await world.connect(leader)
    cut([leader])
    const creating = client.query(CREATE).then(() => 'ok', codeNameOf)
    await cluster.advance(3_500)
    cluster.heal()
    expect(await cluster.run(creating)).toBe('ok')
  }))

test('drop witnesses: a deposed leader has missed the drop: it does not say that the table exists', () =>
  withTables({ nodes: 5, schema: [keyspaceOf(3), CREATE] }, async (world, cluster) => {
    const { cut, leader: deposed } = stage(world, cluster)
    const client = await world.connect(deposed)
    cut([deposed])
    cluster.pause(deposed)
    await cluster.advance(15_000)
    const { run, cutAtProposal } = stage(world, cluster, [deposed])
    cutAtProposal()
    expect(await run(DROP)).toBe('writeTimeout')
    const creating = client.query(CREATE).then(() => 'ok', codeNameOf)
    await cluster.advance(10)
    cluster.resume(deposed)
    expect(await cluster.run(creating)).toMatch(/^(unavailable|writeTimeout)$/)
  }))
