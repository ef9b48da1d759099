import { CqlLevel } from '@cassiopeia/cql'
import { KeyedRandom } from '@cassiopeia/env'
import { chooseSeed } from '../../../../test/seed'
import { type TableWorld, withTables } from './cluster'

const ALL = { level: CqlLevel.ALL }
const ROWS = 1_500
const numbers = (length: number, from = 0) => Array.from({ length }, (_, at) => from + at)
const sai = (target: string, options = '') =>
  `CREATE INDEX ON t (${target}) USING 'sai' ${options && `WITH OPTIONS = {${options}}`}`

/** Returns the rows of a query, which must read far fewer cells than the table has. */
async function cheaply(world: TableWorld, select: string): Promise<unknown[]> {
  expect(await world.cellsReadBy(select)).toBeLessThan(ROWS / 3)
  return world.run(select)
}

describe('tables: indexes', () => {
  const narrow = 'CREATE TABLE t (k int PRIMARY KEY, a int, b int)'

  test('an index of a filled table: queries are right during its build, and cheap after a restart', () =>
    withTables({ nodes: 1, schema: [narrow] }, async (world, cluster) => {
      await world.run('UPDATE t SET a = 0 WHERE k IN ?', [numbers(ROWS)])
      await world.run('UPDATE t SET a = 1 WHERE k = 7')
      await world.run(sai('a'))
      expect(await world.run('SELECT k FROM t WHERE a = 1')).toEqual([{ k: 7 }])
      await cluster.advance(2_000)
      await cluster.run(cluster.restart(0))
      await world.run('UPDATE t SET a = -1 WHERE k = 8')
      expect(await cheaply(world, 'SELECT k FROM t WHERE a > 0')).toEqual([{ k: 7 }])
      expect(await cheaply(world, 'SELECT k FROM t WHERE a < 0')).toEqual([{ k: 8 }])
      expect(await cheaply(world, 'SELECT a FROM t WHERE a = 0 LIMIT 1')).toEqual([{ a: 0 }])
    }))

  test('a large partition: a query with its key uses the index', () => {
    const schema = ['CREATE TABLE t (k int, c int, a int, PRIMARY KEY (k, c))', sai('a')]
    return withTables({ nodes: 1, schema }, async (world) => {
      await world.run('UPDATE t SET a = 0 WHERE k = 1 AND c IN ?', [numbers(ROWS)])
      await world.run('UPDATE t SET a = 1 WHERE k IN (0, 1, 2) AND c IN (3, 900, 1400)')
      const select = 'SELECT c FROM t WHERE k = 1 AND c < 1400 AND a = 1'
      expect(await cheaply(world, select)).toEqual([{ c: 3 }, { c: 900 }])
    })
  })

  test.each(['ASC', 'DESC'])(
    'a slice of a large partition, %s: only its postings are read',
    (order) => {
      const table = `CREATE TABLE t (k int, c int, a int, PRIMARY KEY (k, c))
      WITH CLUSTERING ORDER BY (c ${order})`
      const options = { nodes: 1, schema: [table, sai('a')], tuning: { 'indexes.budget': 4 } }
      return withTables(options, async (world) => {
        await world.run('UPDATE t SET a = 1 WHERE k = 1 AND c IN ?', [numbers(ROWS / 2)])
        const rows = numbers(20, 400).map((c) => ({ c }))
        for (const slice of ['c >= 400 AND c <= 419', 'c > 399 AND c < 420']) {
          const found = await cheaply(world, `SELECT c FROM t WHERE k = 1 AND ${slice} AND a = 1`)
          expect(found).toEqual(order === 'ASC' ? rows : rows.toReversed())
        }
      })
    },
  )

  test('a wide range in one partition: the postings of other partitions count for its budget', () => {
    const schema = ['CREATE TABLE t (k int, c int, a int, PRIMARY KEY (k, c))', sai('a')]
    return withTables({ nodes: 1, schema, tuning: { 'indexes.budget': 4 } }, async (world) => {
      await world.run('UPDATE t SET a = 1 WHERE k IN ? AND c IN ?', [numbers(150), numbers(10)])
      expect(await cheaply(world, 'SELECT c FROM t WHERE k = 1 AND a > 0')).toHaveLength(10)
    })
  })

  test.each(['a = 1', 'k = 1 AND a = 1'])(
    '%s beside batches: a page shows one of them',
    (where) => {
      const schema = ['CREATE TABLE t (k int, c int, a int, n int, PRIMARY KEY (k, c))', sai('a')]
      return withTables(
        { schema, tuning: { 'indexes.budget': 2 } },
        async ({ session }, cluster) => {
          const update = 'UPDATE t SET a = 1, n = ? WHERE k = 1 AND c IN ?'
          const write = async () => {
            for (const n of numbers(40)) await session.run(update, [n, numbers(20)])
          }
          const read = async () => {
            for (const _ of numbers(20)) {
              const rows = await session.run(`SELECT n FROM t WHERE ${where}`)
              expect(rows).toEqual(Array(20).fill(rows[0]))
            }
          }
          await cluster.run(write())
          await cluster.run(Promise.all([write(), read()]))
        },
      )
    },
  )

  test.each(['UPDATE t SET a = 2', 'UPDATE t SET a = 2, b = 2', 'DELETE FROM t'])(
    '%s: the former postings go within seconds, and come back with their value',
    (change) =>
      withTables({ nodes: 1, schema: [narrow, sai('a')] }, async (world, cluster) => {
        await world.run('UPDATE t SET a = 1 WHERE k IN ?', [numbers(ROWS)])
        await world.run(`${change} WHERE k IN ?`, [numbers(ROWS)])
        await cluster.advance(10_000)
        await world.run('UPDATE t SET a = 1 WHERE k = 7')
        expect(await cheaply(world, 'SELECT k FROM t WHERE a = 1')).toEqual([{ k: 7 }])
      }),
  )

  test('the options for text: they change = and CONTAINS, but not IN', () => {
    const schema = [
      'CREATE TABLE t (k int PRIMARY KEY, a text, b text, c set<text>)',
      sai('a', "'case_sensitive': 'false'"),
      sai('b', "'normalize': 'true'"),
      sai('c', "'ascii': 'true', 'case_sensitive': 'false'"),
    ]
    return withTables({ nodes: 1, schema }, async (world) => {
      await world.run("INSERT INTO t (k, a, b, c) VALUES (1, 'ÄB', 'e\u0301', {'Straße Ø'})")
      const count = async (where: string) =>
        (await world.run(`SELECT k FROM t WHERE ${where}`)).length
      for (const where of ["a = 'äb'", "b = '\u00e9'", "c CONTAINS 'STRASSE o'"]) {
        expect([await count(where), await count(`k = 1 AND ${where}`)]).toEqual([1, 1])
      }
      for (const where of ["a = 'ab'", "b = 'e'", "a IN ('äb', 'x') ALLOW FILTERING"]) {
        expect(await count(where)).toBe(0)
      }
    })
  })

  test.each([{}, { 'indexes.budget': 1, 'indexes.term-bytes': 2, 'indexes.terms': 1 }])(
    'random statements with the thresholds %j: the rows of a table without indexes',
    (tuning) => {
      const random = new KeyedRandom(chooseSeed(), 'indexes')
      const pick = <T>(items: readonly T[]) => items[random.below(items.length)]!
      const long = 'x'.repeat(300)
      const fill = (text: string) =>
        text
          .replaceAll('#', () => `${pick([-1, 0, 256, 257])}`)
          .replaceAll('$', () => `'${pick(['', 'a', 'ab', 'b', 'c', `${long}a`, `${long}b`])}'`)
      const columns =
        'p int, q int, c text, s int STATIC, a int, b text, l list<int>, m map<int, text>, ' +
        'PRIMARY KEY ((p, q), c)) WITH CLUSTERING ORDER BY (c DESC'
      const targets = ['q', 'c', 's', 'a', 'b', 'l', 'KEYS(m)', 'VALUES(m)', 'ENTRIES(m)']
      const tables = ['t', 'u'].map((name) => `CREATE TABLE ${name} (${columns})`)
      const row = 'WHERE p = # AND q = # AND c = $'
      const writes = [
        ...Array(4).fill('INSERT INTO @ (p, q, c, a, b, l) VALUES (#, #, $, #, $, [#, #])'),
        ...['a = #', 'b = null', 'm = {#: $, #: $}', 'm[#] = $'].map(
          (set) => `UPDATE @ SET ${set} ${row}`,
        ),
        'UPDATE @ SET s = # WHERE p = # AND q = #',
        `DELETE FROM @ ${row}`,
      ]
      const relations = [
        ['q = #', 'q > #', 'p = # AND q = #', 'token(p, q) > token(#, #)'],
        ['c = $', 'c > $', 's = #', 's <= #'],
        ['a = #', 'a < #', 'a > # AND a <= #', 'b = $'],
        ['l CONTAINS #', 'm CONTAINS KEY #', 'm CONTAINS $', 'm[#] = $'],
      ]
      const limits = ['', '', 'LIMIT 3', 'PER PARTITION LIMIT 2', 'GROUP BY p, q']
      const schema = [...tables, ...targets.map((target) => sai(target))]
      return withTables({ nodes: 4, schema, tuning }, async (world, cluster) => {
        let found = 0
        for (let step = 0; step < 160; step += 1) {
          const write = fill(pick(writes))
          for (const name of 'tu') await world.run(write.replace('@', name), [], ALL)
          if (step % 100 === 99) await cluster.advance(6_000)
          const where = relations
            .filter(() => random.chance(0.4))
            .map(pick)
            .join(' AND ')
          if (where === '' || step % 2 === 0) continue
          const select = fill(`SELECT * FROM @ WHERE ${where} ${pick(limits)} ALLOW FILTERING`)
          const options = {
            pageSize: pick([1, 3, 100]),
            level: pick([CqlLevel.ONE, CqlLevel.QUORUM]),
          }
          const rows = await world.run(select.replace('@', 't'), [], options)
          expect({ select, rows }).toEqual({
            select,
            rows: await world.run(select.replace('@', 'u')),
          })
          found += rows.length
        }
        expect(found).toBeGreaterThan(20)
      })
    },
  )
})
