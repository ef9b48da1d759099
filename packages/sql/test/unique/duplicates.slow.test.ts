import { seeds } from '../../../../test/seed'
import { deepTest } from '../../../../test/tiers'
import { failure, inWorld, Replay, unordered } from '../world'
import { withTwoViews, writeDuring } from './support'

const ALL = 'SELECT id, email FROM users ORDER BY id'

describe('sql: rows with equal unique values in a view', () => {
  test('sql: a swap and a hand-over: subscribers see updates, and no row vanishes', () =>
    withTwoViews(async (world, other) => {
      await world.write("INSERT INTO users (id, email) VALUES (1, 'a'), (2, 'b')")
      await world.sleep(100)
      const replay = new Replay()
      const types: string[] = []
      await other.subscribe({ sql: ALL }, replay.listener)
      await other.followTable('users', (event) => {
        if (event.type === 'keys') types.push(...event.keys.map(({ type }) => type))
      })
      world.store.delayMs = 40
      const set = (id: number, email: string) =>
        `UPDATE users SET email = '${email}' WHERE id = ${id}`
      for (let round = 0; round < 5; round += 1) {
        await world.write(set(1, 'free'), set(2, 'a'), set(1, 'b'))
        for (const sql of [set(1, 'c'), set(2, 'b'), set(1, 'a')]) await world.write(sql)
      }
      await world.sleep(1_000)
      expect(new Set([...types, ...replay.changes.map(([type]) => type)])).toEqual(
        new Set(['update']),
      )
      expect(replay.rows.join(' ')).toBe('1,a 2,b')
    }))

  test('sql: another client writes a duplicate: it is skipped, and returns when the value is free', () =>
    withTwoViews(async (world) => {
      await world.write("INSERT INTO users VALUES (5, 'a', 0)")
      world.store.set('sql/users/1', { id: 1, email: 'a', n: 1 })
      await world.sleep(100)
      expect(await world.rows(ALL)).toEqual([[5, 'a']])
      const examples = [{ key: 'sql/users/1', reason: expect.stringContaining('sql/users/5') }]
      expect(world.sql.state().tables).toMatchObject([{ rows: 1, skipped: 1, examples }])
      const kept = await failure(world.write('UPDATE users SET n = 2 WHERE id = 5'))
      expect(kept).toMatch('the skipped row sql/users/1')
      await world.write("UPDATE users SET email = 'b' WHERE id = 5")
      expect((await world.rows(ALL)).join(' ')).toBe('1,a 5,b')
    }))

  test('sql: a value arrives before its release: a write waits instead of missing the row', () =>
    withTwoViews(async (world) => {
      await world.write("INSERT INTO users (id, email) VALUES (1, 'a'), (2, 'b')")
      const sql = "INSERT INTO users VALUES (2, 'z', 0)"
      const { outcome } = await writeDuring(world, world.sql, sql, () => {
        world.store.delayMs = 2_000
        world.store.set('sql/users/1', { id: 1, email: 'c' })
        world.store.delayMs = 1
        world.store.set('sql/users/2', { id: 2, email: 'a' })
      })
      expect(await world.rows(ALL)).toEqual([[1, 'a']])
      expect(await outcome).toMatch('users.id')
      expect((await world.rows(ALL)).join(' ')).toBe('1,c 2,a')
    }))

  deepTest.each(seeds(2))('sql: any rows in any order: views agree with a model: seed %i', (seed) =>
    inWorld(
      async (world) => {
        const { random, store } = world
        const sql = 'SELECT id, a, b FROM t'
        const replay = new Replay()
        await world.sql.subscribe({ sql }, replay.listener)
        // The oldest row comes first.
        const rows = new Map<string, [string, number, number]>()
        for (let round = 0; round < 25; round += 1) {
          for (let i = 0; i < 6; i += 1) {
            const [id, a, b] = [`k${random.below(10)}`, random.below(6), random.below(6)]
            const isDelete = random.chance(0.15)
            rows.delete(id)
            if (!isDelete) rows.set(id, [id, a, b])
            store.set(`sql/t/${id}`, isDelete ? undefined : { id, a, b, ...(a < 2 && { more: 1 }) })
          }
          await world.sleep(100)
          const shown: [string, number, number][] = []
          for (const row of rows.values()) {
            if (!shown.some(([, a, b]) => a === row[1] || b === row[2])) shown.push(row)
          }
          const engine = round % 8 === 0 ? world.open() : world.sql
          const got = [await world.rows(sql, [], engine), replay.rows]
          expect([seed, ...got.map(unordered)]).toEqual([seed, unordered(shown), unordered(shown)])
        }
        expect(replay.faults).toEqual([])
      },
      { seed, schema: 'CREATE TABLE t (a INT UNIQUE, id TEXT PRIMARY KEY, b INT UNIQUE)' },
    ),
  )
})
