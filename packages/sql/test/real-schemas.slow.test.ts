import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { quoted } from '../src/database'
import { accessTo, failure, inWorld, Replay } from './world'

const FOLDER = join(__dirname, 'schemas')
const FILES = readdirSync(FOLDER).filter((name) => name.endsWith('.sql'))
const read = (name: string) => readFileSync(join(FOLDER, name), 'utf8')

describe('sql: schemas of other tools', () => {
  test.each(FILES)('sql: %s: applies as it is, takes rows, and can change', (file) => {
    const sql = read(file)
    return inWorld(
      async (world) => {
        const { tables } = await world.sql.schema()
        expect(tables).toHaveLength(sql.match(/CREATE TABLE (?!sqlite_)/g)!.length)
        for (const { name, columns } of tables) {
          const given = columns.filter((column) => !column.isGenerated)
          const names = given.map((column) => quoted(column.name))
          await world.write(`INSERT INTO ${quoted(name)} (${names}) VALUES (${given.map(() => 1)})`)
        }
        const saved = `\ufeff${sql.replaceAll('\n', '\r\n')}`
        expect((await world.sql.planSchema({ sql: saved })).steps).toEqual([])
        const wider = sql.replaceAll(/(CREATE TABLE (?!sqlite_)[^(]*\()/g, '$1extra DEFAULT 7, ')
        const { steps } = await world.sql.applySchema({ sql: wider })
        expect(steps).toHaveLength(tables.length)
        for (const view of [world.sql, world.open()]) {
          for (const { name } of tables) {
            expect(await world.rows(`SELECT extra FROM ${quoted(name)}`, [], view)).toEqual([[7]])
          }
          for (const [, name] of sql.matchAll(/CREATE VIEW (\[.*?\]|\S+)/g)) {
            expect(await failure(world.rows(`SELECT * FROM ${name}`, [], view))).toBe('no error')
          }
        }
      },
      { schema: sql },
    )
  })

  test('sql: foreign keys: get a notice, and are not enforced', () =>
    inWorld(async (world) => {
      const { notices } = await world.sql.applySchema({ sql: read('library.sql'), drop: true })
      expect(notices).toEqual([
        'the foreign keys of Loan Items are not enforced, and their actions do not run',
      ])
      await world.write("INSERT INTO [Loan Items] (Card, Item) VALUES ('lost', 1)")
      expect(await world.rows('SELECT Card FROM [Loan Items]')).toEqual([['lost']])
    }))

  test('sql: CREATE VIEW: is queried, followed and replaced with the permissions of its tables', () =>
    inWorld(
      async (world) => {
        const query = { sql: 'SELECT * FROM [Fees by Reader]' }
        const [replay, limited] = [new Replay(), new Replay()]
        const loans = accessTo(['sql/Loan%20Items/', 'sql/.schema'])
        await world.sql.subscribe(query, replay.listener)
        await world.sql.subscribe({ sql: 'SELECT Card FROM [Open Loans]' }, limited.listener, loans)
        await world.write(
          "INSERT INTO Readers (Card) VALUES ('a'), ('b')",
          "INSERT INTO [Loan Items] VALUES ('a', 1, '2.50', 'May'), ('a', 2, 4, NULL)",
        )
        await world.sleep(200)
        expect([replay.rows, limited.rows]).toEqual([[['a', 2.5]], [['a']]])
        expect(await failure(world.sql.query(query, loans))).toMatch(/FORBIDDEN.*sql\/Readers/)
        expect(await failure(world.write('DELETE FROM [Open Loans]'))).toMatch(
          'because it is a view',
        )

        const sql = read('library.sql').replace(
          'Due IS NOT NULL',
          'Card IN (SELECT Card FROM Readers)',
        )
        const { steps, needsDrop } = await world.sql.applySchema({ sql })
        expect([needsDrop, steps.map(({ action, kind }) => `${action} ${kind}`)]).toEqual([
          false,
          ['drop view', 'add view'],
        ])
        await world.sleep(200)
        expect([replay.rows, limited.rows]).toEqual([[['a', 6.5]], [['a']]])
        expect(limited.faults).toEqual([expect.stringMatching('FORBIDDEN')])
      },
      { schema: read('library.sql') },
    ))

  test("sql: a view of SQLite's own state: is refused as the same query would be", () =>
    inWorld(
      async (world) => {
        expect(await failure(world.rows('SELECT * FROM a'))).toMatch("only the cluster's tables")
        expect(await failure(world.rows('SELECT * FROM b'))).toMatch('not available')
      },
      {
        schema: `CREATE VIEW a AS SELECT sql FROM sqlite_schema;
          CREATE VIEW b AS SELECT total_changes()`,
      },
    ))
})
