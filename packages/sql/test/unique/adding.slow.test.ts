import type { CassioError } from '@cassiopeia/protocol'
import { deepOnly, deepTest } from '../../../../test/tiers'
import { accessTo, failure, type World } from '../world'
import { heldClaims, USERS, withTwoViews, writeDuring } from './support'

const PLAIN = USERS.replace(' UNIQUE', '')
const INDEXED = `${PLAIN}; CREATE UNIQUE INDEX by_email ON users (email)`
const ALL = 'SELECT id, email FROM users ORDER BY id'
const insert = (id: number, email: string) => `INSERT INTO users VALUES (${id}, '${email}', 0)`

/** Lets the next commit take this long before it takes effect. */
function delayCommit(world: World, ms: number): void {
  const { store } = world
  const { commit } = store
  store.commit = async (params) => {
    store.commit = commit
    await world.sleep(ms)
    return store.commit(params)
  }
}

/** Starts a write that has run with the present schema, and commits later. */
async function lateWrite(world: World, sql: string, ms: number) {
  delayCommit(world, ms)
  const outcome = world.sql.write({ statements: [{ sql }], timeoutMs: 60_000 }).catch((e) => e)
  await world.sleep(50)
  return { outcome }
}

describe('sql: adding and dropping a UNIQUE', () => {
  test.each([USERS, ...deepOnly(INDEXED)])(
    'sql: rows that differ: %s applies, and can be dropped',
    (sql) =>
      withTwoViews(async (world, other) => {
        await world.write(insert(1, 'a'), insert(2, 'a'))
        expect(await failure(other.applySchema({ sql }))).toMatch(/do not fit.*UNIQUE/)
        await world.write('DELETE FROM users WHERE id = 2')
        const designer = accessTo(['sql/'], ['sql/.schema'])
        expect(await failure(other.applySchema({ sql }, designer))).toMatch('FORBIDDEN')
        await other.applySchema({ sql })
        expect(await failure(world.write(insert(2, 'a')))).toMatch('UNIQUE')
        await world.write(insert(2, 'b'))
        // Only the new row has a claim, and another form of the same constraint keeps it.
        await other.applySchema({ sql: sql === USERS ? INDEXED : USERS, timeoutMs: 1_000 })
        expect(heldClaims(world)).toHaveLength(1)
        await other.applySchema({ sql: PLAIN })
        expect(heldClaims(world)).toEqual([])
        await world.write(insert(3, 'a'))
      }, PLAIN),
  )

  test('sql: a writer with the old schema: its row gets a claim', () =>
    withTwoViews(async (world, other) => {
      const { outcome } = await lateWrite(world, insert(1, 'a'), 2_000)
      await other.applySchema({ sql: USERS })
      expect(await outcome).toMatchObject({ runs: 1 })
      expect(heldClaims(world).map((name) => world.stored(name))).toEqual([{ row: '1' }])
    }, PLAIN))

  test('sql: a writer with the old schema stores a duplicate: the old schema returns, with all rows', () =>
    withTwoViews(async (world, other) => {
      await world.write(insert(1, 'a'), 'INSERT INTO gone VALUES (1)')
      const { outcome } = await lateWrite(world, insert(2, 'a'), 2_000)
      const refusal = await failure(other.applySchema({ sql: USERS, drop: true }))
      expect(refusal).toMatch(/sql\/users\/2 and sql\/users\/1 .* old schema is in force/)
      expect(await outcome).toMatchObject({ runs: 1 })
      await world.sleep(100)
      expect((await world.rows(ALL)).join(' ')).toBe('1,a 2,a')
      expect(await world.rows('SELECT * FROM gone')).toEqual([[1]])
    }, `${PLAIN}; CREATE TABLE gone (id INTEGER PRIMARY KEY)`))

  test('sql: a row that is skipped during the check: no INSERT takes its key', () =>
    withTwoViews(async (world, other) => {
      await world.write(insert(1, 'a'))
      await lateWrite(world, insert(2, 'a'), 2_000)
      const refusal = failure(other.applySchema({ sql: USERS }))
      await world.sleep(3_000)
      const numbered = "INTO users (email) VALUES ('b')"
      for (const sql of [`INSERT ${numbered}`, `REPLACE ${numbered}`, insert(2, 'b')]) {
        expect(await failure(world.write(sql))).toMatch('skipped row sql/users/2')
      }
      expect(await refusal).toMatch('old schema is in force')
      await world.sleep(100)
      expect((await world.rows(ALL)).join(' ')).toBe('1,a 2,a')
    }, PLAIN))

  const table = (name: string, columns: string) =>
    `CREATE TABLE ${name} (id INTEGER PRIMARY KEY, ${columns});`
  test.each([
    ['a new table', '', table('t', 'v UNIQUE, w'), '(1, 1, 1), (2, 2, 2)'],
    ...deepOnly<[string, string, string, string]>([
      'a new column',
      table('t', 'v'),
      table('t', 'v, w UNIQUE'),
      '(1, 1, 1), (2, 2, 2)',
    ]),
    ...deepOnly<[string, string, string, string]>([
      'no CHECK',
      table('t', 'v, w CHECK (w > 1)'),
      table('t', 'v, w'),
      '(1, 1, 1), (2, 2, 2)',
    ]),
    ...deepOnly<[string, string, string, string]>([
      'no UNIQUE',
      table('t', 'v UNIQUE, w'),
      table('t', 'v, w'),
      '(1, 1, 1), (2, 1, 2)',
    ]),
  ])('sql: a duplicate, and the change also has %s: its rows stay', (_, old, next, values) =>
    withTwoViews(async (world, other) => {
      await world.write(insert(1, 'a'))
      await lateWrite(world, insert(2, 'a'), 2_000)
      const refusal = failure(other.applySchema({ sql: `${next} ${USERS}` }))
      await world.sleep(3_000)
      await world.write(`INSERT INTO t VALUES ${values}`)
      const answer = await refusal
      await world.sleep(100)
      for (const view of [world.sql, world.open()]) {
        const rows = await world.rows('SELECT * FROM t ORDER BY id', [], view)
        expect(rows.map((row) => `(${row.join(', ')})`).join(', ')).toBe(values)
        expect((await world.rows(ALL, [], view)).join(' ')).toBe('1,a 2,a')
      }
      expect(answer).toMatch('applied without its new UNIQUE')
      await world.write('DELETE FROM users WHERE id = 2')
      await other.applySchema({ sql: `${next} ${USERS}` })
      expect(await failure(world.write(insert(2, 'a')))).toMatch('UNIQUE')
    }, `${old} ${PLAIN}`),
  )

  test('sql: a write that outlasts the check: it is not acknowledged, unless the schema fits', () =>
    withTwoViews(async (world, other) => {
      const harmless = await lateWrite(world, insert(1, 'a'), 9_000)
      await other.applySchema({ sql: `${PLAIN}; CREATE INDEX i ON users (n)` })
      expect(await harmless.outcome).toMatchObject({ runs: 1 })
      const { outcome } = await lateWrite(world, insert(2, 'a'), 9_000)
      await other.applySchema({ sql: USERS })
      expect(await outcome).toMatchObject({ code: 'CASSIO_TIMEOUT', applied: 'unknown' })
      await world.sleep(100)
      expect(await world.rows(ALL)).toEqual([[1, 'a']])
    }, PLAIN))

  test('sql: a crash halfway: the same schema is refused again until the duplicate is gone', () =>
    withTwoViews(async (world, other) => {
      await world.write(insert(1, 'a'))
      await lateWrite(world, insert(2, 'a'), 2_000)
      const applying = other.applySchema({ sql: USERS }).catch((error: CassioError) => error)
      await world.sleep(1_000)
      other.close()
      expect(await applying).toMatchObject({ applied: 'unknown' })
      expect(await failure(world.sql.applySchema({ sql: USERS }))).toMatch('views skip a row')
      await world.write(`REPLACE INTO users VALUES (2, 'b', 0)`)
      await world.sql.applySchema({ sql: USERS })
      expect((await world.rows(ALL)).join(' ')).toBe('1,a 2,b')
      expect(world.stored('sql/.schema.checking')).toBeUndefined()
    }, PLAIN))

  deepTest.each([false, true])(
    'sql: two programs apply the same schema, duplicate %s: same answer',
    (hasDuplicate) =>
      withTwoViews(async (world, other) => {
        await world.write(insert(1, 'a'))
        await lateWrite(world, insert(2, hasDuplicate ? 'a' : 'b'), 2_000)
        const first = failure(other.applySchema({ sql: USERS }))
        await world.sleep(200)
        const answers = [await failure(world.sql.applySchema({ sql: USERS })), await first]
        expect(answers).toEqual(
          Array(2).fill(expect.stringMatching(hasDuplicate ? 'not fit' : 'no error')),
        )
        expect(heldClaims(world)).toHaveLength(hasDuplicate ? 0 : 1)
      }, PLAIN),
  )

  deepTest('sql: another client keeps writing rows: the check still ends', () =>
    withTwoViews(async (world) => {
      let answer: string | undefined
      void failure(world.sql.applySchema({ sql: USERS })).then((text) => {
        answer = text
      })
      for (let id = 0; answer === undefined; id += 1) {
        world.store.set(`sql/users/${id}`, { id, email: `${id}` })
        await world.sleep(10)
      }
      expect(answer).toBe('no error')
    }, PLAIN),
  )

  test('sql: a view gets the schema before an older row: it writes only once it has the row', () =>
    withTwoViews(async (world, other) => {
      const stored = world.store.keys.get('sql/.schema')!.value!.bytes.toString()
      const { outcome } = await writeDuring(world, other, insert(2, 'a'), () => {
        world.store.delayMs = 1_000
        world.store.set('sql/users/1', { id: 1, email: 'a' })
        world.store.delayMs = 1
        world.store.set('sql/.schema', stored.replace('email TEXT', '$& UNIQUE'))
      })
      expect(await outcome).toMatch('UNIQUE')
    }, PLAIN))
})
