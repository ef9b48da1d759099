import { deepTest } from '../../../test/tiers'
import { failure, inWorld, Replay, SHOP } from './world'

const table = (columns: string) => `CREATE TABLE t (${columns}) STRICT`
const withColumn = (column: string) => SHOP.replace('name TEXT', `${column}, name TEXT`)

describe('sql: schemas', () => {
  deepTest('sql: a schema that the cluster cannot uphold: refused with its line and advice', () =>
    inWorld(async (world) => {
      for (const [sql, expected] of [
        [table('id INTEGER'), 'no primary key'],
        [table('id INT PRIMARY KEY ON CONFLICT REPLACE'), 'in the INSERT'],
        [table("id INT PRIMARY KEY, a INT DEFAULT 'x'"), 'not a value of the type INT'],
        [table('id INT PRIMARY KEY, "" INT'), 'cannot be named'],
        [table('id VARCHAR(5) PRIMARY KEY'), 'unknown datatype'],
        ['CREATE TABLE ".a" (id INT PRIMARY KEY) STRICT', 'name of a table'],
        ['CREATE TABLE temp.t (id INT PRIMARY KEY) STRICT', 'line 1'],
        ['CREATE TABLE t AS SELECT 1', 'List the columns'],
        ['CREATE TRIGGER x AFTER INSERT ON t BEGIN SELECT 1; END', 'same write'],
        ['CREATE VIRTUAL TABLE v USING fts5(a)', 'only CREATE TABLE'],
        ['ALTER TABLE users ADD a INT', 'as they should be'],
        [SHOP.replace('state TEXT', 'state INT'), 'apps.state cannot be changed.*another name'],
        [SHOP.replace('DEFAULT 0', 'NOT NULL'), 'users.score cannot become NOT NULL.*CHECK'],
        [SHOP.replace('REAL) STRICT', 'REAL)'), 'options of apps'],
        [
          SHOP.replace('TEXT PRIMARY KEY', 'TEXT').replace('user_id INTEGER', '$& PRIMARY KEY'),
          'primary key of apps',
        ],
        [SHOP.replace('TABLE users', 'TABLE Users'), 'Write it as users'],
        [withColumn('a INT NOT NULL'), 'constant DEFAULT'],
        [withColumn('a TEXT DEFAULT CURRENT_TIMESTAMP'), 'constant DEFAULT'],
        [withColumn('a INT DEFAULT (random())'), 'constant DEFAULT'],
        [SHOP.replace(', size REAL', ''), 'drop the column apps.size.*--drop'],
        ['', 'drop the table users, the table apps'],
      ] as const) {
        const answer = await failure(world.sql.applySchema({ sql }))
        expect([sql, answer]).toEqual([sql, expect.stringMatching(`^CASSIO_INVALID.*${expected}`)])
      }
      expect(world.stored('sql/.schema')).toBe(SHOP)
    }),
  )

  test('sql: new tables, columns and indexes: all views have them, without a write or a scan', () =>
    inWorld(async (world) => {
      const other = world.open()
      await world.write("INSERT INTO users (name) VALUES ('a')")
      // Writers that have the new schema first.
      world.store.set('sql/users/2', { id: 2, name: 'b', plan: 'paid' })
      world.store.set('sql/t/5', { id: 5, at: 'then' })
      const [named, starred] = [new Replay(), new Replay()]
      await world.sleep(100)
      await other.subscribe({ sql: 'SELECT name FROM users' }, named.listener)
      await other.subscribe({ sql: 'SELECT * FROM users' }, starred.listener)
      world.store.calls = { read: 0, commit: 0, scan: 0 }
      const added = table('id INTEGER PRIMARY KEY, at TEXT NOT NULL DEFAULT CURRENT_TIMESTAMP')
      const sql = `\ufeff${withColumn("plan TEXT NOT NULL DEFAULT 'free'")}\r\n${added};
        CREATE INDEX by_plan ON users (plan)`.replace('apps (user_id)', 'apps (user_id, state)')
      const { steps, seen } = await world.sql.applySchema({ sql })
      expect(steps.map(({ action, kind, name }) => `${action} ${kind} ${name}`)).toEqual([
        'add column plan',
        'add index by_plan',
        'drop index apps_by_user',
        'add index apps_by_user',
        'add table t',
      ])
      expect((await other.query({ sql: 'SELECT * FROM users, t', after: seen })).rows).toEqual([
        [1, 'free', 'a', 0, 5, 'then'],
        [2, 'paid', 'b', 0, 5, 'then'],
      ])
      expect(world.store.calls).toEqual({ read: 3, commit: 1, scan: 0 })
      await world.write("INSERT INTO users (name) VALUES ('c')", 'INSERT INTO t DEFAULT VALUES')
      await world.sleep(200)
      expect([named.rows.join(), named.faults]).toEqual(['a,b,c', []])
      expect([starred.rows.join(' '), starred.faults]).toEqual([
        '1,free,a,0 2,paid,b,0 3,free,c,0',
        [],
      ])
      expect((await world.sql.planSchema({ sql: sql.toLowerCase() })).steps).toEqual([])
    }))

  test('sql: drop: the rows of a table are deleted, and subscriptions of others continue', () =>
    inWorld(async (world) => {
      await world.write(
        "INSERT INTO users (name) VALUES ('a')",
        "INSERT INTO apps (id) VALUES ('a')",
      )
      const [users, apps] = [new Replay(), new Replay()]
      await world.sql.subscribe({ sql: 'SELECT name FROM users' }, users.listener)
      await world.sql.subscribe({ sql: 'SELECT id FROM apps' }, apps.listener)
      const sql = SHOP.split(';')[0]!.replace(', score INTEGER DEFAULT 0', '')
      await world.sql.applySchema({ sql, drop: true })
      await world.write("INSERT INTO users (name) VALUES ('b')")
      await world.sleep(1_000)
      expect(await world.rows('SELECT * FROM users')).toEqual([
        [1, 'a'],
        [2, 'b'],
      ])
      expect([users.changes, users.faults]).toEqual([[['insert', 'b']], []])
      expect(apps.faults).toEqual(['CASSIO_INVALID: no such table: apps'])
      expect(world.stored('sql/apps/a')).toBeUndefined()
    }))

  deepTest(
    'sql: a new column or index that the rows do not fit: refused, and no row vanishes',
    () =>
      inWorld(async (world) => {
        const apply = (sql: string) => failure(world.sql.applySchema({ sql, drop: true }))
        await apply(withColumn('age TEXT'))
        await world.write("INSERT INTO users (name, age) VALUES ('a', 'old')")
        await apply(SHOP)
        for (const [sql, expected] of [
          [withColumn('age INTEGER'), 'the column age is not of the type INTEGER'],
          [withColumn("age TEXT CHECK (age <> 'old')"), 'CHECK constraint failed'],
          [withColumn('rank INT DEFAULT 0 CHECK (rank > 0)'), 'CHECK constraint failed'],
          [`${SHOP} CREATE INDEX i ON users (name ->> 'a')`, 'malformed JSON'],
        ] as const) {
          expect(await apply(sql)).toMatch(
            new RegExp(`^CASSIO_INVALID: rows of users.*${expected}`),
          )
          expect(await failure(world.sql.planSchema({ sql }))).toMatch(expected)
          expect(await world.rows('SELECT * FROM users')).toEqual([[1, 'a', 0]])
        }
        expect(await apply(withColumn('age TEXT'))).toBe('no error')
        expect(await world.rows('SELECT age FROM users')).toEqual([['old']])
      }),
  )

  test('sql: a stored value that is not a schema: reported, and can be replaced', () =>
    inWorld(async (world) => {
      world.store.set('sql/.schema', 'hello')
      const other = world.open()
      expect(await failure(world.rows('SELECT 1 FROM users', [], other))).toMatch('cannot be used')
      const { seen } = await world.sql.applySchema({ sql: SHOP })
      expect((await other.query({ sql: 'SELECT 1 FROM users', after: seen })).rows).toEqual([])
      expect(other.state().problem).toBeUndefined()
    }))
})
