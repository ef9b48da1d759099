/** Materialized views. `test/conformance/cql-views.slow.test.ts` has random statements. */
import { CqlErrorCode, CqlLevel, encodeSchema, storedSchemaOf } from '@cassiopeia/cql'
import { connectClient } from '../../../kv/test/node/support'
import { Catalogue } from '../../src/indexes/catalogue'
import { IndexCalls } from '../../src/indexes/index-calls'
import { decideEdit } from '../../src/schema/decide-edit'
import { failureOf, type TableWorld, withTables } from './cluster'

const SECRET = 'a secret of the tests'
const TABLE = 'CREATE TABLE t (k text, c int, v text, w text, PRIMARY KEY (k, c))'
const INSERT = 'INSERT INTO t (k, c, v) VALUES (?, ?, ?)'
const viewOf = (key: string) => `CREATE MATERIALIZED VIEW m AS SELECT * FROM t
  WHERE k IS NOT NULL AND c IS NOT NULL AND v IS NOT NULL PRIMARY KEY (${key})`
const VIEW = viewOf('v, c, k')
const numbers = (length: number) => Array.from({ length }, (_, at) => at)

afterEach(() => jest.restoreAllMocks())

function insertAll({ cluster, session }: TableWorld, rows: readonly unknown[][]): Promise<unknown> {
  return cluster.run(Promise.all(rows.map((row) => session.run(INSERT, row))))
}

test('views: a large partition with a long key: each page costs the same', () =>
  withTables({ nodes: 1, schema: [TABLE, VIEW] }, async (world) => {
    const v = 'v'.repeat(400)
    await insertAll(
      world,
      numbers(600).map((c) => [`k${c % 50}`, c, v]),
    )
    for (const order of ['ASC', 'DESC']) {
      const text = `SELECT c FROM m WHERE v = '${v}' ORDER BY c ${order}`
      const found = (await world.run(text)).map(({ c }) => c)
      expect(order === 'ASC' ? found : found.reverse()).toEqual(numbers(600))
      expect(await world.cellsReadBy(`${text} LIMIT 10`)).toBeLessThan(40)
      expect(await world.cellsReadBy(text, { pageSize: 10 })).toBeLessThan(60 * 40)
    }
  }))

test.each([
  ['cut terms', 1, 300],
  ['whole tokens', 9_000, 1],
  ['more large rows under one term than a page holds', 1, 60_000],
])('views: %s: rows come once, and in order', (_, keyBytes, valueBytes) =>
  withTables({ nodes: 1, schema: [TABLE, viewOf('k, v, c')] }, async (world) => {
    const k = 'k'.repeat(keyBytes)
    const valueAt = (rank: number) => 'v'.repeat(valueBytes) + (100 + rank)
    for (const step of [3, 7]) {
      for (const c of numbers(25)) await world.run(INSERT, [k, c, valueAt((c * step) % 25)])
    }
    for (const pageSize of [4, 100]) {
      const ranks = async (rest: string, ...bounds: number[]) => {
        const values = [k, ...bounds.map(valueAt)]
        const rows = await world.run(`SELECT c FROM m WHERE k = ? ${rest}`, values, { pageSize })
        return rows.map(({ c }) => (Number(c) * 7) % 25)
      }
      expect(await ranks('')).toEqual(numbers(25))
      expect(await ranks('AND v > ? AND v <= ? ORDER BY v DESC', 3, 9)).toEqual([9, 8, 7, 6, 5, 4])
      expect(await ranks('AND v IN (?, ?, ?)', 20, 2, 77)).toEqual([2, 20])
    }
  }),
)

test('views: a long IN and many stale postings: no row is lost, also after the cleaner', () =>
  withTables({ schema: [TABLE, VIEW] }, async (world, cluster) => {
    await insertAll(
      world,
      numbers(300).map((c) => ['k', c, 'old']),
    )
    await world.run(`UPDATE t SET v = 'new' WHERE k = 'k' AND c IN (${numbers(299).slice(1)})`)
    const odd = numbers(150).map((at) => 2 * at + 1)
    const old = "SELECT c FROM m WHERE v = 'old'"
    for (const _ of ['stale', 'cleaned']) {
      expect(await world.run(old, [], { pageSize: 1 })).toEqual([{ c: 0 }, { c: 299 }])
      const rows = await world.run(
        `SELECT c FROM m WHERE v = 'new' AND c IN (${odd}) ORDER BY c DESC`,
      )
      expect(rows.map(({ c }) => c)).toEqual(odd.slice(0, -1).reverse())
      await cluster.advance(12_000)
    }
    expect(await world.cellsReadBy(old)).toBeLessThan(700)
  }))

test('views: a stale posting in a range of tokens: its row is not returned from outside it', () =>
  withTables({ nodes: 1, schema: [TABLE, VIEW] }, async (world) => {
    for (const c of [0, 1]) await world.run(INSERT, ['k', c, `v${c}`])
    const [low, high] = await world.run('SELECT c, v, token(v) AS t FROM m')
    await world.run(INSERT, ['k', low!.c, high!.v])
    expect(await world.run(`SELECT c FROM m WHERE token(v) <= ${low!.t}`)).toEqual([])
    expect(await world.run(`SELECT c FROM m WHERE token(v) > ${low!.t}`)).toHaveLength(2)
  }))

test.each([
  ['ahead', 'DESC'],
  ['back', 'ASC'],
])('views: a row moves %s while it is read: it comes once, and in order', (_, order) =>
  withTables({ schema: [TABLE, viewOf('k, v, c')] }, async (world, cluster) => {
    const others = numbers(20).map((c) => ['k', c + 1, `${order === 'DESC' ? 1 : 9}${100 + c}`])
    await insertAll(world, [...others, ['k', 0, '5000']])
    const writer = world.newSession([1])
    const write = async () => {
      for (const step of numbers(60)) await writer.run(INSERT, ['k', 0, `${5001 + step}`])
    }
    const read = async (limit: number) => {
      for (const _ of numbers(10)) {
        const text = `SELECT c FROM m WHERE k = 'k' ORDER BY v ${order} LIMIT ${limit}`
        const found = (await world.session.run(text)).map(({ c }) => c)
        expect([found.lastIndexOf(0), found.length]).toEqual([0, Math.min(limit, 21)])
      }
    }
    await cluster.run(Promise.all([write(), read(1), read(3), read(100)]))
  }),
)

test('views: TTLs and timestamps: are those of the table, and an expired key ends the row', () =>
  withTables({ nodes: 1, schema: [TABLE, VIEW] }, async (world, cluster) => {
    await world.run("UPDATE t USING TTL 900 AND TIMESTAMP 7 SET w = 'w' WHERE k = 'k' AND c = 1")
    await world.run("UPDATE t USING TTL 5 SET v = 'v' WHERE k = 'k' AND c = 1")
    const text = "SELECT ttl(w) AS t, writetime(w) AS w FROM m WHERE v = 'v'"
    const rows = await world.run(text, [], { level: CqlLevel.SERIAL })
    expect(rows).toEqual([{ t: expect.closeTo(900, -1), w: 7n }])
    await cluster.advance(6_000)
    expect(await world.run(text)).toEqual([])
  }))

test('views: cells spell a clustering value differently: the row stays in the view', () => {
  const schema = [TABLE.replace('c int', 'c decimal'), viewOf('c, v, k')]
  return withTables({ nodes: 1, schema }, async (world) => {
    await world.run("INSERT INTO t (k, c, w) VALUES ('k', 1.0, 'w')")
    await world.run("UPDATE t SET v = 'v' WHERE k = 'k' AND c = 1.00")
    expect(await world.run('SELECT w FROM m WHERE c = 1.00')).toEqual([{ w: 'w' }])
  })
})

test('views: the build does not end: reads say so, and work once it has ended', () =>
  withTables({ schema: [TABLE] }, async (world, cluster) => {
    await world.run(INSERT, ['k', 1, 'v'])
    const stuck = jest.spyOn(Catalogue.prototype, 'markBuilt').mockRejectedValue(new Error('full'))
    await world.run(VIEW)
    const cql = await world.connect()
    expect(await failureOf(cluster.run(cql.query('SELECT c FROM m')))).toMatchObject({
      code: CqlErrorCode.unavailable,
      message: expect.stringContaining('ks.m is still being built'),
    })
    const built = 'SELECT view_name FROM system.built_views'
    expect(await world.run(built)).toEqual([])
    stuck.mockRestore()
    expect(await world.run('SELECT c FROM m', [], { level: CqlLevel.ALL })).toEqual([{ c: 1 }])
    expect(await world.run(built)).toEqual([{ view_name: 'm' }])
  }))

test('views: the schema changes: events tell it, and prepared statements follow', () =>
  withTables({ nodes: 1, schema: [TABLE] }, async (world, cluster) => {
    const events: unknown[] = []
    const cql = await world.connect(0, { onEvent: (event) => void events.push(event) })
    await cluster.run(cql.register(['SCHEMA_CHANGE']))
    const read = () => world.run('SELECT * FROM m WHERE v = ?', ['v'])
    await world.run(INSERT, ['k', 1, 'v'])
    await world.run(VIEW)
    expect(await read()).toEqual([{ v: 'v', c: 1, k: 'k', w: null }])
    const twin = await world.failure('CREATE TABLE m (k int PRIMARY KEY)')
    expect(twin.code).toBe(CqlErrorCode.alreadyExists)
    await world.run('ALTER TABLE t ADD a int')
    expect(await read()).toMatchObject([{ a: null }])
    await world.run('DROP MATERIALIZED VIEW m')
    expect((await failureOf(read())).code).toBe(CqlErrorCode.invalid)
    const expected = ['CREATED m', 'UPDATED t', 'UPDATED m', 'DROPPED m'].map((one) =>
      one.split(' '),
    )
    expect(events).toMatchObject(expected.map(([change, name]) => ({ change, name })))
  }))

test('views: a user type in the key changes: rows stay, and a filter must stay valid', () => {
  const table = TABLE.replace('c int', 'c frozen<p>')
  const schema = ['CREATE TYPE p (a int)', table, VIEW.replace('c IS NOT NULL', 'c > {a: 0}')]
  return withTables({ nodes: 1, schema }, async (world) => {
    await world.run("INSERT INTO t (k, c, v) VALUES ('old', {a: 2}, 'v')")
    await world.run('ALTER TYPE p ADD b int')
    await world.run("INSERT INTO t (k, c, v) VALUES ('new', {a: 1, b: 1}, 'v')")
    expect((await world.failure('ALTER TYPE p RENAME a TO z')).message).toContain('the view m')
    expect(await world.run('SELECT k FROM m')).toEqual([{ k: 'new' }, { k: 'old' }])
  })
})

test("views: grants: those for the view's table count, and a new name needs one too", () =>
  withTables(
    { nodes: 1, node: { secret: SECRET }, schema: [TABLE, VIEW] },
    async (world, cluster) => {
      const root = await connectClient(cluster, { secret: SECRET })
      const password = 'a password of a user'
      const texts = ['SELECT * FROM m', "ALTER MATERIALIZED VIEW m WITH comment = 'a'"]
      for (const table of ['m', 't']) {
        const grants = (['read-table', 'schema'] as const).map((kind) => ({
          kind,
          keyspace: 'ks',
          prefix: table,
        }))
        await cluster.run(root.access.addUser(table, { grants, password }))
        const cql = await world.connect(0, { username: table, password })
        for (const text of [...texts, 'DROP MATERIALIZED VIEW m', VIEW]) {
          const running = cluster.run(cql.query(text))
          if (table === 't' && text !== VIEW) await running
          else expect((await failureOf(running)).code).toBe(CqlErrorCode.unauthorized)
        }
      }
      const grants = ['m', 't'].map((prefix) => ({
        kind: 'schema' as const,
        keyspace: 'ks',
        prefix,
      }))
      await cluster.run(root.access.addUser('both', { grants, password }))
      await cluster.run((await world.connect(0, { username: 'both', password })).query(VIEW))
      await cluster.run(root.disconnect())
    },
  ))

test.each([
  ['v, c, k', 65_535],
  ['(v, c, k)', 65_521],
  ['k, v, c', 65_535],
])('views: the key %s: a value is either in the view or refused', (key, bytesMax) =>
  withTables({ nodes: 1, schema: [TABLE, viewOf(key)] }, async (world) => {
    await world.run(INSERT, ['k', 1, 'v'.repeat(bytesMax)])
    for (const text of [INSERT, `${INSERT} IF NOT EXISTS`, `BEGIN BATCH ${INSERT} APPLY BATCH`]) {
      const { message } = await failureOf(world.run(text, ['k', 2, 'v'.repeat(bytesMax + 1)]))
      expect(message).toContain('the key of the materialized view m')
    }
    for (const name of 'tm') expect(await world.run(`SELECT c FROM ${name}`)).toEqual([{ c: 1 }])
  }),
)

test.each(['v, c, k', '(v, c, k)'])('views: an older row exceeds the key %s: scans say so', (key) =>
  withTables({ nodes: 1, schema: [TABLE] }, async (world) => {
    await world.run(INSERT, ['k', 1, 'v'])
    await world.run(INSERT, ['k', 2, 'v'.repeat(65_536)])
    await world.run(viewOf(key))
    const [row] = await world.run('SELECT token(k) AS at FROM t')
    for (const pageSize of [1, 100]) {
      const { message } = await failureOf(world.run('SELECT c FROM m', [], { pageSize }))
      expect(message).toContain(`its token in t is ${row!.at}`)
    }
    expect(await world.run("SELECT c FROM m WHERE v = 'v' AND c = 1 AND k = 'k'")).toHaveLength(1)
    await world.run(INSERT, ['k', 2, 'short'])
    expect(await world.run('SELECT c FROM m')).toHaveLength(2)
  }),
)

test('views: a filter depends on the time: it is refused', () =>
  withTables({ nodes: 1, schema: [TABLE.replace(/text|int/g, 'timestamp')] }, async (world) => {
    for (const filter of ['c > currentTimestamp()', "c IN ('now', 1)", "k = 'now'"]) {
      const text = VIEW.replace(`${filter[0]} IS NOT NULL`, filter)
      expect((await world.failure(text)).message).toContain('must be constant')
    }
  }))

test('views: the types of the key are huge: a view is refused, and an index is not', () => {
  const tuple = (part: string) => `tuple<${numbers(50).map(() => part)}>`
  const table = TABLE.replace('c int, v text', 'c frozen<p>, v frozen<p>')
  const schema = [`CREATE TYPE p (a ${tuple(tuple('int'))})`, table, 'CREATE INDEX ON t (c)']
  return withTables({ nodes: 1, schema }, async (world) => {
    expect((await world.failure(VIEW)).message).toContain('exceed 4096 parts')
  })
})

test("views: a backup's filter names a field that was renamed: the restore is refused", () => {
  const table = TABLE.replace('c int', 'c frozen<p>')
  const schema = ['CREATE TYPE p (a int)', table, VIEW.replace('c IS NOT NULL', 'c = {a: 1}')]
  return withTables({ nodes: 1, schema }, async (world, cluster) => {
    const currentMap = () => cluster.node(0).context.view.map
    const { keyspaces } = storedSchemaOf(currentMap())
    const backup = { keyspaceId: keyspaces[0]!.id, source: encodeSchema(keyspaces) }
    const attempt = { editId: Buffer.alloc(16), sinceEpoch: currentMap().epoch }
    const refusalOf = (action: 'fill' | 'adopt') =>
      decideEdit(currentMap(), { restore: { ...backup, action } }, attempt).answer.refusal?.message
    await world.run('DROP MATERIALIZED VIEW m')
    await world.run('ALTER TYPE p RENAME a TO z')
    expect(refusalOf('fill')).toContain('the view m')
    await world.run('DROP TABLE t')
    expect(refusalOf('adopt')).toContain('the view m')
  })
})

describe('views: a selective WHERE', () => {
  const table = `CREATE TABLE t (k text, s frozen<map<int, int>>, c int, d decimal, v int,
    PRIMARY KEY ((k, s), c, d)) WITH CLUSTERING ORDER BY (c DESC, d ASC)`
  /** With the number of rows that each admits, of 36. All these views have the same key. */
  const FILTERS = Object.entries({
    "k = 'a'": 18,
    "k > 'A' AND c IN (0, 2)": 12,
    'c > 0 AND c <= 1': 12,
    'c < 1 AND d = 1.00': 4,
    '(c, d) > (0, 1) AND (c) < (2)': 16,
    '(c, d) IN ((1, 1), (2, 0))': 8,
    's CONTAINS 1': 18,
    's CONTAINS KEY 1 AND d >= 2': 6,
    'c IN ()': 0,
  })
  const views = FILTERS.map(([filter], at) => {
    const others = [...'kscdv'].filter((name) => !new RegExp(`\\b${name}\\b`).test(filter))
    return `CREATE MATERIALIZED VIEW m${at} AS SELECT * FROM t WHERE ${filter}
      ${others.map((name) => `AND ${name} IS NOT NULL`).join(' ')} PRIMARY KEY (v, c, d, k, s)`
  })
  const withRows = (body: (world: TableWorld) => Promise<void>) =>
    withTables({ nodes: 1, schema: [table, ...views.slice(0, 4)] }, async (world) => {
      await world.run(`UPDATE t SET v = 1 WHERE k IN ('a', 'A') AND s IN ({1: 2}, {2: 1})
        AND c IN (0, 1, 2) AND d IN (0, 1.0, 2)`)
      for (const view of views.slice(4)) await world.run(view)
      await world.cluster.advance(2_000)
      await body(world)
    })

  test('only the rows of the view have postings', () =>
    withRows(async (world) => {
      const asks = jest.spyOn(IndexCalls.prototype, 'ask')
      for (const [at, [filter, count]] of FILTERS.entries()) {
        const rows = await world.run(`SELECT k FROM m${at}`)
        const [{ postings }] = await asks.mock.results.at(-1)!.value
        expect([filter, rows.length, postings.length]).toEqual([filter, count, count])
      }
    }))
})
