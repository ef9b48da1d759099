import {
  ALL_ROWS,
  decideChange,
  decimalValue,
  type Execution,
  joinCollection,
  layoutOf,
  type ModifyStatement,
  NATIVE,
  PAGE_BYTES_MAX,
  type PartitionChange,
  parseStatement,
  planModify,
  RESULT_BYTES_MAX,
  schemaFromStatements,
  serialize,
  Work,
} from '../src'
import { MemoryTables, TINY_PAGES } from './memory-tables'
import { allPages, int, intList, numbersOf, prepareIn, upTo } from './statements'

const SCHEMA = schemaFromStatements([
  'CREATE TABLE shop.t (k int, c int, data blob, PRIMARY KEY (k, c))',
  `CREATE TYPE shop.wide (${Array.from({ length: 1000 }, (_, at) => `field${at} int`)})`,
  `CREATE TABLE shop.large (a text, b int, l list<int>, w list<frozen<wide>>,
    PRIMARY KEY ((a, b)))`,
  `CREATE TABLE shop.near (k int, c decimal, d decimal, v varint, l frozen<list<decimal>>,
    s set<decimal>, f frozen<set<decimal>>, PRIMARY KEY (k, c))`,
  `CREATE TABLE shop.dear (k int, c int, d decimal, ds frozen<list<decimal>>,
    ts frozen<list<timestamp>>, m frozen<map<int, int>>, PRIMARY KEY (k, c))`,
  'CREATE TABLE shop.spread (k int, c int, s int static, v int, PRIMARY KEY (k, c))',
])

const prepare = (text: string) => prepareIn(SCHEMA, text)
const repeated = (count: number, text: string) => Array(count).fill(text).join(', ')
const ROW = "WHERE a = 'a' AND b = 1"

/** Leaves 100 elements and 10,000 bytes. */
function nearlySpent(): Work {
  const work = new Work()
  work.countElements(524_288 - 100)
  work.countBytes(128 * 2 ** 20 - 10_000)
  return work
}

test('select: large rows: a page ends at its bound, and a result without pages is refused', async () => {
  const store = new MemoryTables()
  const insert = prepare('INSERT INTO t (k, c, data) VALUES (0, ?, ?)')
  const data = Buffer.alloc(PAGE_BYTES_MAX / 16)
  for (const c of upTo(3)) await insert(store, { values: [int(c), data] })
  const select = (count: number) => `SELECT ${upTo(count).map(() => 'data')} FROM t WHERE k = 0`
  const pages = await allPages(prepare(select(8)), store, { pageSize: 100 })
  expect(pages.map((page) => page.length)).toEqual([2, 1])
  const tooMany = prepare(select(RESULT_BYTES_MAX / data.length / 2))
  await expect(tooMany(store)).rejects.toThrow('larger than 64 MiB')
})

test('select: large rows are sorted: only those within the LIMIT count for the size', async () => {
  const store = new MemoryTables()
  const data = Buffer.alloc(RESULT_BYTES_MAX / 96)
  await prepare('UPDATE t SET data = ? WHERE k IN (0, 1) AND c = 0')(store, { values: [data] })
  const select = (limit: number) =>
    prepare(`SELECT ${repeated(50, 'data')} FROM t WHERE k IN (0, 1) ORDER BY c LIMIT ${limit}`)
  expect((await select(1)(store))!.rows.length).toBe(1)
  await expect(select(2)(store)).rejects.toThrow('larger than 64 MiB. Use a lower LIMIT')
})

// test/budgets/cql.test.ts sends such requests in their full size to a real node.
describe('short requests that stand for much work', () => {
  test.each([
    ['bound collections', `UPDATE large SET l = l - ?, l = l + ? ${ROW}`],
    ['JSON', `INSERT INTO large JSON '{"a": "a", "b": 1, "l": [${upTo(100)}]}'`],
    ['fields that JSON leaves out', `INSERT INTO large JSON '{"a": "a", "b": 1, "w": [{}]}'`],
    ['long keys', `SELECT b FROM large WHERE a = '${'a'.repeat(200)}' AND b IN (${upTo(60)})`],
    [
      'functions',
      `DELETE FROM large WHERE b = 1 AND a = ${'to_json('.repeat(15)}now()${')'.repeat(15)}`,
    ],
  ])('%s: they count towards the limits of the request', async (_, text) => {
    const source = { timeUuid: () => Buffer.alloc(16, 0x11), randomUuid: undefined as never }
    const options = { values: [intList(upTo(60)), intList(upTo(60))], source, work: nearlySpent() }
    await expect(prepare(text)(new MemoryTables(), options)).rejects.toThrow(/524288|128 MiB/)
  })

  test('selectors: they are limited for each page of the store, and not in all', async () => {
    const store = new MemoryTables(TINY_PAGES)
    const insert = prepare('INSERT INTO t (k, c, data) VALUES (0, ?, ?)')
    for (const c of upTo(6)) await insert(store, { values: [int(c), Buffer.alloc(2 ** 20)] })
    const select = (count: number) =>
      prepare(`SELECT ${repeated(count, 'count(data)')} FROM t`)(store, { work: new Work() })
    expect(numbersOf(await select(50))).toEqual([Array(50).fill(6)])
    await expect(select(200)).rejects.toThrow('more than 128 MiB')
  })

  test('fields that literals leave out: they count as terms', () => {
    const { statement, markers } = parseStatement(`UPDATE large SET w = [{field0: 1}] ${ROW}`)
    const { terms } = planModify(statement as ModifyStatement, markers, SCHEMA, 'shop')
    expect(terms).toBeGreaterThan(1000)
  })

  test('a long key for many rows: the write is refused before any cell is made', async () => {
    const run = prepare(`DELETE FROM large WHERE a = '${'a'.repeat(30_000)}' AND b IN ?`)
    const refused = run(new MemoryTables(), { values: [intList(upTo(2300))] })
    await expect(refused).rejects.toThrow('writes more than 67108864 bytes')
  })

  test('many CONTAINS conditions: refused', async () => {
    const conditions = Array(129).fill('l CONTAINS 1').join(' AND ')
    const run = prepare(`DELETE FROM large ${ROW} IF ${conditions}`)
    await expect(run(new MemoryTables())).rejects.toThrow('at most 128 CONTAINS')
  })

  test('many columns of one large type: their layout has the type once', () => {
    const { type } = SCHEMA.table('shop', 'large').columnsByName.get('w')!
    const columns = Array(50).fill({ keyspace: 'shop', table: 'large', name: 'w', type })
    expect(layoutOf(columns).match(/field999/g)).toHaveLength(1)
  })
})

describe('a page of the store whose rows together exceed the limit', () => {
  /** Each value that a selector reads costs more than a turn, and six exceed the limit. */
  class DearWork extends Work {
    override countBytes(count: number): void {
      super.countBytes(count > 0 ? 25 * 2 ** 20 : 0)
    }
  }
  const store = new MemoryTables()

  beforeAll(async () => {
    for (const k of upTo(16)) await prepare(`UPDATE spread SET s = ${k} WHERE k = ${k}`)(store)
    for (const k of [1, 2]) {
      await prepare(`UPDATE spread SET v = ${k} WHERE k = ${k} AND c IN (${upTo(9)})`)(store)
    }
  })

  test.each([
    'SELECT c, s + 0 FROM spread',
    'SELECT c, s + 0 FROM spread WHERE k > 2 ALLOW FILTERING',
    'SELECT c, v + 0 FROM spread WHERE k IN (0, 1, 2) LIMIT 15',
    'SELECT c, v + 0 FROM spread WHERE k = 1 ORDER BY c DESC',
    'SELECT c, v + 0 FROM spread PER PARTITION LIMIT 7',
    'SELECT k, sum(v) FROM spread GROUP BY k',
    'SELECT sum(s) FROM spread',
  ])('%s: it pauses, and has the same rows', async (text) => {
    const run = prepare(text)
    const expected = numbersOf(await run(store))
    const pause = jest.fn(async () => {})
    expect(numbersOf(await run(store, { pause, work: new DearWork() }))).toEqual(expected)
    expect(pause).toHaveBeenCalled()
    const late = { pageSize: 100, isLate: () => true, work: new DearWork() }
    const pages = await allPages(run, store, late)
    expect(pages.flat()).toEqual(expected)
    expect(pages.length > 1).toBe(expected.length > 1)
  })
})

describe('operations that are dear for their size', () => {
  const KEY = 'WHERE k = 0 AND c = 0'
  const ZONED = '2020-03-08 02:30 America/New_York'
  const LONG = '7'.repeat(2000)

  test.each([
    ['a name of a zone', `ts = ['${ZONED}']`, 40],
    ['an abbreviation of a zone', "ts = ['2020-03-08 02:30 pst']", 40],
    ['zones in a constant call', `ts = from_json('[${repeated(10, `"${ZONED}"`)}]')`, 400],
    ['a series', 'd = exp((decimal) ?)', 1000],
    ['a long number', `d = ${LONG}`, 100],
    ['a constant operand with a large exponent', 'd = (decimal) 1e9000 + (decimal) 1', 5000],
  ])('%s: counts as terms, which do not weigh in the cache', (_, assignment, least) => {
    const { statement, markers } = parseStatement(`UPDATE dear SET ${assignment} ${KEY}`)
    const plan = planModify(statement as ModifyStatement, markers, SCHEMA, 'shop')
    expect(plan.terms).toBeGreaterThan(least)
    expect(plan.keptTerms).toBeLessThan(least)
  })

  test.each([
    ['zones in JSON', `INSERT INTO dear JSON '{"k": 0, "c": 0, "ts": ["${ZONED}", "${ZONED}"]}'`],
    ['a long number in JSON', `INSERT INTO dear JSON '{"k": 0, "c": 0, "d": ${LONG}}'`],
    ['a long bound number', `UPDATE dear SET d = ? ${KEY}`],
  ])('%s: counts towards the bytes of the request', async (_, text) => {
    const options = { values: [serialize(NATIVE.decimal, LONG)], work: nearlySpent() }
    await expect(prepare(text)(new MemoryTables(), options)).rejects.toThrow('128 MiB')
  })

  test.each([
    ['an operand with a large exponent', 'SELECT d + d FROM dear', 10_000],
    ['a sum that has become long', 'SELECT collection_sum(ds) FROM dear', 1000],
    ['elements that become JSON', 'SELECT to_json(ts) FROM dear', 300],
    ['SELECT JSON', 'SELECT JSON ts FROM dear', 300],
    ['a function of a collection', 'SELECT map_keys(m) FROM dear', 100],
    ['the items that CONTAINS passes', 'SELECT k FROM dear WHERE m CONTAINS 1 ALLOW FILTERING', 30],
    ['an element of a collection', 'SELECT m[1] FROM dear', 50],
    [
      'a long number in a filter',
      `SELECT k FROM dear WHERE d = 1${'0'.repeat(9000)} ALLOW FILTERING`,
      100,
    ],
  ])('%s: counts towards the work of a page', async (_, text, least) => {
    const store = new MemoryTables()
    const columns = `d = 1e9000, ds = [1e1000, ${upTo(10)}], ts = [${upTo(100)}],
      m = {${upTo(100).map((at) => `${at}: 0`)}}`
    await prepare(`UPDATE dear SET ${columns} ${KEY}`)(store)
    const work = new Work()
    await prepare(text)(store, { work })
    expect(work.cost).toBeGreaterThan(least)
  })

  test('a value with a field that was added after the plan: it is compared without it', async () => {
    const schemaWith = (fields: string) =>
      schemaFromStatements([
        `CREATE TYPE shop.grown (${fields})`,
        'CREATE TABLE shop.t (k int PRIMARY KEY, v frozen<grown>)',
      ])
    const store = new MemoryTables()
    const insert = `INSERT INTO t (k, v) VALUES (0, {a: '${'a'.repeat(64)}', b: 7})`
    await prepareIn(schemaWith('a text, b int'), insert)(store)
    const select = prepareIn(schemaWith('a text'), 'SELECT max(v) FROM t')
    expect(numbersOf(await select(store))).toEqual([[7]])
  })

  test.each(['', 'WHERE k = 0'])('dear rows %s: the read pauses between pages', async (where) => {
    const store = new MemoryTables()
    for (const c of upTo(4)) await prepare(`INSERT INTO dear (k, c, d) VALUES (0, ${c}, 0)`)(store)
    const pausesOf = async (selectors: string): Promise<number> => {
      const pause = jest.fn(async () => {})
      const run = prepare(`SELECT ${selectors} FROM dear ${where}`)
      expect((await run(store, { pause, work: new Work() })).rows).toHaveLength(4)
      return pause.mock.calls.length
    }
    expect(await pausesOf('d')).toBe(0)
    expect(await pausesOf(repeated(200, 'exp(d)'))).toBeGreaterThanOrEqual(3)
  })
})

describe('numbers that are dear to compare', () => {
  /** A number just above 1. Its first bytes do not tell it from 1, or from other such numbers. */
  const near = (scale: number) => `1.${'1'.padStart(scale, '0')}`
  const bound = (scale: number) => decimalValue({ unscaled: 10n ** BigInt(scale) + 1n, scale })
  const listOf = (items: Buffer[]) =>
    joinCollection({ kind: 'list', element: NATIVE.decimal, isFrozen: false }, items)
  const KEY = 'WHERE k = 0 AND c = 0'
  const SHORT = upTo(40).map((at) => 20 + ((at * 7) % 40))

  class ConditionTables extends MemoryTables {
    async change(change: PartitionChange, execution: Execution) {
      const read = { ...change, ranges: ALL_ROWS, isReverse: false, rowsMax: 1, after: undefined }
      const first = (await this.readPartition(read, execution)).partitions[0]!.rows[0]!
      decideChange(change, { statics: undefined, row: () => first, first }, 2n, execution.work)
      return { isApplied: true }
    }
  }

  test.each([
    ['IF with IN', `DELETE FROM near ${KEY} IF d IN (1)`, 100],
    ['IF with <', `DELETE FROM near ${KEY} IF d < 1`, 100],
    ['IF with a padded number', `DELETE FROM near ${KEY} IF v = 2`, 80],
    ['IF with a list', `DELETE FROM near ${KEY} IF l = [1]`, 100],
    ['IF with CONTAINS', `DELETE FROM near ${KEY} IF l CONTAINS 1`, 100],
    ['IF with an element of a set', `DELETE FROM near ${KEY} IF f CONTAINS 1`, 100],
    ['a filter on a stored number', `SELECT k FROM near WHERE d = 1 ALLOW FILTERING`, 100],
    ['an element of a stored set', 'SELECT f[1] FROM near WHERE k = 0', 100],
    ['ORDER BY', 'SELECT k FROM near WHERE k IN (1, 2) ORDER BY c', 100],
    ['a set in JSON', `INSERT INTO near JSON '{"k": 0, "c": 0, "f": [${SHORT.map(near)}]}'`, 400],
    ['a bound set', `UPDATE near SET f = ? ${KEY}`, 400],
    ['the elements of a write', `UPDATE near SET s = s + {${SHORT.map(near)}} ${KEY}`, 200],
    ['IN', `DELETE FROM near WHERE k = 0 AND c IN (${SHORT.map(near)})`, 400],
  ])('%s: counts towards the work of the request', async (_, text, least) => {
    const store = new ConditionTables()
    const long = near(6000)
    const padded = Buffer.concat([Buffer.alloc(8191), Buffer.of(1)])
    const update = `UPDATE near SET d = ${long}, v = ?, l = [${long}], f = {${long}} ${KEY}`
    await prepare(update)(store, { values: [padded] })
    await prepare(`INSERT INTO near (k, c) VALUES (1, ${long})`)(store)
    await prepare('INSERT INTO near (k, c) VALUES (2, 1)')(store)
    const work = new Work()
    // A read would count anew for each page.
    work.reset = () => {}
    await prepare(text)(store, { work, values: [listOf(SHORT.map(bound))] })
    expect(work.cost).toBeGreaterThan(least)
  })

  test('a literal set: sorting it counts as terms', () => {
    const text = `UPDATE near SET f = {${SHORT.map(near)}} ${KEY}`
    const { statement, markers } = parseStatement(text)
    const { terms } = planModify(statement as ModifyStatement, markers, SCHEMA, 'shop')
    expect(terms).toBeGreaterThan(400)
  })

  test('the elements of a stored row: sorting them counts, whatever is selected', async () => {
    const store = new MemoryTables()
    const add = prepare(`UPDATE near SET s = s + ? ${KEY}`)
    for (const scale of [20, 21]) await add(store, { values: [listOf([bound(scale)])] })
    const count = jest.spyOn(Work.prototype, 'countCost')
    await prepare('SELECT k FROM near')(store)
    expect(Math.max(...count.mock.calls.flat())).toBeGreaterThanOrEqual(3)
    count.mockRestore()
  })
})
