/** Changes of the schema that a node has missed, and that `missed-schema` does not cover. */

import { CqlLevel } from '@cassiopeia/cql'
import { insideOf } from '../../../../test/inside'
import { deepTest } from '../../../../test/tiers'
import { codeNameOf, followerOf, withTables } from './cluster'

const QUORUM = { level: CqlLevel.QUORUM }
const CREATE_OTHER =
  "CREATE KEYSPACE other WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}"
const KEYS = Array.from({ length: 12 }, (_, k) => k)

test('tables, schema: a paused node misses a field of a frozen type: values still differ', () => {
  const schema = [
    'CREATE TYPE p (a int)',
    'CREATE TABLE t (k int PRIMARY KEY, u frozen<p>, s set<frozen<p>>, v int)',
  ]
  return withTables({ schema }, async (world, cluster) => {
    const node = followerOf(cluster)
    const [admin, late] = [world.newSession([0]), await world.connect(node)]
    const run = (text: string) => cluster.run(admin.run(text, [], QUORUM))
    cluster.pause(node)
    await run('ALTER TYPE p ADD b int')
    for (const k of KEYS) await run(`UPDATE t SET u = {a: 1, b: 2} WHERE k = ${k}`)
    for (const b of [1, 2]) await run(`UPDATE t SET s = s + {{a: 1, b: ${b}}} WHERE k = 0`)
    const answers = Promise.all([
      late.query('SELECT s FROM t WHERE k = 0', [], QUORUM),
      ...KEYS.map((k) => late.query(`UPDATE t SET v = 1 WHERE k = ${k} IF u = {a: 1}`, [], QUORUM)),
    ])
    await cluster.advance(10)
    cluster.resume(node)
    const [read] = (await cluster.run(answers)) as unknown as { rows: Buffer[][] }[]
    const elements = read!.rows[0]![0]!.readInt32BE(0)
    const applied = await run('SELECT k FROM t WHERE v = 1 ALLOW FILTERING')
    expect({ elements, applied }).toEqual({ elements: 2, applied: [] })
  })
})

test('tables, schema: the only replica is down: DROP IF EXISTS of no table succeeds', () => {
  const replication = "{'class': 'SimpleStrategy', 'replication_factor': 1}"
  return withTables({ replication }, async (world, cluster) => {
    cluster.kill(2)
    await cluster.advance(10_000)
    const dropping = world.newSession([0]).run('DROP TABLE IF EXISTS missing')
    expect(await cluster.run(dropping.then(() => 'ok', codeNameOf))).toBe('ok')
  })
})

test('tables, schema: a paused node misses a field: filters and subtraction still see it', () => {
  const schema = [
    'CREATE TYPE p (a int)',
    'CREATE TABLE t (k int, c int, u frozen<p>, l list<frozen<p>>, m map<frozen<p>, int>, PRIMARY KEY (k, c))',
  ]
  return withTables({ schema }, async (world, cluster) => {
    const node = followerOf(cluster)
    const [admin, late] = [world.newSession([0]), await world.connect(node)]
    const run = (text: string) => cluster.run(admin.run(text, [], QUORUM))
    cluster.pause(node)
    await run('ALTER TYPE p ADD b int')
    for (const c of [1, 2])
      await run(
        `INSERT INTO t (k, c, u, l, m) VALUES (0, ${c}, {a: 1, b: ${c}}, [{a: 1, b: 2}], {{a: 1, b: 2}: 1})`,
      )
    const all = Promise.all(
      [
        'SELECT c FROM t WHERE k = 0 AND u = {a: 1} ALLOW FILTERING',
        'SELECT c FROM t WHERE u = {a: 1} ALLOW FILTERING',
        'SELECT c FROM t WHERE l CONTAINS {a: 1} ALLOW FILTERING',
        'SELECT c FROM t WHERE m CONTAINS KEY {a: 1} ALLOW FILTERING',
        'UPDATE t SET l = l - [{a: 1}] WHERE k = 0 AND c = 1',
      ].map((text) =>
        late.query(text, [], QUORUM).then(
          (result) => (result as { rows?: readonly unknown[] }).rows?.length ?? 'ok',
          (e) => e.message,
        ),
      ),
    )
    await cluster.advance(10)
    cluster.resume(node)
    const answers = await cluster.run(all)
    const [row] = await run('SELECT l FROM t WHERE k = 0 AND c = 1')
    expect({ answers, l: row!.l }).toEqual({ answers: [0, 0, 0, 0, 0], l: [expect.anything()] })
  })
})

deepTest.each([
  ['a table', ['CREATE TABLE t (k int PRIMARY KEY)'], 'DROP TABLE t'],
  ['a keyspace', [CREATE_OTHER, 'CREATE TABLE other.t (k int PRIMARY KEY)'], 'DROP TABLE other.t'],
  ['a keyspace', [CREATE_OTHER, 'CREATE TABLE other.t (k int PRIMARY KEY)'], 'DROP KEYSPACE other'],
])(
  'tables, schema: a node misses %s, and a quorum is cut off: its DROP fails (%#)',
  (_, made, drop) =>
    withTables({ nodes: 5 }, async (world, cluster) => {
      const [admin, late] = [world.newSession([0]), world.newSession([followerOf(cluster)])]
      await cluster.run(late.run('SELECT * FROM system.local'))
      const { membership } = insideOf(cluster.node(followerOf(cluster))).tables.load().parts
      const held = jest.spyOn(membership, 'onMap').mockReturnValue()
      for (const text of made) await cluster.run(admin.run(text))
      cluster.partition([
        [0, 1, 2],
        [3, 4],
      ])
      const dropping = late.run(drop).then(() => 'ok', codeNameOf)
      await cluster.advance(50)
      const [map] = held.mock.lastCall!
      held.mockRestore()
      membership.onMap(map)
      // The outcome is unknown if the leader is one of the two.
      expect(await cluster.run(dropping)).toMatch(/^(unavailable|writeTimeout)$/)
    }),
)
