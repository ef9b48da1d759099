import { accessTo, failure, inWorld, Replay, SHOP } from './world'

const ENDLESS = 'WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n)'

describe('sql: queries', () => {
  test('sql: values of each type: they return unchanged, also through a new view', () =>
    inWorld(
      async (world) => {
        const rows = [
          [-(2n ** 63n), 'a/b %é😀', Buffer.from([0, 255]), 0.1, 'text'],
          [0, '', Buffer.alloc(0), Infinity, 2n ** 60n],
          [2 ** 40, 'a\0b', Buffer.alloc(20_000, 1), 2, null],
        ]
        for (const row of rows) await world.write(['INSERT INTO t VALUES (?, ?, ?, ?, ?)', row])
        const other = world.open()
        expect(await world.rows('SELECT * FROM t ORDER BY i', [], other)).toEqual(rows)
        await world.write('DELETE FROM t WHERE i <> 0')
        await world.write('DELETE FROM t')
        expect(await world.rows('SELECT * FROM t')).toEqual([])
      },
      {
        schema:
          'CREATE TABLE t (i INT, s TEXT, b BLOB, r REAL, a ANY, PRIMARY KEY (s, i, b)) STRICT',
      },
    ))

  test('sql: parameters: by position or name; missing and odd ones are refused', () =>
    inWorld(async (world) => {
      expect(await world.rows('SELECT ?2, ?1', [true, 'x'])).toEqual([['x', 1]])
      expect(await world.rows('SELECT :a, @b, $c', { a: 1, '@b': 2, c: 3 })).toEqual([[1, 2, 3]])
      expect(await failure(world.rows('SELECT ?, ?', [1]))).toMatch('needs 2 parameters')
      expect(await failure(world.rows('SELECT :constructor', {}))).toMatch('has no value')
      expect(await failure(world.rows("SELECT '\ud800'"))).toMatch('lone surrogate')
      for (const odd of [{}, undefined, Number.NaN, 2n ** 64n, '\ud800']) {
        expect(await failure(world.rows('SELECT ?', [odd as never]))).toMatch('not a value of SQL')
      }
      for (const params of [null, { sql: 1 }, { sql: 'SELECT 1', tables: [] }, { sql: '-- x' }]) {
        expect(await failure(world.sql.query(params as never))).toMatch('CASSIO_INVALID')
      }
    }))

  test('sql: JSON, time, random numbers and plans: available', () =>
    inWorld(async (world) => {
      expect(await world.rows('SELECT sum(value) FROM json_each(?)', ['[1,2]'])).toEqual([[3]])
      expect(await world.rows("SELECT unixepoch('now') > 1e9; -- now")).toEqual([[1]])
      const random = 'SELECT hex(randomblob(8))'
      expect(await world.rows(random)).not.toEqual(await world.rows(random, [], world.open()))
      const plan = await world.rows('EXPLAIN QUERY PLAN SELECT * FROM apps WHERE user_id = 1')
      expect(String(plan)).toMatch('apps_by_user')
      expect(await failure(world.rows("SELECT datetime(0, 'localtime')"))).toMatch('local time')
    }))

  test('sql: an endless or huge statement: stopped, and the view still works', () =>
    inWorld(
      async (world) => {
        const query = (sql: string, more = {}) => failure(world.sql.query({ sql, ...more }))
        expect(await query(`${ENDLESS} SELECT i FROM n`, { rowsMax: 50 })).toMatch('than 50 rows')
        expect(await query(`${ENDLESS} SELECT zeroblob(1e5) FROM n`)).toMatch('more than 1 MiB')
        expect(await query(`${ENDLESS} SELECT randomblob(1e5) FROM n ORDER BY 1`)).toMatch(
          'CASSIO_REFUSED: the statement needs more than 8 MiB',
        )
        expect(await query('SELECT zeroblob(1e8)')).toMatch('larger than 4 MiB')
        expect(await query(`SELECT ${'('.repeat(5_000)}1${')'.repeat(5_000)}`)).toMatch('INVALID')
        expect(await query(`SELECT ${'1+'.repeat(5_000)}1`)).toMatch('INVALID')
        const chain = Array.from({ length: 3_000 }, (_, i) => `c${i + 1} AS (SELECT * FROM c${i})`)
        await query(`WITH c0 AS (SELECT 1), ${chain.join()} SELECT * FROM c3000`)
        expect(
          await failure(world.write(`${ENDLESS} INSERT INTO users SELECT i, 'x', 0 FROM n`)),
        ).toMatch('CASSIO_REFUSED')
        world.tickMs = 1
        expect(await query(`${ENDLESS} SELECT count(*) FROM n`, { timeoutMs: 200 })).toMatch(
          'CASSIO_TIMEOUT: the statement was stopped after 200ms',
        )
        world.tickMs = 0
        await world.write("INSERT INTO users (name) VALUES ('a')")
        expect(await world.rows('SELECT * FROM users')).toEqual([[1, 'a', 0]])
        expect(world.sql.state().heapBytes).toBeLessThan(20 * 2 ** 20)
      },
      { queryBytesMax: 8 * 2 ** 20, resultBytesMax: 2 ** 20 },
    ))

  test('sql: one row that repeats a large parameter: refused before all of it is copied', () =>
    inWorld(async (world) => {
      const sql = `SELECT ${new Array(100).fill('?1').join()}`
      expect(await failure(world.rows(sql, [Buffer.alloc(2 ** 20)]))).toMatch('a value or row')
    }))

  test('sql: the plan of a write: it is a query, and changes no rows', () =>
    inWorld(async (world) => {
      const sql = 'EXPLAIN QUERY PLAN DELETE FROM apps WHERE user_id = 1'
      expect(String(await world.rows(sql))).toMatch('apps_by_user')
      const { results } = await world.write("INSERT INTO apps (id) VALUES ('a')", sql)
      expect(results.map(({ rowsAffected }) => rowsAffected)).toEqual([1, 0])
    }))

  test('sql: a write to a table over keys that has the name of a declared one: refused', () =>
    inWorld(async (world) => {
      await world.write("INSERT INTO users (name) VALUES ('a')")
      const params = { statements: [{ sql: 'DELETE FROM users' }], tables: { Users: 'user/' } }
      expect(await failure(world.sql.write(params))).toMatch('read-only')
      expect(await world.rows('SELECT count(*) FROM users')).toEqual([[1]])
    }))

  test('sql: text that is not UTF-8: a write refuses it instead of storing other text', () =>
    inWorld(async (world) => {
      const sql = "INSERT INTO users (name) VALUES (CAST(x'ff' AS TEXT))"
      expect(await failure(world.write(sql))).toMatch(/CASSIO_INVALID.*not UTF-8/)
      await world.write('INSERT INTO users (name) VALUES (char(65533))')
    }))

  test('sql: an object where the bytes of a seen value belong: it is not taken for bytes', () =>
    inWorld(async (world) => {
      const after = [{ ...Buffer.from('[""]'), length: 4 }] as never
      expect(await failure(world.sql.query({ sql: 'SELECT 1', after }))).toMatch('CASSIO_INVALID')
    }))
})

describe('sql: permissions', () => {
  const own = accessTo(['sql/apps/'], ['sql/apps/'])

  test('sql: a table that the caller may not read: no statement uses it', () =>
    inWorld(async (world) => {
      await world.write(
        "INSERT INTO users VALUES (1, 'hidden', 1)",
        "INSERT INTO apps (id) VALUES ('1')",
      )
      for (const sql of [
        'SELECT * FROM users',
        'SELECT count(*) FROM main."USERS"',
        'SELECT 1 FROM users',
        'SELECT max(rowid) FROM users',
        'SELECT apps.id FROM apps JOIN users USING (id)',
        'SELECT apps.id FROM apps NATURAL JOIN users',
        'SELECT id FROM apps WHERE EXISTS (SELECT 1 FROM users)',
        "SELECT (1, 'hidden', 1) IN users",
        'WITH apps AS (SELECT name FROM users) SELECT * FROM apps',
        'SELECT * FROM json_each((SELECT name FROM users))',
        'EXPLAIN QUERY PLAN SELECT * FROM users',
        'INSERT INTO apps (id) SELECT name FROM users',
        'UPDATE apps SET state = name FROM users',
        'DELETE FROM apps RETURNING (SELECT name FROM users)',
        "INSERT INTO apps (id) VALUES ('1') ON CONFLICT DO UPDATE SET state = (SELECT name FROM users)",
        "INSERT INTO users VALUES (1, 'x', 1) ON CONFLICT DO NOTHING",
        'DELETE FROM users',
      ]) {
        // The root user has compiled it before, and follows it.
        await failure(world.sql.query({ sql }))
        await failure(world.sql.subscribe({ sql }, () => {}))
        const replay = new Replay()
        expect([
          sql,
          await failure(world.sql.write({ statements: [{ sql }] }, own)),
          await failure(world.sql.query({ sql }, own)),
          await failure(world.sql.subscribe({ sql }, replay.listener, own)),
          replay.events,
        ]).toEqual([sql, ...new Array(3).fill(expect.stringMatching('CASSIO_FORBIDDEN')), []])
      }
      expect((await world.sql.query({ sql: 'SELECT last_insert_rowid()' }, own)).rows).toEqual([
        [0],
      ])
      expect(world.sql.state(own).tables.map(({ name }) => name)).toEqual(['apps'])
      expect((await world.sql.schema(own)).sql).not.toMatch('TABLE users')
      expect(await failure(world.sql.followTable('users', () => {}, own))).toMatch('FORBIDDEN')
      expect(await failure(world.sql.applySchema({ sql: SHOP }, own))).toMatch('FORBIDDEN')
      expect(await failure(world.sql.planSchema({ sql: SHOP }, own))).toMatch('FORBIDDEN')
      const probe = { sql: `${SHOP} CREATE INDEX i ON users (json_extract('1', name))` }
      const designer = accessTo(['sql/.schema'], ['sql/.schema'])
      expect(await failure(world.sql.planSchema(probe, designer))).toMatch('FORBIDDEN')
    }))

  test('sql: a grant for some rows, or for one direction: not enough to write', () =>
    inWorld(async (world) => {
      const statements = [{ sql: 'DELETE FROM apps' }]
      for (const access of [
        accessTo(['sql/']),
        accessTo([], ['sql/']),
        accessTo(['sql/apps/a'], ['sql/apps/a']),
      ]) {
        expect(await failure(world.sql.write({ statements }, access))).toMatch('CASSIO_FORBIDDEN')
      }
      expect(await failure(world.sql.write({ statements }, own))).toBe('no error')
      expect(await failure(world.rows('DELETE FROM apps RETURNING id'))).toMatch('as a write')
    }))

  test("sql: SQLite's own tables, pragmas and files: refused for the root user, too", () =>
    inWorld(async (world) => {
      const tables =
        `sqlite_master sqlite_schema temp.sqlite_master dbstat sqlite_dbpage sqlite_stmt
        bytecode('SELECT(1)') tables_used('SELECT(1)') pragma_table_info('users') pragma_page_count
        pragma_integrity_check pragma_table_list`.split(/\s+/)
      for (const sql of [
        ...tables.flatMap((table) => [
          `SELECT * FROM ${table}`,
          `SELECT count(*) FROM ${table}`,
          `SELECT 1 FROM (SELECT 'users' AS name) NATURAL JOIN ${table}`,
        ]),
        'PRAGMA writable_schema = ON',
        "ATTACH 'other' AS other",
        "VACUUM INTO 'copy'",
        'CREATE TEMP TABLE t (a)',
        'DROP TABLE users',
        'COMMIT',
        'EXPLAIN SELECT 1',
        'SELECT 1; PRAGMA page_count',
        'DELETE FROM sqlite_master',
        "SELECT load_extension('x')",
        "SELECT rtreecheck('users')",
        'SELECT total_changes()',
      ]) {
        expect([sql, await failure(world.write(sql))]).toEqual([
          sql,
          expect.stringMatching('INVALID'),
        ])
      }
    }))

  test('sql: a shared subscription: each caller needs the permission, also later', () =>
    inWorld(async (world) => {
      const [root, user] = [new Replay(), new Replay()]
      const params = { sql: 'SELECT name FROM users' }
      const { id } = await world.sql.subscribe(params, root.listener)
      expect(() => world.sql.resume({ id, from: 0 }, user.listener, own)).toThrow('permission')
      const shared = await world.sql.subscribe(params, user.listener, accessTo(['sql/users/']))
      shared.recheck(own)
      await world.write("INSERT INTO users (name) VALUES ('a')")
      expect([shared.id, root.rows, user.rows]).toEqual([id, [['a']], []])
      expect(user.faults).toEqual([expect.stringMatching('CASSIO_FORBIDDEN')])
    }))

  test('sql: a table over keys that another caller has opened: needs its prefix', () =>
    inWorld(async (world) => {
      world.store.set('k/1', 'hidden')
      const params = { sql: 'SELECT * FROM k', tables: { k: 'k/' } }
      await world.sql.query(params)
      expect(await failure(world.sql.query(params, accessTo(['k/1'])))).toMatch('FORBIDDEN')
      const inner = { sql: 'SELECT * FROM cassio_keys_6b2f' }
      expect(await failure(world.sql.query(inner, own))).toMatch('FORBIDDEN')
      const change = { statements: [{ sql: 'DELETE FROM cassio_keys_6b2f' }], tables: { k: 'k/' } }
      expect(await failure(world.sql.write(change))).toMatch('cannot be changed')
    }))
})
