import type { CassioError } from '@cassiopeia/protocol'
import { accessTo, failure } from '../world'
import { heldClaims, numbers, USERS, withTwoViews, writeAt } from './support'

const ALL = 'SELECT id, email FROM users ORDER BY id'

describe('sql: UNIQUE', () => {
  test('sql: an insert of a new value: one commit with two keys, and one read', () =>
    withTwoViews(async (world) => {
      world.store.calls = { read: 0, commit: 0, scan: 0 }
      await world.write(['INSERT INTO users VALUES (1, ?, 0)', ['x'.repeat(100_000)]])
      expect(world.store.calls).toEqual({ read: 1, commit: 1, scan: 0 })
      const [claim] = heldClaims(world)
      expect(claim).toMatch(/^sql\/users\/@unique\/\w{8}\/\w{32}$/)
      expect(world.sql.state().tables).toMatchObject([{ rows: 1, skipped: 0 }])
      const { stamp } = world.store.find(claim!)
      await world.write('UPDATE users SET n = 1 WHERE id = 1')
      expect(world.store.find(claim!).stamp).toBe(stamp)
      await world.write('DELETE FROM users')
      await world.sleep(61_000)
      expect(world.stored(claim!)).toBeUndefined()
    }))

  test('sql: two views insert one value at the same time: one is refused', () =>
    withTwoViews(async (world, other) => {
      const results = await Promise.allSettled([
        writeAt(world.sql, "INSERT INTO users VALUES (1, 'a', 0)"),
        writeAt(other, "INSERT INTO users VALUES (2, 'a', 0)"),
      ])
      const errors = results.flatMap((each) => ('reason' in each ? [each.reason] : []))
      const constraint = { kind: 'unique', table: 'users', columns: ['email'] }
      expect(errors).toMatchObject([{ code: 'CASSIO_INVALID', applied: 'none', constraint }])
    }))

  test('sql: concurrent upserts on a unique column: one row, and no increment is lost', () =>
    withTwoViews(async (world, other) => {
      const sql =
        "INSERT INTO users (email, n) VALUES ('a', 1) ON CONFLICT (email) DO UPDATE SET n = n + 1"
      await Promise.all(
        Array.from({ length: 12 }, (_, i) => writeAt(i % 2 ? other : world.sql, sql)),
      )
      await world.sleep(100)
      expect(await world.rows('SELECT email, n FROM users')).toEqual([['a', 12]])
    }))

  test('sql: the row of a claim is deleted, changed or expired outside SQL: its value is free', () =>
    withTwoViews(async (world) => {
      await world.write(
        "INSERT INTO users (id, email) VALUES (1, 'a'), (2, 'b'), (3, 'c'), (4, 'd')",
      )
      const last = heldClaims(world).at(-1)!
      world.store.set('sql/users/1', undefined)
      world.store.set('sql/users/2', { id: 2, email: 'x' })
      world.store.set('sql/users/3', { id: 3, email: 'c' }, 50)
      world.store.set('sql/users/4', undefined)
      world.store.set(last, { row: `@unique/${'é'.repeat(70_000)}` })
      await world.sleep(3_000)
      await world.write("INSERT INTO users (email) VALUES ('a'), ('b'), ('c'), ('d')")
      expect((await world.rows(ALL)).join(' ')).toBe('2,x 3,a 4,b 5,c 6,d')
      expect(await failure(world.write("INSERT INTO users (email) VALUES ('x')"))).toMatch('UNIQUE')
    }))

  test('sql: a write with too many keys: refused with a number of rows that fits', () =>
    withTwoViews(async (world) => {
      const insert = (table: string, count: number) =>
        world.write(`${numbers(count)} INSERT INTO ${table} (id, email) SELECT i, i FROM n`)
      const rowsMaxOf = (write: Promise<unknown>) =>
        write.catch(({ code, rowsMax }: CassioError) => [code, rowsMax])
      expect(await rowsMaxOf(insert('users', 600))).toEqual(['CASSIO_REFUSED', 512])
      expect(await rowsMaxOf(insert('users', 5_000))).toEqual(['CASSIO_REFUSED', 512])
      await insert('users', 512)
      const change = world.write("UPDATE users SET email = 'new' || id")
      expect(await rowsMaxOf(change)).toEqual(['CASSIO_REFUSED', 341])
      await insert('plain', 1_024)
    }, `${USERS}; CREATE TABLE plain (id INTEGER PRIMARY KEY, email TEXT, UNIQUE (email, id))`))

  test('sql: a grant for one table: covers its claims; dropping the table deletes them', () =>
    withTwoViews(async (world) => {
      const statements = [{ sql: "INSERT INTO users VALUES (1, 'a', 0)" }]
      await world.sql.write({ statements }, accessTo(['sql/users/'], ['sql/users/']))
      expect(heldClaims(world)).toHaveLength(1)
      await world.sql.applySchema({ sql: '', drop: true })
      expect(heldClaims(world)).toEqual([])
    }))
})
