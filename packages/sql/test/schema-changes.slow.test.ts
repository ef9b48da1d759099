import type { SqlTableEvent } from '@cassiopeia/protocol'
import { testSeeds } from '../../../test/seed'
import { byTier } from '../../../test/tiers'
import { failure, inWorld, Replay, SHOP, unordered } from './world'

const orders = (column: string) => `CREATE TABLE o (id INTEGER PRIMARY KEY, ${column})`

describe('sql: changes of a schema', () => {
  test('sql: several mistakes: one error has each with its line, and none that follows from another', () =>
    inWorld(async (world) => {
      const sql = `${SHOP.replace('state TEXT', 'state INT').replace('name TEXT', 'a INT NOT NULL, $&')}
        CREATE TABLE broken (id INT PRIMARY KEY,, a);
        CREATE INDEX on_broken ON broken (a);
        CREATE TABLE keyless (a INT DEFAULT 'x') STRICT;
        CREATE TRIGGER t AFTER INSERT ON users BEGIN DELETE FROM apps; DELETE FROM users; END;
        CREATE VIEW v AS SELECT missing FROM users;
        INSERT INTO users VALUES (1); INSERT INTO users VALUES (2);
        CREATE TABLE trigger (id INT PRIMARY KEY CHECK (id <> '' COLLATE german));
        DROP TABLE users;`
      expect((await failure(world.sql.planSchema({ sql }))).split('\n')).toEqual(
        [
          '^CASSIO_INVALID: the schema has 10 mistakes',
          'line 5.*syntax error',
          'line 7.*keyless has no primary key. Add one',
          "line 7.*'x' is not a value of the type INT",
          "line 8.*trigger's statements",
          'line 10.*--import',
          'line 11.*no such collation',
          'line 12.*drops users',
          'line 9.*no such column: missing',
          'new column a',
          'apps.state cannot be changed',
        ].map((pattern) => expect.stringMatching(pattern)),
      )
    }))

  test('sql: another default: new rows get it, and rows that lack the column keep their value', () =>
    inWorld(
      async (world) => {
        const other = world.open()
        await world.write('INSERT INTO o (id) VALUES (1)')
        for (const [id, given] of ["'new'", "'paid'", 'CURRENT_DATE', 'NULL'].entries()) {
          const { steps } = await world.sql.applySchema({ sql: orders(`a, b DEFAULT ${given}`) })
          expect(steps).toMatchObject([{ action: id === 0 ? 'add' : 'change', name: 'b' }])
          await world.write(['INSERT INTO o (id) VALUES (?)', [id + 2]])
        }
        await world.sleep(100)
        for (const view of [world.sql, other, world.open()]) {
          const rows = await world.rows('SELECT b FROM o ORDER BY id', [], view)
          expect(rows.flat()).toEqual(['new', 'new', 'paid', expect.stringMatching(/^20/), null])
        }
        expect(world.stored('sql/o/1')).toEqual({ id: 1, a: null })
      },
      { schema: orders('a') },
    ))

  test('sql: another CHECK: refused if a stored row violates it, and enforced otherwise', () =>
    inWorld(
      async (world) => {
        const apply = (column: string) => failure(world.sql.applySchema({ sql: orders(column) }))
        const insert = (state: string) =>
          failure(world.write(['INSERT INTO o (s) VALUES (?)', [state]]))
        expect(await insert('sent')).toMatch('CHECK constraint failed')
        expect(await apply("s VARCHAR(9) CHECK (s IN ('new', 'sent'))")).toBe('no error')
        expect(await insert('sent')).toBe('no error')
        expect(await apply("s TEXT, CHECK (s = 'new')")).toMatch(/rows of o do not fit.*CHECK/)
        expect(await apply("s TEXT, CHECK (s = 'sent')")).toBe('no error')
        expect(await insert('new')).toMatch('CHECK constraint failed')
      },
      { schema: orders("s VARCHAR(4) NOT NULL CHECK (s IN ('new'))") },
    ))

  test('sql: a row that was acknowledged while a CHECK was added: no view hides it', () =>
    inWorld(
      async (world) => {
        await world.sql.applySchema({ sql: orders('n INT CHECK (n > 0)') })
        // The value that a view with the earlier schema commits.
        world.store.set('sql/o/1', { id: 1, n: -1 })
        await world.sleep(100)
        for (const view of [world.sql, world.open()]) {
          expect(await world.rows('SELECT n FROM o', [], view)).toEqual([[-1]])
        }
        expect(await failure(world.write('UPDATE o SET n = n - 1'))).toMatch('CHECK')
        await world.write('UPDATE o SET n = 1')
      },
      { schema: orders('n INT') },
    ))

  test.each([
    ['n INT', "n INT CHECK (n ->> 'a' > 0)"],
    ['n INT', 'n INT, g AS (length(n)) CHECK (g > 1)'],
    ['n INT, g AS (2), CHECK (g > 1)', 'n INT, g AS (length(n)), CHECK (g > 1)'],
  ])('sql: a row that was acknowledged while %s became %s: no view hides it', (old, next) =>
    inWorld(
      async (world) => {
        await world.sql.applySchema({ sql: orders(next) })
        world.store.set('sql/o/1', { id: 1, n: 'x' })
        await world.sleep(100)
        for (const view of [world.sql, world.open()]) {
          expect(await world.rows('SELECT n FROM o', [], view)).toEqual([['x']])
        }
      },
      { schema: orders(old) },
    ),
  )

  test.each(['n TEXT CHECK (n > current_timestamp)', 'n TEXT, CHECK (n > CURRENT_TIMESTAMP)'])(
    'sql: a row has outlived %s: views show it, and the table can change',
    (column) =>
      inWorld(
        async (world) => {
          await world.write("INSERT INTO o VALUES (1, datetime('now', '+5 seconds'))")
          await world.sleep(6_000)
          expect(await world.rows('SELECT id FROM o', [], world.open())).toEqual([[1]])
          await world.sql.applySchema({ sql: orders(`m INT, ${column}`) })
          await world.write('UPDATE o SET m = 7')
          expect(await world.rows('SELECT m FROM o')).toEqual([[7]])
          expect(await failure(world.write("UPDATE o SET n = '2001'"))).toMatch('CHECK')
        },
        { schema: orders(column) },
      ),
  )

  test.each(['n INT NOT NULL', 'n INT CHECK (n NOT NULL)'])(
    'sql: a view that still has %s: it does not overwrite a row of the next schema',
    (column) =>
      inWorld(
        async (world) => {
          await world.sleep(4_000)
          world.store.delayMs = 500
          world.store.set('sql/.schema', orders('n INT'))
          world.store.delayMs = 1
          world.store.set('sql/o/1', { id: 1, n: null })
          await world.write('INSERT INTO o (n) VALUES (5)')
          await world.sleep(3_000)
          expect((await world.rows('SELECT * FROM o')).join(' ')).toBe('1, 2,5')
        },
        { schema: orders(column) },
      ),
  )

  test('sql: a table returns while the keys of its drop are deleted: its new rows stay', () =>
    inWorld(
      async (world) => {
        const { store } = world
        const other = world.open()
        for (const id of [1, 2]) store.set(`sql/o/${id}`, { id, n: 0 })
        const { commit } = store
        store.commit = async (params) => {
          if (params.writes[0]!.value === null) await world.sleep(1_000)
          return commit.call(store, params)
        }
        const dropping = failure(other.applySchema({ sql: '', drop: true }))
        await world.sleep(200)
        // As a node of an earlier release stores it, without waiting for the drop.
        store.set('sql/.schema', orders('n INT'))
        await world.sleep(100)
        await world.write('REPLACE INTO o VALUES (1, 7)')
        const answer = await dropping
        await world.sleep(100)
        expect(await world.rows('SELECT n FROM o WHERE id = 1')).toEqual([[7]])
        expect(answer).toMatch('another change has declared it again')
      },
      { schema: orders('n INT') },
    ))

  test('sql: a drop is interrupted: its rows do not return with a table of that name', () =>
    inWorld(
      async (world) => {
        const { store } = world
        const apply = (sql: string, drop = false) => failure(world.sql.applySchema({ sql, drop }))
        await world.write('INSERT INTO o VALUES (1, 1)')
        const { commit } = store
        store.commit = (params) =>
          params.writes[0]!.value ? commit.call(store, params) : Promise.reject(new Error('lost'))
        expect(await apply('', true)).toMatch('keys of the dropped table o remain')
        store.commit = commit
        expect(await apply(SHOP)).toBe('no error')
        expect(await apply(SHOP + orders('n INT'))).toMatch(/drop of o is not finished.*--drop/)
        expect(await apply(SHOP + orders('n INT'), true)).toBe('no error')
        await world.sleep(100)
        expect(await world.rows('SELECT * FROM o')).toEqual([])
        // Keys that are restored after a finished drop are rows again.
        await apply(SHOP, true)
        store.set('sql/o/2', { id: 2, n: 2 })
        expect(await apply(SHOP + orders('n INT'), true)).toBe('no error')
        await world.sleep(100)
        expect(await world.rows('SELECT * FROM o')).toEqual([[2, 2]])
      },
      { schema: orders('n INT') },
    ))

  test.each([
    ['while its table is being dropped', 500],
    ['after its table was dropped', 3_000],
  ])('sql: a write commits %s: its row is deleted too', (_, delayMs) =>
    inWorld(
      async (world) => {
        const { store } = world
        await world.write('INSERT INTO o VALUES (1, 1)')
        const { commit } = store
        store.commit = async (params) => {
          const { key, value } = params.writes[0]!
          if (value === null) await world.sleep(1_000)
          else if (key.toString() === 'sql/o/2') await world.sleep(delayMs)
          return commit.call(store, params)
        }
        const writing = world.write('INSERT INTO o VALUES (2, 2)')
        await world.sleep(100)
        await Promise.all([writing, world.sql.applySchema({ sql: '', drop: true })])
        await world.sql.applySchema({ sql: orders('n INT') })
        await world.sleep(100)
        expect(await world.rows('SELECT * FROM o')).toEqual([])
      },
      { schema: orders('n INT') },
    ),
  )

  test('sql: a CHECK and an index that name their table: the table can change', () => {
    const sql = `${orders('n INT CHECK (o.n > 0)')}; CREATE INDEX i ON o (n) WHERE o.n > 1`
    return inWorld(
      async (world) => {
        await world.write('INSERT INTO o VALUES (1, 2)')
        world.store.calls.scan = 0
        await world.sql.applySchema({ sql: sql.replace('n INT', 'm, $&') })
        expect(await world.rows('SELECT * FROM o')).toEqual([[1, null, 2]])
        expect(world.store.calls.scan).toBe(0)
      },
      { schema: sql },
    )
  })

  test('sql: a write commits during a drop that may be taken back: its row stays', () =>
    inWorld(
      async (world) => {
        const { store } = world
        const { commit } = store
        store.commit = async (params) => {
          store.commit = commit
          store.set('sql/.schema.checking', 'other')
          store.set('sql/.schema', '')
          await world.sleep(100)
          return commit.call(store, params)
        }
        await world.write('INSERT INTO o VALUES (2, 2)')
        expect(world.stored('sql/o/2')).toEqual({ id: 2, n: 2 })
      },
      { schema: orders('n INT') },
    ))

  test('sql: a column or table is dropped: no view scans or stops answering, and feeds go on', () =>
    inWorld(async (world) => {
      const other = world.open()
      await world.write(
        "INSERT INTO users (name) VALUES ('a')",
        "INSERT INTO apps (id) VALUES ('a')",
      )
      const events: Record<string, SqlTableEvent[]> = { users: [], apps: [] }
      await world.sleep(100)
      for (const [name, list] of Object.entries(events)) {
        await other.followTable(name, (event) => list.push(event))
      }
      world.store.calls.scan = 0
      await world.sql.applySchema({ sql: SHOP.replace(', size REAL', ''), drop: true })
      await world.sleep(100)
      expect(other.queryNow({ sql: 'SELECT * FROM apps' }).rows).toEqual([['a', null, null]])
      expect(world.store.calls.scan).toBe(0)
      await world.sql.applySchema({ sql: SHOP.split(';')[0]!, drop: true })
      await world.write("UPDATE users SET name = 'b'")
      await world.sleep(100)
      // One scan finds the rows to delete, and another that none are left.
      expect(world.store.calls.scan).toBe(2)
      expect(events.users).toMatchObject([{ type: 'keys' }])
      // The delete of the table's row may overtake the schema, which is another key.
      expect(events.apps!.at(-1)).toMatchObject({ type: 'error' })
    }))

  test('sql: a new column: SELECT * gets its rows again, or keeps its columns if it asks for that', () =>
    inWorld(async (world) => {
      await world.write(
        "INSERT INTO users (name) VALUES ('a')",
        "INSERT INTO apps VALUES ('x', 1, 'on', 2)",
      )
      const follow = async (sql: string, keepsColumns: boolean) => {
        const replay = new Replay()
        await world.sql.subscribe({ sql, keepsColumns }, replay.listener)
        return replay
      }
      const all = [
        await follow('SELECT * FROM users', false),
        await follow('SELECT * FROM users', true),
        await follow('SELECT * FROM users JOIN apps ON user_id = users.id', true),
      ]
      const sql = SHOP.replace('name TEXT', "state TEXT DEFAULT 'new', $&")
      await world.sql.applySchema({ sql })
      all.push(await follow('SELECT * FROM users', true))
      await world.sleep(200)
      await world.write("UPDATE users SET state = 'old'")
      await world.write('UPDATE users SET score = 5')
      await world.sleep(200)
      expect(all.map(({ rows, changes }) => [rows.join(), changes.length])).toEqual([
        ['1,old,a,5', 2],
        ['1,a,5', 1],
        ['1,a,5,x,1,on,2', 1],
        ['1,old,a,5', 2],
      ])
      await world.sql.applySchema({ sql: SHOP, drop: true })
      await world.sleep(200)
      expect(all[0]!.rows).toEqual([[1, 'a', 5]])
      expect(all.map(({ faults }) => faults.join())).toEqual([
        '',
        '',
        '',
        expect.stringContaining('has lost a column'),
      ])
    }))

  testSeeds(
    'sql: any stored values and schemas: a view that has seen all equals a new one',
    byTier(1, 4),
    (seed) =>
      inWorld(
        async (world) => {
          const pick = <Item>(items: readonly Item[]) => items[world.random.u32() % items.length]!
          const column = (name: string) => {
            const type = pick(['', 'INT', 'TEXT', 'REAL'])
            const rest = pick([
              '',
              'DEFAULT 1.0',
              "DEFAULT '07'",
              'NOT NULL',
              `CHECK (${name} <> 2)`,
            ])
            return pick([[], [`${name} ${type} ${rest}`], [`${name} ${type} ${rest}`]])
          }
          for (let round = 0; round < 8; round += 1) {
            for (let i = 0; i < 6; i += 1) {
              const id = pick([1, 2, 3, 4, 5, 6, 7, 8, 9, '1', 'x', 'X', 1.5])
              const fields = ['a', 'b'].filter(() => world.random.unit() < 0.6)
              const values = fields.map((name) => [name, pick([1, 2, 2.5, '07', 'x', null, true])])
              world.store.set(`sql/o/${id}`, { id, ...Object.fromEntries(values) })
            }
            await world.sleep(50)
            // Written past the planner, as a view that has missed some schemas would find them.
            const key = `id ${pick(['INTEGER', 'INTEGER', 'INT', 'TEXT COLLATE NOCASE'])} PRIMARY KEY`
            world.store.set(
              'sql/.schema',
              `CREATE TABLE o (${[key, ...column('a'), ...column('b')]})`,
            )
            await world.sleep(500)
            const fresh = world.open()
            const { columns } = (await fresh.schema()).tables[0]!
            const shown = columns.map(({ name }) => `quote(${name})`)
            const sql = `SELECT ${shown} FROM o`
            const expected = unordered(await world.rows(sql, [], fresh))
            expect([round, unordered(await world.rows(sql))]).toEqual([round, expected])
            fresh.close()
          }
        },
        { schema: '', seed },
      ),
  )
})
