import { KeyedRandom, readSqliteBinary } from '@cassiopeia/env'
import type { SqlValue } from '@cassiopeia/protocol'
import { chooseSeed } from '../../../test/seed'
import { deepTest } from '../../../test/tiers'
import type { Guard } from '../src/database'
import { sqliteOpener } from '../src/sqlite/sqlite-database'
import { failure, inWorld, type World } from './world'

const STOPPED = 'CASSIO_TIMEOUT: the statement was stopped after 50ms'
const as = (count: number) => 'a'.repeat(count)
const fields = (name: string) =>
  JSON.stringify(Object.fromEntries(Array.from({ length: 30_000 }, (_, i) => [name + i, 1])))

/** Each of these calls takes seconds if it is not stopped. */
const SLOW_CALLS: readonly (readonly [string, string, string])[] = [
  ['instr(?, ?)', as(200_000), `${as(50_000)}b`],
  ["replace(?, ?, '')", as(200_000), `${as(50_000)}b`],
  ['? LIKE ?', as(1_000_000), `%${as(900)}b`],
  ["? LIKE ? ESCAPE '!'", as(1_000_000), `%${as(900)}b`],
  ['? GLOB ?', as(1_000_000), `*${as(900)}b`],
  ['trim(?, ?)', as(50_000), `${'b'.repeat(20_000)}a`],
  ['ltrim(?, ?)', as(50_000), `${'b'.repeat(20_000)}a`],
  ['rtrim(?, ?)', as(50_000), `${'b'.repeat(20_000)}a`],
  ['unhex(?, ?)', 'x'.repeat(50_000), `${'y'.repeat(20_000)}x`],
  ['json_patch(?, ?)', fields('a'), fields('b')],
  ['jsonb_patch(?, ?)', fields('a'), fields('b')],
]

/** Runs a query while each reading of the clock takes a millisecond. */
async function timed(world: World, sql: string, params: SqlValue[] = []): Promise<string> {
  world.tickMs = 1
  const outcome = await failure(world.sql.query({ sql, params, timeoutMs: 50 }))
  world.tickMs = 0
  return outcome
}

/** Returns whether the view has been filled again while `run` was running. */
async function refills(world: World, run: () => Promise<void>): Promise<boolean> {
  await world.write("INSERT INTO users (name) VALUES ('a')")
  const source = jest.spyOn(world.store, 'source')
  await run()
  expect(await world.rows('SELECT name FROM users')).toEqual([['a']])
  return source.mock.calls.length > 0
}

describe('deadlines', () => {
  deepTest('sql: one slow call of a function: stopped, and the view keeps its rows', () =>
    inWorld(async (world) => {
      const run = async () => {
        for (const [call, ...params] of SLOW_CALLS) {
          const outcome = await timed(world, `SELECT length(${call})`, params)
          expect(`${call} ${outcome}`).toMatch(`${call} ${STOPPED}`)
        }
      }
      expect(await refills(world, run)).toBe(false)
    }),
  )

  test('sql: a slow call in a write: stopped, and nothing is written', () =>
    inWorld(async (world) => {
      const run = async () => {
        const [call, ...params] = SLOW_CALLS[0]!
        const statements = [
          { sql: "INSERT INTO users (name) VALUES ('b')" },
          { sql: `UPDATE users SET score = ${call}`, params },
        ]
        world.tickMs = 1
        expect(await failure(world.sql.write({ statements, timeoutMs: 50 }))).toMatch(STOPPED)
        world.tickMs = 0
      }
      expect(await refills(world, run)).toBe(false)
    }))

  test('sql: a few rows that are slow: stopped at the next row', () =>
    inWorld(async (world) => {
      const sql = 'SELECT sum(length(upper(? || value))) FROM json_each(?)'
      const run = async () =>
        expect(await timed(world, sql, [as(4_000_000), '[1,2,3,4,5,6,7,8]'])).toMatch(STOPPED)
      expect(await refills(world, run)).toBe(false)
    }))

  deepTest.each([
    ['many calls for one row', `SELECT ${new Array(500).fill('length(?1)').join()}`],
    ['many paths in one call', `SELECT json_extract(?1, ${new Array(900).fill("'$.z'").join()})`],
  ])('sql: %s: ended by force, and the view is filled again', (_, sql) =>
    inWorld(async (world) => {
      const value = `{${'"a":1,'.repeat(600_000)}"b":1}`
      const run = async () => expect(await timed(world, sql, [value])).toMatch(STOPPED)
      expect(await refills(world, run)).toBe(true)
    }),
  )

  test('sql: a slow default in a schema: refused', () =>
    inWorld(async (world) => {
      const slow = "instr(printf('%.*c', 4e6, 'a'), printf('%.*c', 2e6, 'a') || 'b')"
      const sql = `CREATE TABLE t (id INTEGER PRIMARY KEY, n INTEGER DEFAULT (${slow})) STRICT`
      expect(await failure(world.sql.planSchema({ sql }))).toMatch('CASSIO_INVALID')
    }))

  test('sql: calls with large arguments: the same results and errors as without a deadline', () => {
    const seed = chooseSeed()
    const random = new KeyedRandom(seed, 'calls')
    const clock = { monotonicMs: () => 0, wallMs: () => 0 }
    const db = sqliteOpener(readSqliteBinary(), { clock, random } as never)()
    const never = () => false
    const guard: Guard = { allows: () => true, isLate: never, isOverdue: never, heapBytesMax: 1e9 }
    const pick = <Item>(items: readonly Item[]) => items[random.below(items.length)]!
    const text = (length: number) =>
      Array.from({ length }, () => pick(['a', 'B', 'é', '%', '*', '0'])).join('')
    const outcome = (run: () => unknown) => {
      try {
        return run()
      } catch (error) {
        return `${(error as { failure: string }).failure} ${error}`
      }
    }
    const calls = [
      ...['instr', 'trim', 'ltrim', 'rtrim', 'unhex'].map((name) => `${name}(?1, ?2)`),
      ...['replace(?1, ?2, ?3)', '?1 LIKE ?2', '?1 LIKE ?2 ESCAPE ?3', '?1 GLOB ?2'],
      ...['json_array(json_patch(?1, ?2))', 'jsonb_patch(?1, ?2)'],
    ]
    for (const call of [...calls, ...calls, ...calls, ...calls]) {
      const part = text(pick([400, 1_100]))
      const whole = text(50) + part.repeat(60) + pick(['', '\0x'])
      const json = (value: string) => JSON.stringify({ [pick(['a', 'b'])]: value })
      const forms = [(value: string) => value, (value: string) => Buffer.from(value)]
      const form = () => pick(call.includes('patch') ? [json, json, json, ...forms] : forms)
      const third = pick([null, 7, 1.5, '', '!', Buffer.from([255]), as(100_000)])
      const values = [form()(whole), form()(pick([part, `%${part}%`, `*${part}*`])), third]
      const run = () => db.run(`SELECT ${call}`, values)
      const got = outcome(() => db.guarded(guard, run))
      const replay = `CASSIO_TEST_SEED=${seed} ${call}`
      expect([replay, JSON.stringify(got)]).toEqual([replay, JSON.stringify(outcome(run))])
    }
  })
})
