/** What a query by an index, a view or a vector costs, in reads of rows and in virtual time. */
import { CqlLevel } from '@cassiopeia/cql'
import { ReadShare } from '../../src/rows/read-budget'
import { RowStore } from '../../src/rows/row-store'
import { type TableWorld, withTables } from './cluster'
import { INDEXES, IndexedRows, TABLE, VIEW } from './indexed-rows'

const QUORUM = { level: CqlLevel.QUORUM }
const MIB = 2 ** 20
const numbers = (length: number, from = 0) => Array.from({ length }, (_, at) => from + at)
const nearest = (limit: number) => `t ORDER BY e ANN OF [0, 1] LIMIT ${limit}`

afterEach(() => jest.restoreAllMocks())

async function timed({ cluster, session }: TableWorld, from: string, asked = session) {
  const { simulation } = cluster
  const beginMs = simulation.nowMs
  const { length } = await asked.run(`SELECT k FROM ${from}`, [], QUORUM)
  return { length, ms: simulation.nowMs - beginMs }
}

test.each([864_000, 1_800])(
  'indexes: swept rows, grace %d s: queries do not read them',
  (grace) => {
    const viewOf = (name: string, key: string) => `CREATE MATERIALIZED VIEW ${name} AS SELECT *
    FROM t WHERE k IS NOT NULL AND c IS NOT NULL AND a IS NOT NULL PRIMARY KEY (${key})`
    const schema = [
      `CREATE TABLE t (k int, c int, a int, s set<int>, PRIMARY KEY (k, c))
      WITH gc_grace_seconds = ${grace}`,
      ...['c', 'a', 's'].map((column) => `CREATE INDEX ON t (${column}) USING 'sai'`),
      viewOf('by_value', 'c, a, k'),
      viewOf('by_key', 'c, k'),
    ]
    const node = { repairIntervalMs: 10_000, repairLagMs: 2_000 }
    return withTables({ nodes: 1, node, schema }, async (world, cluster) => {
      const writes = [
        'INSERT INTO t (k, c) VALUES (?, 1) USING TTL 5',
        'INSERT INTO t (k, c, a) VALUES (?, 1, 1) USING TTL 5',
        'UPDATE t USING TTL 5 SET s = s + {1} WHERE k = ? AND c = 1',
      ]
      await cluster.run(Promise.all(numbers(90).map((k) => world.session.run(writes[k % 3]!, [k]))))
      await world.run('INSERT INTO t (k, c, a, s) VALUES (-1, 1, 1, {1})')
      const queries = ['a < 5', 's CONTAINS 1', 'c = 1'].map((where) => `t WHERE ${where}`)
      const reads = jest.spyOn(RowStore.prototype, 'readPartition')
      await cluster.advance(60_000)
      for (const from of ['by_value WHERE c = 1', 'by_key WHERE c = 1', ...queries]) {
        expect(await world.run(`SELECT k FROM ${from}`)).toEqual([{ k: -1 }])
      }
      expect(reads).toHaveBeenCalledTimes(5)
    })
  },
)

test('indexes: many small rows in another datacenter: few round trips', () => {
  const options = {
    datacenters: { east: 3, west: 3 },
    node: { home: 'east' },
    latencyMs: 40,
    schema: [TABLE, ...INDEXES],
  }
  return withTables(options, async (world, cluster) => {
    await world.run('UPDATE t SET a = 1, e = [1, 1] WHERE k IN ?', [numbers(400)])
    await cluster.advance(3_000)
    const session = world.newSession([3])
    await cluster.run(session.run('SELECT k FROM t LIMIT 1'))
    for (const from of ['t WHERE a = 1', 'm WHERE a = 1', nearest(400)]) {
      const { length, ms } = await cluster.run(timed(world, from, session))
      expect([from, length, ms < 15 * 80]).toEqual([from, 400, true])
    }
  })
})

test('indexes: most rows match: the query changes to a scan, and returns each row once', () => {
  const options = { nodes: 1, schema: [TABLE, INDEXES[0]!], tuning: { 'indexes.budget': 4 } }
  return withTables(options, async (world) => {
    await world.run('UPDATE t SET a = 1 WHERE k IN ?', [numbers(600)])
    await world.run('UPDATE t SET a = 2 WHERE k IN ?', [numbers(200)])
    const expected = (await world.run('SELECT k, a FROM t')).filter(({ a }) => a === 1)
    const reads = jest.spyOn(RowStore.prototype, 'readOnlyRow')
    expect(await world.run('SELECT k, a FROM t WHERE a = 1')).toEqual(expected)
    expect(reads.mock.calls.length).toBeLessThan(100)
  })
})

test('indexes: a query wants one row of each partition: it does not change to a scan', () => {
  const schema = [
    'CREATE TABLE t (k int, c int, s int static, a int, PRIMARY KEY (k, c))',
    ...['c', 's'].map((column) => `CREATE INDEX ON t (${column}) USING 'sai'`),
  ]
  return withTables({ nodes: 1, schema, tuning: { 'indexes.budget': 4 } }, async (world) => {
    await world.run('UPDATE t SET s = 1, a = 1 WHERE k IN ? AND c IN (0, 1)', [numbers(100)])
    const scans = jest.spyOn(RowStore.prototype, 'readTokens')
    expect(await world.run('SELECT k FROM t WHERE c = 1')).toHaveLength(100)
    expect(await world.run('SELECT DISTINCT k FROM t WHERE s = 1')).toHaveLength(100)
    expect(scans.mock.calls.filter(([read]) => read.lowest < read.highest)).toHaveLength(0)
  })
})

test('indexes: a row is too large: it fails only queries that need it, and they name it', () => {
  const schema = [
    'CREATE TABLE t (k int, c text, a int, m map<int, blob>, PRIMARY KEY (k, c))',
    INDEXES[0]!,
  ]
  return withTables({ nodes: 1, schema, tuning: { 'indexes.budget': 4 } }, async (world) => {
    await world.run("UPDATE t SET a = 1 WHERE k IN ? AND c = 'a'", [numbers(100)])
    const { k } = (await world.run('SELECT k FROM t'))[80]!
    const large = `k = ${k} AND c = 'b'`
    for (const at of numbers(6)) {
      await world.run(`UPDATE t SET m[?] = ? WHERE ${large}`, [at, Buffer.alloc(3 * MIB)])
    }
    expect(await world.run('SELECT k FROM t WHERE a = 1')).toHaveLength(100)
    await world.run(`UPDATE t SET a = 1 WHERE ${large}`)
    const { message } = await world.failure('SELECT k FROM t WHERE a = 1')
    expect(message).toContain(`It is the row with ${large}.`)
  })
})

test('indexes: large rows follow small ones: all come once, and memory stays bounded', () => {
  const table = TABLE.replace('b int', 'b blob')
  return withTables({ nodes: 1, schema: [table, INDEXES[0]!, VIEW] }, async (world, cluster) => {
    await world.run('UPDATE t SET a = 1 WHERE k IN ?', [numbers(240)])
    const orders = { t: (await world.run('SELECT k FROM t')).map(({ k }) => k), m: numbers(240) }
    const charges = jest.spyOn(ReadShare.prototype, 'charge')
    for (const [from, keys] of Object.entries(orders)) {
      await world.run('UPDATE t SET b = null WHERE k IN ?', [keys])
      for (const k of keys.slice(112)) {
        await world.run('UPDATE t SET b = ? WHERE k = ?', [Buffer.alloc(MIB / 4), k])
      }
      await cluster.advance(1_000)
      const rows = await world.run(`SELECT k FROM ${from} WHERE a = 1`)
      expect(rows.map(({ k }) => k)).toEqual(keys)
    }
    const peaks = [...new Set(charges.mock.contexts)].map(({ peakBytes }) => peakBytes)
    expect(Math.max(...peaks)).toBeLessThan(20 * MIB)
  })
})

test.each(['t WHERE a = 1', 't WHERE b >= 16', 'm WHERE a = 1'])(
  'indexes: a replica is silent: %s asks another one',
  (from) =>
    withTables({ schema: [TABLE, ...INDEXES] }, async (world, cluster) => {
      await cluster.run(new IndexedRows(world).fill())
      const session = world.newSession([0])
      // The first choice is one of these two.
      for (const silent of [1, 2]) {
        await cluster.advance(15_000)
        await cluster.run(timed(world, from, session))
        cluster.pause(silent)
        const { length, ms } = await cluster.run(timed(world, from, session))
        cluster.resume(silent)
        expect(length).toBe(8)
        expect(ms).toBeLessThan(500)
      }
    }),
)
