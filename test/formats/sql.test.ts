import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ValueKind } from '@cassiopeia/protocol'
import { failure, inWorld, type World } from '../../packages/sql/test/world'
import { deepTest } from '../tiers'

/** Keys, values in hex and a `seen`, as the first version with SQL wrote them. Never write it anew. */
const FIXTURE: {
  schema: string
  writes: string[][]
  keys: { key: string; kind: ValueKind; hex: string }[]
  seen: string
} = JSON.parse(readFileSync(join(__dirname, 'sql.json'), 'utf8'))

/** The same for version 2 of the schema. A step is a schema or a write. Never write it anew. */
const FIXTURE_2: Pick<typeof FIXTURE, 'keys'> & { steps: string[] } = JSON.parse(
  readFileSync(join(__dirname, 'sql-2.json'), 'utf8'),
)

const ROWS = [
  [-(2n ** 63n), 'a/b é', Buffer.from([0, 255]), 0.5, null],
  [7, '', Buffer.alloc(0), 2, 'any'],
]

const rowKeys = ({ store }: World) => [...store.keys.keys()].filter((key) => key !== 'sql/.schema')

describe('formats: SQL', () => {
  test('formats: SQL, version 1: rows with and without a mark, and a deleted one, are read', () =>
    inWorld(
      async (world) => {
        const writes = FIXTURE.keys.map(({ key, kind, hex }) => ({
          key: Buffer.from(key),
          value: { kind, bytes: Buffer.from(hex, 'hex'), expiryMs: 0 },
        }))
        await world.store.commit({ reads: [], writes })
        const params = { sql: 'SELECT * FROM t ORDER BY i', after: FIXTURE.seen }
        expect((await world.open().query(params)).rows).toEqual(ROWS)
        await world.sleep(1_000)
        expect(world.sql.state().tables).toMatchObject([{ rows: 2, skipped: 0 }])
      },
      { schema: FIXTURE.schema },
    ))

  test('formats: SQL, version 1: the same statements write the same keys and values', () =>
    inWorld(
      async (world) => {
        for (const statements of FIXTURE.writes) await world.write(...statements)
        // The bytes of a mark are random, or a time.
        const masked = (hex: string) => hex.replace(/93c408.{16}02c4(00|10.{32})$/, 'MARK')
        expect(
          rowKeys(world).map((key) => [
            key,
            masked(world.store.find(key).value!.bytes.toString('hex')),
          ]),
        ).toEqual(FIXTURE.keys.map(({ key, hex }) => [key, masked(hex)]))
      },
      { schema: FIXTURE.schema },
    ))

  deepTest(
    'formats: SQL: a new schema is stored as its text, unless that looks like version 2',
    async () => {
      const table = (rest: string) => `CREATE TABLE t (id INT PRIMARY KEY, ${rest}) STRICT`
      const plain = [
        `${table('a ANY COLLATE NOCASE DEFAULT (1) CHECK (a <> 2)')}; CREATE INDEX i ON t (a)`,
        table(
          '"unique" TEXT DEFAULT \'REFERENCES\', b TEXT DEFAULT CURRENT_TIME, c INT DEFAULT true',
        ),
        ...['a INT UNIQUE', 'a INT REFERENCES t', 'a INT AS (1)', 'a TEXT DEFAULT ""'].map(table),
        table('__proto__ INT'),
        table('a INT').replace('STRICT', ''),
        table('a INT').replace('id INT', 'id REAL'),
        table('a INT').replace('id INT', 'id TEXT COLLATE NOCASE'),
        table('a INT').replace('TABLE t', 'TABLE "t t"'),
        `PRAGMA foreign_keys = 0; ${table('a INT')}`,
        `CREATE TABLE IF NOT EXISTS sqlite_stat1 (tbl, idx, stat); ${table('a INT')}`,
        'CREATE VIEW v AS VALUES (1)',
      ]
      const others = [`-- cassio schema, version 2\n${table('a INT')}`]
      await inWorld(async (world) => {
        for (const sql of [...plain, ...others]) {
          await world.sql.applySchema({ sql: '', drop: true })
          await world.sql.applySchema({ sql })
          expect([sql, world.stored('sql/.schema') === sql]).toEqual([sql, plain.includes(sql)])
          expect((await world.sql.schema()).sql).toBe(sql)
        }
      })
    },
  )

  test('formats: SQL, version 2: the schema and its rows are read, and written the same', () =>
    inWorld(
      async (world) => {
        for (const step of FIXTURE_2.steps) {
          if (step.startsWith('CREATE')) await world.sql.applySchema({ sql: step })
          else await world.write(step)
        }
        const stored = [...world.store.keys].map(([key, { value }]) => {
          return { key, kind: value!.kind, hex: value!.bytes.toString('hex') }
        })
        expect(stored).toEqual(FIXTURE_2.keys)
        const sql = 'SELECT quote(k), n, quote(v), __proto__, later, g FROM "a/b" ORDER BY n, k'
        expect(await world.rows(sql, [], world.open())).toEqual([
          ['1.5', 1, '2.0', 'p', 'first', 'real'],
          ["'Ab'", 'x', '2', null, 'second', 'integer'],
        ])
      },
      { schema: '' },
    ))

  test('formats: SQL, a later version: views fail, and the schema is not replaced', () =>
    inWorld(async (world) => {
      const other = world.open()
      await other.ready()
      world.store.set('sql/.schema', '-- cassio schema, version 3\n')
      const early = failure(other.applySchema({ sql: '', drop: true }))
      await world.sleep(100)
      const write = world.write("INSERT INTO users (name) VALUES ('a')")
      for (const answer of await Promise.all([early, failure(write)])) {
        expect(answer).toMatch(/has version 3.*Upgrade/)
      }
    }))
})
