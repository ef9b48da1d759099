import { deepTest } from '../../../test/tiers'
import { failure, inWorld } from './world'

const many = (count: number) =>
  `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ${count})`

describe('sql: writes', () => {
  test('sql: one row: one commit and one read; stored as a plain map', () =>
    inWorld(async (world) => {
      world.store.calls = { read: 0, commit: 0, scan: 0 }
      const { results } = await world.write([
        "INSERT INTO apps VALUES ('a/1', ?, 'on', 1.5) RETURNING id",
        [7],
      ])
      await world.write("UPDATE apps SET state = 'off'")
      expect(results).toMatchObject([{ rowsAffected: 1, columns: ['id'], rows: [['a/1']] }])
      expect(world.stored('sql/apps/a%2F1')).toEqual({
        id: 'a/1',
        user_id: 7,
        state: 'off',
        size: 1.5,
      })
      await world.write("UPDATE apps SET id = 'b'")
      await world.write('DELETE FROM apps')
      expect(world.stored('sql/apps/b')).toBeUndefined()
      expect(await world.rows('SELECT * FROM apps')).toEqual([])
      expect(world.store.calls).toEqual({ read: 4, commit: 4, scan: 0 })
    }))

  test('sql: a statement fails, or the write is too large: nothing is written', () =>
    inWorld(async (world) => {
      const first = "INSERT INTO users VALUES (1, 'a', 0)"
      for (const [second, message] of [
        [first, 'UNIQUE constraint failed'],
        ["INSERT OR ROLLBACK INTO users VALUES (1, 'a', 0)", 'UNIQUE constraint failed'],
        ["INSERT INTO users VALUES (2, 'a', 'x')", 'cannot store TEXT'],
        ["INSERT INTO apps (id) VALUES (CAST(x'ff' AS TEXT))", 'not UTF-8'],
        [`${many(1_024)} INSERT INTO apps (id) SELECT i FROM n`, 'may change 1024 rows.*Split'],
        ['INSERT INTO users VALUES (2, hex(zeroblob(6e5)), 0)', 'may have 1 MiB'],
      ] as const) {
        expect(await failure(world.write(first, second))).toMatch(new RegExp(message))
      }
      expect([...world.store.keys.keys()]).toEqual(['sql/.schema'])
      expect(await world.rows('SELECT count(*) FROM users')).toEqual([[0]])
    }))

  test('sql: an UPDATE: keeps unknown fields and the expiry; a REPLACE does not', () =>
    inWorld(async (world) => {
      for (const id of [1, 2])
        world.store.set(`sql/users/${id}`, { id, name: 'a', more: [1] }, 5_000)
      await world.sleep(100)
      await world.write('UPDATE users SET score = 5 WHERE id = 1')
      await world.write("REPLACE INTO users VALUES (2, 'b', 0)")
      expect(world.stored('sql/users/1')).toEqual({ id: 1, name: 'a', score: 5, more: [1] })
      expect(world.stored('sql/users/2')).toEqual({ id: 2, name: 'b', score: 0 })
      await world.sleep(5_000)
      expect(await world.rows('SELECT id FROM users')).toEqual([[2]])
    }))

  test('sql: a stale view: the write uses the current row, also if it seems to change nothing', () =>
    inWorld(async (world) => {
      await world.write("INSERT INTO users VALUES (1, 'a', 1)")
      const { store } = world
      const { commit } = store
      store.commit = (params) => {
        store.commit = commit
        store.isCutOff = true
        store.set('sql/users/1', { id: 1, name: 'b', score: 10 })
        return store.commit(params)
      }
      const { runs, seen } = await world.write("UPDATE users SET name = 'a' WHERE id = 1")
      expect([runs, world.stored('sql/users/1')]).toEqual([2, { id: 1, name: 'a', score: 10 }])
      const params = { sql: 'SELECT score FROM users', after: seen, timeoutMs: 1_000 }
      expect(await failure(world.sql.query(params))).toMatch('has not got the earlier write')
      world.store.isCutOff = false
      expect((await world.sql.query(params)).rows).toEqual([[10]])
    }))

  deepTest.each([
    ['DELETE FROM users WHERE id = 2', 1],
    ['UPDATE users SET score = 5 WHERE id = 1', 1],
    ['UPDATE users SET score = 5 WHERE id = 1 AND score = 1', 1],
    ["UPDATE users SET score = 5 WHERE name = 'a'", 2],
    ["INSERT INTO users VALUES (3, 'c', 0)", 1],
    ["INSERT OR IGNORE INTO users VALUES (3, 'c', 0), (4, 'd', 0)", 2],
    ['INSERT INTO users SELECT id + 10, name, score FROM users WHERE id < 3', 2],
  ])('sql: a view that is cut off: %s fails, and is right once the view is back', (sql, rows) =>
    inWorld(async (world) => {
      await world.write("INSERT INTO users VALUES (1, 'a', 0), (3, 'c', 0)")
      world.store.isCutOff = true
      world.store.set('sql/users/1', { id: 1, name: 'a', score: 1 })
      world.store.set('sql/users/2', { id: 2, name: 'a', score: 0 })
      world.store.set('sql/users/3', undefined)
      expect(await failure(world.write(sql))).toMatch('CASSIO_TIMEOUT: the view could not confirm')
      world.store.isCutOff = false
      expect((await world.write(sql)).results[0]!.rowsAffected).toBe(rows)
    }),
  )

  test('sql: a view that is cut off: a schema is not checked against its rows', () =>
    inWorld(async (world) => {
      const { sql } = await world.sql.schema()
      world.store.isCutOff = true
      const grown = `${sql}; CREATE INDEX by_field ON users (name ->> 'field')`
      world.store.set('sql/users/1', { id: 1, name: 'no JSON', score: 1 })
      expect(await failure(world.sql.applySchema({ sql: grown }))).toMatch('could not confirm')
    }))

  test('sql: the rows of a write reach a view seconds apart: it shows them together', () =>
    inWorld(async (world) => {
      const other = world.open()
      await other.ready()
      const counts = new Set<unknown>()
      const params = { sql: 'SELECT count(*) FROM users' }
      await other.subscribe(params, () => counts.add(other.queryNow(params).rows[0]![0]))
      world.store.delayMs = 600
      await world.write(`${many(20)} INSERT INTO users SELECT i, 'a', 0 FROM n`)
      await world.sleep(5_000)
      expect([...counts]).toEqual([0, 20])
    }))

  test('sql: after: another view shows inserts, deletes and large writes at once', () =>
    inWorld(async (world) => {
      const other = world.open()
      await other.ready()
      world.store.delayMs = 50
      for (let round = 0; round < 5; round += 1) {
        for (const [sql, count] of [
          ["INSERT INTO users VALUES (0, 'a', 0)", 1],
          ['DELETE FROM users', 0],
          [`${many(20)} INSERT INTO users SELECT i, 'a', 0 FROM n`, 20],
          ['DELETE FROM users', 0],
        ] as const) {
          const { seen } = await world.write(sql)
          const params = { sql: 'SELECT count(*) FROM users', after: seen, timeoutMs: 400 }
          expect((await other.query(params)).rows).toEqual([[count]])
        }
      }
      expect(await failure(other.query({ sql: 'SELECT 1', after: 'x' }))).toMatch('after is not')
      await world.sleep(61_000)
      expect(world.stored('sql/users/1')).toBeUndefined()
    }))

  test('sql: concurrent INSERTs without an id: each gets its own', () =>
    inWorld(async (world) => {
      const engines = [world.sql, world.open()]
      const statements = [{ sql: "INSERT INTO users (name) VALUES ('a') RETURNING id" }]
      const all = Array.from({ length: 20 }, (_, i) => engines[i % 2]!.write({ statements }))
      const ids = (await Promise.all(all)).map(({ results }) => results[0]!.rows[0]![0])
      expect(new Set(ids).size).toBe(20)
    }))
})

describe('sql: the view', () => {
  test('sql: values that are not rows: skipped, counted, and replaced by an INSERT', () =>
    inWorld(async (world) => {
      await world.write("INSERT INTO users VALUES (1, 'a', 0)")
      const values = ['hello', { id: 9, name: 'a' }, { id: 3 }, { id: 4, name: 5 }, [1], null]
      for (const [i, value] of values.entries()) world.store.set(`sql/users/${i + 1}`, value)
      for (const name of ['sql/users/%', 'sql/users/', 'sql/x', 'sql/other/1'])
        world.store.set(name, {})
      await world.sleep(100)
      expect(await world.rows('SELECT * FROM users')).toEqual([])
      const state = () => world.sql.state().tables.find(({ name }) => name === 'users')!
      expect(state()).toMatchObject({ rows: 0, skipped: 8 })
      await world.write("INSERT INTO users VALUES (1, 'b', 0)")
      expect(state()).toMatchObject({ rows: 1, skipped: 7 })
    }))

  test('sql: a table that does not fit: refused with its size; the others work', () =>
    inWorld(
      async (world) => {
        await world.write("INSERT INTO apps (id) VALUES ('a')")
        const fill = (value: (id: number) => unknown) => {
          for (let id = 0; id < 1_000; id += 1) world.store.set(`sql/users/${id}`, value(id))
          return world.sleep(3_000)
        }
        await fill((id) => ({ id, name: 'x'.repeat(2_000) }))
        expect(await failure(world.rows('SELECT 1 FROM users'))).toMatch(
          /CASSIO_REFUSED: the table users has 1000 rows with 1.9 MiB .* 1 MiB .*--sql-bytes-max/,
        )
        expect(await world.rows('SELECT id FROM apps')).toEqual([['a']])
        const keys = { sql: 'SELECT 1 FROM k', tables: { k: 'sql/users/' } }
        expect(await failure(world.sql.query(keys))).toMatch(
          /REFUSED: the prefix .* at least \d+ keys/,
        )
        await fill((id) => (id < 10 ? { id, name: 'x' } : undefined))
        await world.sleep(650_000)
        expect(await world.rows('SELECT count(*) FROM users')).toEqual([[10]])
      },
      { bytesMax: 2 ** 20 },
    ))

  test('sql: existing keys as a table: digits in a text stay text, and a cast gives the number', () =>
    inWorld(async (world) => {
      world.store.set('count/a', '3')
      world.store.set('count/b', 4)
      const sql = "SELECT value, CAST(value ->> '$' AS INTEGER) FROM counts ORDER BY key"
      expect((await world.sql.query({ sql, tables: { counts: 'count/' } })).rows).toEqual([
        ['"3"', 3],
        ['4', 4],
      ])
    }))

  test('sql: existing keys as a table: fields are columns; it follows the keys', () =>
    inWorld(async (world) => {
      world.store.set('user/1', { name: 'Ada', "it's": 1, key: 'x', tags: ['a'], 'a"b': 1 })
      world.store.set('user/2', '{"name":"Bob"}', 60_000)
      world.store.set('user/3', 'plain')
      const tables = { people: 'user/' }
      const query = (sql: string) => world.sql.query({ sql, tables })
      expect((await query('SELECT * FROM people')).columns.join()).toBe(
        "key,value,stamp,expires_at,name,it's,tags",
      )
      const sql = `WITH p AS (SELECT * FROM people) SELECT key, name, "it's", expires_at > 0 FROM p`
      expect((await query(sql)).rows).toEqual([
        ['user/1', 'Ada', 1, null],
        ['user/2', 'Bob', null, 1],
        ['user/3', null, null, null],
      ])
      const copy = 'INSERT INTO users (name) SELECT name FROM people WHERE name IS NOT NULL'
      await world.sql.write({ statements: [{ sql: copy }], tables })
      expect(await world.rows('SELECT name FROM users')).toEqual([['Ada'], ['Bob']])
      const change = { statements: [{ sql: 'DELETE FROM people' }], tables }
      expect(await failure(world.sql.write(change))).toMatch('read-only')
      await world.sleep(61_000)
      expect((await query('SELECT count(*) FROM people')).rows).toEqual([[2]])
      await world.sleep(610_000)
      expect(await failure(world.rows('SELECT * FROM cassio_keys_757365722f'))).toMatch('no such')
      expect((await query('SELECT count(*) FROM people')).rows).toEqual([[2]])
    }))

  test('sql: a view shows the row of a write that has lost: after still waits for the winner', () =>
    inWorld(async (world) => {
      const { store } = world
      const { seen: first } = await world.write("INSERT INTO users VALUES (1, 'a', 0)")
      const other = world.open()
      await other.query({ sql: 'SELECT 1', after: first })
      // Both views get the loser's row and then nothing, while the write commits on the old stamp.
      const commit = store.commit.bind(store)
      store.commit = async (params) => {
        store.report('sql/users/1', { id: 1, name: 'loser', score: 0 })
        await world.sleep(100)
        store.isCutOff = true
        return commit(params)
      }
      const statements = [{ sql: 'UPDATE users SET score = 1 WHERE id = 1' }]
      const { seen } = await world.sql.write({ statements, timeoutMs: 1_000 })
      const read = other.query({ sql: 'SELECT name, score FROM users', after: seen })
      store.isCutOff = false
      expect((await read).rows).toEqual([['a', 1]])
    }))
})
