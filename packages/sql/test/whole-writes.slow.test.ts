import { MIRROR_DEFAULTS } from '@cassiopeia/mirror'
import type { SqlEngine } from '../src'
import { failure, inWorld, type World } from './world'

const FILL = "INSERT INTO users VALUES (1, 'a', 0), (2, 'b', 0)"
const MOVE = 'UPDATE users SET score = score + iif(id = 1, 1, -1)'

/** Opens a second view. @returns the view, and the totals of all states that it shows. */
async function observe(world: World): Promise<[SqlEngine, Set<unknown>]> {
  await world.write(FILL)
  const view = world.open()
  const totals = new Set<unknown>()
  const note = () => totals.add(view.queryNow({ sql: 'SELECT sum(score) FROM users' }).rows[0]![0])
  await view.subscribe({ sql: 'SELECT * FROM users' }, note)
  return [view, totals]
}

describe('sql: a view shows whole writes', () => {
  test('sql: a row arrives 30 s after the other: both appear together', () =>
    inWorld(async (world) => {
      const [view, totals] = await observe(world)
      world.store.delayMs = 15_000
      await failure(world.sql.write({ statements: [{ sql: MOVE }], timeoutMs: 60_000 }))
      await world.sleep(120_000)
      expect(await world.rows('SELECT score FROM users', [], view)).toEqual([[1], [-1]])
      expect([...totals]).toEqual([0])
    }))

  test('sql: a lost write is completed after the mark of its delete has expired: it appears whole', () =>
    inWorld(async (world) => {
      const [view, totals] = await observe(world)
      await world.write(MOVE)
      world.sql.close()
      const { store } = world
      const failing = jest.spyOn(store, 'awaitLocks').mockRejectedValue(new Error('unreachable'))
      store.lossChance = 1
      const statements = [
        { sql: 'UPDATE users SET score = 0 WHERE id = 1' },
        { sql: 'DELETE FROM users WHERE id = 2' },
      ]
      await failure(view.write({ statements }))
      await world.sleep(61_000)
      failing.mockRestore()
      await world.sleep(5_000)
      expect(await world.rows('SELECT score FROM users', [], view)).toEqual([[0]])
      expect([...totals]).toEqual([0])
    }))

  test('sql: rows that were deleted before a view was filled return: no barrier is needed', () =>
    inWorld(async (world) => {
      await world.write(FILL)
      for (const id of [1, 2]) await world.write(`DELETE FROM users WHERE id = ${id}`)
      await world.open().ready()
      world.store.barriers = 0
      await world.write(FILL)
      await world.sleep(1_000)
      expect(world.store.barriers).toBe(0)
    }))

  test('sql: busy rows during periodic scans: no barrier is needed', () =>
    inWorld(async (world) => {
      const [, totals] = await observe(world)
      const { store } = world
      store.barriers = 0
      store.calls.scan = 0
      await world.sleep(MIRROR_DEFAULTS.rescanMs - 1_000)
      const write = async () => {
        for (let i = 0; i < 150; i += 1) await world.write(MOVE)
      }
      await write()
      expect([store.calls.scan, store.barriers, [...totals]]).toEqual([2, 0, [0]])
    }))

  test('sql: a view may read only one row of each write: it keeps up with steady writes', () =>
    inWorld(async (world) => {
      await world.write(FILL)
      const source = world.store.source.bind(world.store)
      world.store.source = () => source(Buffer.from('sql/users/1'))
      const view = world.open()
      world.store.source = source
      for (let i = 0; i < 200; i += 1) await world.write(MOVE)
      expect(view.staleMs).toBeLessThan(2_000)
      expect((await world.rows('SELECT score FROM users', [], view))[0]![0]).toBeGreaterThan(100)
    }))

  test('sql: the rows of an old write are imported slowly: other writes go on', () =>
    inWorld(async (world) => {
      const mark = [Buffer.alloc(8, 1), 300, Buffer.alloc(0)]
      const copy = async () => {
        for (let id = 1; id <= 300; id += 1) {
          world.store.set(`sql/users/${id}`, { id, name: 'a', '': mark })
          await world.sleep(50)
        }
      }
      void copy()
      await world.sleep(100)
      const statements = [{ sql: "INSERT INTO apps (id) VALUES ('a')" }]
      expect(await failure(world.sql.write({ statements, timeoutMs: 2_000 }))).toBe('no error')
    }))

  test('sql: much has changed during a gap: the view is filled again instead of holding it', () =>
    inWorld(
      async (world) => {
        await world.write(FILL)
        world.store.isCutOff = true
        const name = 'x'.repeat(100_000)
        for (let id = 3; id < 100; id += 1) world.store.set(`sql/users/${id}`, { id, name })
        world.store.calls.scan = 0
        world.store.isCutOff = false
        await world.sleep(5_000)
        expect(world.store.calls.scan).toBe(2)
        expect(await world.rows('SELECT count(*) FROM users')).toEqual([[99]])
      },
      { bytesMax: 64 * 1024 * 1024 },
    ))

  test('sql: a local view: a write that stays incomplete does not hold its row for ever', () =>
    inWorld(async (world) => {
      world.store.isLocal = true
      const [view] = await observe(world)
      world.sql.close()
      world.store.lossChance = 1
      await failure(view.write({ statements: [{ sql: MOVE }] }))
      await world.sleep(200)
      expect(await world.rows('SELECT score FROM users', [], view)).toEqual([[0], [0]])
      await world.sleep(1_000)
      expect(await world.rows('SELECT score FROM users', [], view)).toEqual([[1], [0]])
    }))
})
