import { KeyedRandom, readSqliteBinary, Simulation } from '@cassiopeia/env'
import type { SqlStatement, SqlValue } from '@cassiopeia/protocol'
import { seeds } from '../../../../test/seed'
import { byTier } from '../../../../test/tiers'
import type { Database } from '../../src/database'
import { sqliteOpener } from '../../src/sqlite/sqlite-database'
import { inWorld, unordered } from '../world'
import { heldClaims } from './support'

/** Each has a table `t` with `id`, `a` and `b`, and comes with the target of an upsert. */
const SCHEMAS: readonly (readonly [string, string[]])[] = [
  ['(a)', ['CREATE TABLE t (id INTEGER PRIMARY KEY, a UNIQUE, b TEXT COLLATE NOCASE UNIQUE)']],
  [
    '(a, b)',
    [
      'CREATE TABLE t (a REAL, b TEXT COLLATE RTRIM, id INT PRIMARY KEY, UNIQUE (a, b)) WITHOUT ROWID',
    ],
  ],
  [
    '(lower(a)) WHERE b IS NOT NULL',
    [
      'CREATE TABLE t (id INTEGER PRIMARY KEY, a NUMERIC, b)',
      'CREATE UNIQUE INDEX i ON t (lower(a) DESC) WHERE b IS NOT NULL',
    ],
  ],
  [
    '(g)',
    ['CREATE TABLE t (g AS (a || b) COLLATE NOCASE UNIQUE, a TEXT, id TEXT PRIMARY KEY, b INT)'],
  ],
]
const VALUES = ['NULL', '1', '1.0', "'1'", "'a'", "'A'", "'a '", "x'61'", '2', '2.5']

function draw(random: KeyedRandom, target: string): SqlStatement {
  const of = (...items: string[]) => items[random.below(items.length)]!
  const [value, id] = [() => of(...VALUES), () => random.below(7)]
  const row = () => `(${id()}, ${value()}, ${value()})`
  const or = of('', '', 'OR REPLACE', 'OR IGNORE')
  const upsert = of(
    `${target} DO UPDATE SET b = excluded.b`,
    'DO NOTHING',
    'DO UPDATE SET a = NULL',
  )
  const sql = of(
    `INSERT ${or} INTO t (id, a, b) VALUES ${row()}`,
    `INSERT ${or} INTO t (id, a, b) VALUES ${row()}, ${row()}`,
    `INSERT INTO t (id, a, b) VALUES ${row()} ON CONFLICT ${upsert}`,
    `UPDATE ${or} t SET ${of('a', 'b')} = ${value()} WHERE id = ${id()}`,
    `UPDATE ${or} t SET id = ${id()} WHERE id = ${id()}`,
    `DELETE FROM t WHERE id = ${id()}`,
  )
  return { sql }
}

/** @returns the number of rows that each statement has changed, or the error. */
function runInSqlite(db: Database, statements: readonly SqlStatement[]): SqlValue[] | string {
  db.run('BEGIN')
  try {
    const counts = statements.map(({ sql }) => db.run(sql) && db.changes)
    db.run('COMMIT')
    return counts
  } catch (error) {
    db.run('ROLLBACK')
    return (error as Error).message
  }
}

const CASES = seeds(1).flatMap((seed) => SCHEMAS.map((schema) => [seed, ...schema] as const))

test.each(CASES)(
  'sql: random writes through stale views: as in SQLite: seed %i, %s',
  (seed, target, creates) =>
    inWorld(
      async (world) => {
        const { ports } = new Simulation({ seed }).process('reference')
        const db = sqliteOpener(readSqliteBinary(), ports)()
        for (const sql of creates) db.run(sql)
        const random = new KeyedRandom(seed, target)
        const views = [world.sql, world.open(), world.open()]
        world.store.delayMs = 30
        for (let step = 0; step < byTier(100, 250); step += 1) {
          const statements = Array.from({ length: 1 + random.below(2) }, () => draw(random, target))
          const got = await views[random.below(3)]!.write({ statements }).then(
            ({ results }) => results.map(({ rowsAffected }) => rowsAffected),
            ({ message }: Error) => message,
          )
          expect([step, statements, got]).toEqual([step, statements, runInSqlite(db, statements)])
        }
        await world.sleep(1_000)
        const all = 'SELECT id, quote(a), quote(b) FROM t'
        for (const view of [...views, world.open()]) {
          expect(unordered(await world.rows(all, [], view))).toBe(unordered(db.run(all)))
        }
        await world.write('DELETE FROM t')
        expect(heldClaims(world)).toEqual([])
      },
      { seed, schema: creates.join(';') },
    ),
)
