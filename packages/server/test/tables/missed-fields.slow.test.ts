/** Changes of the schema that a node has missed, and that `missed-schema` does not cover. */
import { CqlLevel } from '@cassiopeia/cql'
import { codeNameOf, withTables } from './cluster'

const QUORUM = { level: CqlLevel.QUORUM }
const KEYS = Array.from({ length: 12 }, (_, k) => k)

test('tables, schema: a paused node misses a field of a frozen type: values still differ', () => {
  const schema = [
    'CREATE TYPE p (a int)',
    'CREATE TABLE t (k int PRIMARY KEY, u frozen<p>, s set<frozen<p>>, v int)',
  ]
  return withTables({ schema }, async (world, cluster) => {
    const [admin, late] = [world.newSession([0]), await world.connect(2)]
    const run = (text: string) => cluster.run(admin.run(text, [], QUORUM))
    cluster.pause(2)
    await run('ALTER TYPE p ADD b int')
    for (const k of KEYS) await run(`UPDATE t SET u = {a: 1, b: 2} WHERE k = ${k}`)
    for (const b of [1, 2]) await run(`UPDATE t SET s = s + {{a: 1, b: ${b}}} WHERE k = 0`)
    const answers = Promise.all([
      late.query('SELECT s FROM t WHERE k = 0', [], QUORUM),
      ...KEYS.map((k) => late.query(`UPDATE t SET v = 1 WHERE k = ${k} IF u = {a: 1}`, [], QUORUM)),
    ])
    await cluster.advance(10)
    cluster.resume(2)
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
