import { accessTo, failure, inWorld, Replay, type World } from '../world'

const NOTES = 'CREATE TABLE notes (id INTEGER PRIMARY KEY, staff TEXT) STRICT;'
const STAFF = `CREATE TABLE staff (id INTEGER PRIMARY KEY, salary INTEGER) STRICT;
  CREATE INDEX by_salary ON staff (salary);
  CREATE VIEW rich AS SELECT id FROM staff WHERE salary > 9;
  CREATE VIEW richest AS SELECT max(id) FROM rich;`
const ANN = accessTo(['sql/notes/', 'sql/Staff/', 'pay/'], ['sql/notes/'])

const PROBES = [
  'SELECT salary FROM staff',
  'SELECT bonus FROM staff',
  'SELECT 1 FROM STAFF',
  'SELECT 1 FROM Staff',
  "SELECT 1 FROM main.'staff' INDEXED BY by_salary",
  'SELECT 1 FROM [staff] INDEXED BY other',
  'SELECT 1 FROM notes INDEXED BY by_salary',
  'SELECT id FROM notes, staff',
  'SELECT 1 FROM staff, missing',
  'SELECT 1 UNION SELECT * FROM staff',
  'SELECT notes.id FROM notes LEFT JOIN staff USING (id)',
  'SELECT id FROM (SELECT id, (SELECT salary FROM staff) FROM notes)',
  'SELECT 1 FROM staff(1)',
  'EXPLAIN QUERY PLAN SELECT 1 FROM notes WHERE 0 AND id IN (SELECT salary FROM staff)',
  'SELECT name FROM rich',
  'SELECT * FROM richest',
  'INSERT INTO staff VALUES (1)',
  'UPDATE staff SET bonus = 1',
  'SELECT * FROM cassio_keys_7061792f',
  'SELECT nothing_here FROM cassio_keys_78',
  'SELECT staff FROM notes',
  'WITH staff AS (SELECT 1 AS salary) SELECT salary FROM staff',
]

async function answers({ sql: engine }: World): Promise<unknown[]> {
  const all: unknown[] = [await failure(engine.followTable('STAFF', () => {}, ANN))]
  for (const sql of PROBES) {
    // The root user has compiled the same text before.
    await failure(engine.query({ sql }))
    all.push([
      sql,
      await failure(engine.query({ sql }, ANN)),
      await failure(engine.write({ statements: [{ sql }] }, ANN)),
      await failure(engine.subscribe({ sql }, () => {}, ANN)),
    ])
  }
  return [...all, await engine.schema(ANN), engine.state(ANN).tables]
}

describe('sql: hidden names', () => {
  test('sql: tables that a caller may not read: it gets the answers of a cluster without them', async () => {
    const withHidden = async (world: World) => {
      await world.sql.ready(undefined, { p: 'pay/', x: 'x' })
      return answers(world)
    }
    const without = await inWorld(answers, { schema: NOTES })
    expect(await inWorld(withHidden, { schema: NOTES + STAFF })).toEqual(without)
    expect(without).toContainEqual([PROBES[0], ...Array(3).fill(expect.stringMatching('FORBID'))])
    expect(without).toContainEqual([PROBES.at(-1), 'no error', 'no error', 'no error'])
  })

  test('sql: the inner name of a table over keys: only a request that names the prefix reads it', () =>
    inWorld(async (world) => {
      const sql = 'SELECT * FROM cassio_keys_7061792f'
      await world.sql.ready(undefined, { x: 'x' })
      expect(await failure(world.sql.query({ sql }))).toMatch('no such table')
      expect(await failure(world.sql.query({ sql, tables: { p: 'pay/' } }))).toBe('no error')
      expect(await failure(world.sql.query({ sql }))).toMatch('no such table')
      expect(await failure(world.sql.subscribe({ sql }, () => {}))).toMatch('no such table')
    }))

  test('sql: a foreign key to a hidden table: the schema shows neither it nor its column', () =>
    inWorld(
      async (world) => {
        expect((await world.sql.schema(ANN)).sql).toBe(
          'CREATE TABLE notes (id INTEGER PRIMARY KEY REFERENCES "(hidden)", up REFERENCES Notes, ' +
            'FOREIGN KEY (up) REFERENCES "(hidden)" ON DELETE CASCADE);\n',
        )
      },
      {
        schema:
          `${STAFF} CREATE TABLE notes (id INTEGER PRIMARY KEY REFERENCES staff, up REFERENCES Notes, ` +
          'FOREIGN KEY (up) REFERENCES [staff] (salary) ON DELETE CASCADE)',
      },
    ))

  test('sql: a new schema points a followed view at a hidden table: the error does not name it', () =>
    inWorld(async (world) => {
      const schemaOf = (table: string) =>
        `${NOTES} ${STAFF} CREATE VIEW ids AS SELECT id FROM ${table}`
      await world.sql.applySchema({ sql: schemaOf('notes'), drop: true })
      const replay = new Replay()
      await world.sql.subscribe({ sql: 'SELECT id FROM ids' }, replay.listener, ANN)
      await world.sql.applySchema({ sql: schemaOf('staff') })
      await world.sleep(1_000)
      expect(replay.faults).toEqual([expect.stringMatching(/^CASSIO_FORBIDDEN(?!.*staff)/)])
    }))

  test('sql: a stored schema with a mistake: only its readers see it quoted', () =>
    inWorld(
      async (world) => {
        world.store.set('sql/.schema', `${NOTES} CREATE INDEX i ON notes (secret)`)
        await world.sleep(100)
        const missing = await failure(world.sql.query({ sql: 'SELECT 1 FROM Staff' }, ANN))
        expect(world.sql.state().problem).toMatch('secret')
        expect(missing + world.sql.state(ANN).problem).toMatch(/^(?!.*secret).*cannot be used/)
      },
      { schema: NOTES },
    ))
})
