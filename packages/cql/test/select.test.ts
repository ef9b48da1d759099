import { KeyedRandom } from '@cassiopeia/env'
import { testSeeds } from '../../../test/seed'
import {
  COMBINATIONS_MAX,
  CqlErrorCode,
  CqlLevel,
  type Execution,
  encodeRows,
  listedRowsReader,
  type PartitionRead,
  type RowPage,
  schemaFromStatements,
  serialize,
  type TableStore,
  tokenOf,
} from '../src'
import { encodePagingState } from '../src/plans/select/paging-state'
import { MemoryTables, TINY_PAGES } from './memory-tables'
import { allPages, int, intList, numbersOf, prepareIn, upTo } from './statements'

// test/conformance/cql-random.slow.test.ts compares rules and results with Cassandra's.

const SCHEMA = schemaFromStatements([
  'CREATE TABLE shop.t (k int, c int, s int STATIC, v int, data blob, PRIMARY KEY (k, c))',
  'CREATE TABLE shop.pairs (a int, b int, PRIMARY KEY ((a, b)))',
  'CREATE TYPE shop.point (x int)',
  'CREATE TABLE shop.points (k int PRIMARY KEY, p frozen<point>)',
  'CREATE TABLE shop.other (k int, c int, PRIMARY KEY (k, c))',
  `CREATE TABLE shop.blobs (k int, c int, v0 blob, v1 blob, v2 blob, v3 blob, s blob STATIC,
     PRIMARY KEY (k, c))`,
  'CREATE TABLE shop.listed (k int, c int, tags set<int>, m map<int, int>, PRIMARY KEY (k, c))',
  `CREATE TABLE shop.falling (k int, b int, c int, PRIMARY KEY (k, b, c))
    WITH CLUSTERING ORDER BY (b ASC, c DESC)`,
])
const TABLE = SCHEMA.table('shop', 't')

const prepare = (text: string) => prepareIn(SCHEMA, text)

const pagesOf = (store: TableStore, text: string, options: Partial<Execution>) =>
  allPages(prepare(text), store, options)

/** Partitions 0 to 3 have 12 rows, of which 2 to 7 are deleted. 4 and 5 have only statics. */
async function filled<Store extends MemoryTables>(store: Store): Promise<Store> {
  const insert = prepare('INSERT INTO t (k, c, v) VALUES (?, ?, ?)')
  const remove = prepare('DELETE FROM t WHERE k = ? AND c = ?')
  for (const k of upTo(4)) {
    for (const c of upTo(12)) await insert(store, { values: [int(k), int(c), int(c % 3)] })
    for (const c of upTo(6)) await remove(store, { values: [int(k), int(c + 2)] })
  }
  await prepare('UPDATE t SET s = 1 WHERE k IN (1, 4, 5)')(store)
  return store
}

describe('select: pages', () => {
  const [whole, store] = [new MemoryTables(), new MemoryTables(TINY_PAGES)]
  beforeAll(() => Promise.all([filled(whole), filled(store)]))

  test.each([
    'SELECT k, c, s FROM t',
    'SELECT k, c FROM t WHERE k IN (5, 0, 1, 4, 9)',
    'SELECT c FROM t WHERE k = 1 ORDER BY c DESC',
    'SELECT k, c FROM t WHERE v = 2 ALLOW FILTERING',
    'SELECT k, c FROM t WHERE s = 1 ALLOW FILTERING',
    'SELECT k, c FROM t PER PARTITION LIMIT 3 LIMIT 11',
    'SELECT k, c FROM t WHERE k IN (0, 1, 2) AND v < 2 PER PARTITION LIMIT 3 ALLOW FILTERING',
    'SELECT DISTINCT k, s FROM t',
    'SELECT k, count(*), sum(v) FROM t GROUP BY k',
    'SELECT k, c, count(*) FROM t WHERE k IN (0, 1, 4) GROUP BY k, c PER PARTITION LIMIT 4',
    'SELECT count(*), max(c) FROM t',
  ])('%s: short pages of the store and late pages lose and repeat no row', async (text) => {
    const [all] = await pagesOf(whole, text, {})
    expect(all!.length).toBeGreaterThan(0)
    for (const pageSize of [1, 2, 5]) {
      const pages = await pagesOf(store, text, { pageSize })
      expect(pages.flat()).toEqual(all)
      for (const page of pages.slice(0, -1)) expect(page).toHaveLength(pageSize)
      const late = await pagesOf(store, text, { pageSize, isLate: () => true })
      expect(late.flat()).toEqual(all)
    }
  })

  test('a filter runs out of time: the page is empty only if the client takes that', async () => {
    const run = prepare('SELECT k FROM t WHERE v = 9 ALLOW FILTERING')
    const options = { pageSize: 10, isLate: () => true }
    expect(await run(store, options)).toMatchObject({ rows: [], pagingState: undefined })
    const late = await run(store, { ...options, takesEmptyPages: true })
    expect(late).toMatchObject({ rows: [], pagingState: expect.any(Buffer) })
    expect(await run(store, { pageSize: 10 })).toMatchObject({ rows: [], pagingState: undefined })
  })

  test('a late page has no row yet: it asks the store for as much as before', async () => {
    const run = prepare('SELECT k FROM t WHERE k IN (6, 7, 8, 9, 10, 11)')
    const empty = new MemoryTables()
    const reads = jest.spyOn(empty, 'readPartition')
    await run(empty, { pageSize: 2, isLate: () => true })
    expect(reads.mock.calls.map(([{ rowsMax }]) => rowsMax)).toEqual([2, 2, 2, 2, 2, 2])
  })
})

describe('select: a paging state from a client', () => {
  const isRefused = { code: CqlErrorCode.protocol }

  test('changed, cut, or of another table or partition: refused', async () => {
    const store = await filled(new MemoryTables())
    const run = prepare('SELECT c FROM t WHERE k = ?')
    const options = { pageSize: 1, values: [int(1)] }
    const state = (await run(store, options)).pagingState!
    for (const at of upTo(state.length)) {
      const changed = Buffer.from(state)
      changed[at]! ^= 1
      for (const pagingState of [changed, state.subarray(0, Math.max(1, at))]) {
        await expect(run(store, { ...options, pagingState })).rejects.toMatchObject(isRefused)
      }
    }
    const other = prepare('SELECT c FROM other WHERE k = 1')
    await expect(other(store, { pagingState: state })).rejects.toMatchObject(isRefused)
    const elsewhere = run(store, { values: [int(2)], pagingState: state })
    await expect(elsewhere).rejects.toMatchObject(isRefused)
  })

  test('forged with a right checksum: returns only rows of the statement', async () => {
    const store = await filled(new MemoryTables())
    const ranges = [{ start: [], includesStart: true, end: [], includesEnd: true }]
    const cursors: (Buffer | undefined)[] = [undefined, Buffer.alloc(0), Buffer.alloc(30, 0xff)]
    for (const k of upTo(4)) {
      const read = { table: TABLE, partitionKey: int(k), ranges, isReverse: false, rowsMax: 1 }
      const page = await store.readPartition({ ...read, after: undefined }, { wallMs: 0 })
      cursors.push(page.partitions[0]!.rows[0]!.cursor)
    }
    let answers = 0
    for (const where of ['k = 1', 'k IN (1, 2)', 'token(k) >= token(2) AND token(k) <= token(2)']) {
      const text = `SELECT k, c FROM t WHERE ${where} AND c >= 9`
      const allowed = numbersOf(await prepare(`${text} ALLOW FILTERING`)(store))
      const run = prepare(`${text} LIMIT 2 ALLOW FILTERING`)
      for (const partitionKey of [undefined, Buffer.alloc(0), ...upTo(4).map(int)]) {
        for (const after of cursors) {
          const position = { partitionKey, after, isPartitionFinished: false, partitionCount: 0 }
          const pagingState = encodePagingState(TABLE, position, 1000)
          const rows = await run(store, { pagingState }).then(numbersOf, (error) => {
            expect(error).toMatchObject(isRefused)
            return []
          })
          expect(rows.length).toBeLessThanOrEqual(2)
          for (const row of rows) expect(allowed).toContainEqual(row)
          answers += rows.length
        }
      }
    }
    expect(answers).toBeGreaterThan(0)
  })
})

describe('select: IN', () => {
  class CountingTables extends MemoryTables {
    reads = 0
    running = 0
    mostRunning = 0
    failingKey: Buffer | undefined

    override async readPartition(read: PartitionRead, execution: Execution): Promise<RowPage> {
      this.reads++
      this.mostRunning = Math.max(this.mostRunning, ++this.running)
      const page = await super.readPartition(read, execution)
      this.running--
      if (this.failingKey?.equals(read.partitionKey)) throw new Error('the replicas are down')
      return page
    }
  }

  test('many keys: each is read once, and 16 at a time', async () => {
    const store = await filled(new CountingTables())
    const run = prepare('SELECT k FROM t WHERE k IN ? AND c = 0')
    const result = await run(store, { values: [intList(upTo(100).reverse())] })
    expect(numbersOf(result)).toEqual([[0], [1], [2], [3]])
    expect(store).toMatchObject({ reads: 100, mostRunning: 16 })
  })

  test('a read fails: the statement fails only if it needs that partition', async () => {
    const store = await filled(new CountingTables())
    store.failingKey = int(1)
    const run = prepare('SELECT c FROM t WHERE k IN (0, 1) LIMIT ?')
    expect((await run(store, { values: [int(6)] })).rows).toHaveLength(6)
    expect(store.reads).toBe(2)
    await expect(run(store, { values: [int(7)] })).rejects.toThrow('the replicas are down')
  })

  test('too many combinations: refused before any read', async () => {
    const store = new CountingTables()
    const list = intList(upTo(Math.sqrt(COMBINATIONS_MAX) + 1))
    const result = prepare('SELECT * FROM pairs WHERE a IN ? AND b IN ?')(store, {
      values: [list, list],
    })
    await expect(result).rejects.toThrow('the limit is 65536')
    expect(store.reads).toBe(0)
  })
})

test.each([
  ['SELECT c FROM t WHERE k = 1', CqlLevel.ANY, 'only supported for writes'],
  ['SELECT c FROM t WHERE k IN (1, 2)', CqlLevel.SERIAL, 'one partition at a time'],
  ['SELECT c FROM t', CqlLevel.LOCAL_SERIAL, 'one partition at a time'],
])('select: %s at level %d: refused', async (text, level, message) => {
  await expect(prepare(text)(new MemoryTables(), { level })).rejects.toThrow(message)
})

test('select: a paged IN at SERIAL: each partition is read', async () => {
  const store = new MemoryTables()
  const reads = jest.spyOn(store, 'readPartition')
  const options = { level: CqlLevel.SERIAL, pageSize: 5_000 }
  await prepare('SELECT c FROM t WHERE k IN (1, 2)')(store, options)
  expect(reads.mock.calls.map(([{ partitionKey }]) => partitionKey)).toEqual([int(1), int(2)])
})

test('select: too many tests of one collection: refused', () => {
  const relations = upTo(129).map((at) => `tags CONTAINS ${at}`)
  const text = `SELECT k FROM listed WHERE ${relations.join(' AND ')} ALLOW FILTERING`
  expect(() => prepare(text)).toThrow('more than 128')
})

test('select: IN as a filter of a descending column: finds each value', async () => {
  const store = new MemoryTables()
  for (const c of upTo(6)) await prepare(`INSERT INTO falling (k, b, c) VALUES (0, 0, ${c})`)(store)
  const result = await prepare('SELECT c FROM falling WHERE c IN (0, 1, 3, 5) ALLOW FILTERING')(
    store,
  )
  expect(numbersOf(result)).toEqual([[5], [3], [1], [0]])
})

test('select: toJson of an empty user type: its fields are null', async () => {
  const store = new MemoryTables()
  await prepare('INSERT INTO points (k, p) VALUES (0, ?)')(store, { values: [Buffer.alloc(0)] })
  const result = await prepare('SELECT toJson(p) FROM points')(store)
  expect(`${result!.rows[0]![0]}`).toBe('{"x": null}')
})

test('select: listed rows: sorted, restricted and paged like those of a table', async () => {
  const table = SCHEMA.table('shop', 'listed')
  const typeOf = (name: string) => table.columnsByName.get(name)!.type
  const rows = [3, 1, 2].flatMap((k) =>
    [2, 0, 1].map((c) => [
      ...[int(k), int(c)],
      serialize(typeOf('m'), new Map([[k, c]])),
      serialize(typeOf('tags'), c === 0 ? [] : [c, 7]),
    ]),
  )
  const store = listedRowsReader(() => rows) as TableStore
  const select = async (text: string) => (await pagesOf(store, text, { pageSize: 2 })).flat()
  const keys = [1, 2, 3].sort((a, b) => (tokenOf(int(a)) < tokenOf(int(b)) ? -1 : 1))
  expect(await select('SELECT k, c FROM listed')).toEqual(
    keys.flatMap((k) => upTo(3).map((c) => [k, c])),
  )
  expect(await select('SELECT DISTINCT k FROM listed')).toEqual(keys.map((k) => [k]))
  expect(await select('SELECT c, tags FROM listed WHERE k = 2 ORDER BY c DESC')).toEqual([
    [2, 7],
    [1, 7],
    [0, null],
  ])
  expect(await select('SELECT c FROM listed WHERE k = 2 AND c IN (0, 2)')).toEqual([[0], [2]])
  expect(await select('SELECT k, c FROM listed WHERE m[3] = 1 ALLOW FILTERING')).toEqual([[3, 1]])
})

testSeeds(
  'select: values that are copied from their cells: encoded as written',
  5,
  async (seed) => {
    const random = new KeyedRandom(seed, 'wide')
    const draw = (count: number) => random.u32() % count
    // Entries of up to 126 bytes without an expiry have headers of the size of an answer's lengths.
    const sizes = [0, 1, 24, 25, 48, 49, 100, 126, 127, 300]
    const newValue = () => Buffer.from(upTo(sizes[draw(sizes.length)]!).map(() => draw(256)))
    const all = ['v0', 'v1', 'v2', 'v3', 's']
    const store = new MemoryTables()
    const rows = upTo(12).map((c) => new Map<string, Buffer | null>([['c', int(c)]]))
    for (const at of upTo(24)) {
      const c = at % rows.length
      const names = at < rows.length ? all : [all[draw(all.length)]!]
      const values = names.map(() => (draw(8) === 0 ? null : newValue()))
      const text = `INSERT INTO blobs (k, c, ${names}) VALUES (0, ${c}, ${names.map(() => '?')})`
      const ttl = draw(4) === 0 ? 100 : 0
      await prepare(`${text} USING TTL ${ttl}`)(store, { values, timestamp: BigInt(at) })
      for (const [i, name] of names.entries()) {
        for (const row of name === 's' ? rows : [rows[c]!]) row.set(name, values[i]!)
      }
    }
    const to = { version: 4, stream: 0 } as const
    for (const names of [all, ...upTo(10).map(() => upTo(6).map(() => [...all, 'c'][draw(6)]!))]) {
      const result = await prepare(`SELECT ${names} FROM blobs`)(store)
      const written = rows.map((row) => names.map((name) => row.get(name)!))
      const plain = { columns: result.columns, rows: written, pagingState: undefined }
      expect(encodeRows(to, result).toString('hex')).toBe(encodeRows(to, plain).toString('hex'))
      expect(JSON.stringify(result.rows)).toBe(JSON.stringify(written))
    }
  },
)

test('select: an empty key beside an empty IN: is refused if Cassandra would read statics', async () => {
  const outcomeOf = async (columns: string, filter = '') => {
    const select = prepare(`SELECT ${columns} FROM t WHERE k = ? AND c IN () ${filter}`)
    try {
      return (await select(new MemoryTables(), { values: [Buffer.alloc(0)] })).rows
    } catch (error) {
      return (error as Error).message
    }
  }
  const refusal = 'Key may not be empty'
  const outcomes = await Promise.all(['v', 's, v', 'c'].map((columns) => outcomeOf(columns)))
  expect(outcomes).toEqual([[], refusal, refusal])
  expect(await outcomeOf('c', 'AND s = 1 ALLOW FILTERING')).toBe(refusal)
})
