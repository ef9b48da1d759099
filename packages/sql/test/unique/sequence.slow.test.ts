import { deepTest } from '../../../../test/tiers'
import { failure } from '../world'
import { withTwoViews, writeAt } from './support'

const SCHEMA = 'CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT)'
const INSERT = 'INSERT INTO t DEFAULT VALUES RETURNING id'

describe('sql: AUTOINCREMENT', () => {
  deepTest(
    'sql: many writers that delete their rows: no number is used twice, also by a new view',
    () =>
      withTwoViews(async (world, other) => {
        const ids: unknown[] = []
        const work = async (engine = world.sql) => {
          const [id] = (await writeAt(engine, INSERT)).results[0]!.rows[0]!
          ids.push(id)
          await writeAt(engine, `DELETE FROM t WHERE id = ${id}`)
        }
        await Promise.all(Array.from({ length: 12 }, (_, i) => work(i % 2 ? other : world.sql)))
        await world.sleep(61_000)
        await work(world.open())
        await world.sql.applySchema({ sql: SCHEMA.replace('name TEXT', '$&, more TEXT') })
        await work()
        expect([new Set(ids).size, ...ids.slice(-2)]).toEqual([14, 13, 14])
      }, SCHEMA),
  )

  test('sql: many inserts wait in one view: each runs twice, and numbers follow their order', () =>
    withTwoViews(async (world) => {
      const all = await Promise.all(Array.from({ length: 50 }, () => world.write(INSERT)))
      expect(all.map(({ results }) => results[0]!.rows[0]![0])).toEqual(all.map((_, i) => i + 1))
      expect(Math.max(...all.map(({ runs }) => runs))).toBe(2)
    }, SCHEMA))

  test("sql: given numbers, and another client's row that SQL deletes: they count as used", () =>
    withTwoViews(async (world) => {
      const next = async () => (await writeAt(world.open(), INSERT)).results[0]!.rows[0]![0]
      world.store.set('sql/t/40', { id: 40 })
      await world.write('DELETE FROM t')
      expect(await next()).toBe(41)
      await world.write(`INSERT INTO t (id) VALUES (${2n ** 60n})`, 'DELETE FROM t')
      expect(await next()).toBe(2n ** 60n + 1n)
      const { stamp } = world.store.find('sql/t/@sequence')
      await world.write('INSERT INTO t (id) VALUES (7)')
      expect(world.store.find('sql/t/@sequence').stamp).toBe(stamp)
    }, SCHEMA))

  test('sql: sqlite_sequence: no statement reads or changes it, since it names all tables', () =>
    withTwoViews(async (world) => {
      for (const sql of [
        'SELECT * FROM sqlite_sequence',
        'DELETE FROM sqlite_sequence',
        'INSERT INTO t SELECT * FROM sqlite_sequence',
        "INSERT INTO t (name) SELECT 1 FROM (SELECT 't' AS name) NATURAL JOIN sqlite_sequence",
      ]) {
        expect([sql, await failure(world.write(sql))]).toEqual([
          sql,
          expect.stringMatching('INVALID'),
        ])
      }
    }, SCHEMA))
})
