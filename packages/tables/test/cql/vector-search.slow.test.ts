import { createHash } from 'node:crypto'
import { CqlLevel } from '@cassiopeia/cql'
import { deepOnly, deepTest } from '../../../../test/tiers'
import { Builder } from '../../src/indexes/builder'
import { CodeMemory } from '../../src/indexes/vectors/code-memory'
import { LoadedCodes } from '../../src/indexes/vectors/loaded-codes'
import { RowStore } from '../../src/rows/row-store'
import { type TableOptions, type TableWorld, withTables } from './cluster'

const upTo = (length: number, from = 0) => Array.from({ length }, (_, at) => from + at)
const dot = (a: number[], b: number[]) => a.reduce((sum, each, at) => sum + each * b[at]!, 0)
const SCORES: Record<string, typeof dot> = {
  cosine: (v, query) => dot(v, query) / Math.sqrt(dot(v, v)),
  dot_product: dot,
  euclidean: (v, query) => 2 * dot(v, query) - dot(v, v),
}
const ALL = { level: CqlLevel.ALL }
const indexOn = (column: string, similarity = 'cosine') =>
  `CREATE INDEX ON t (${column}) USING 'sai' WITH OPTIONS = {'similarity_function': '${similarity}'}`

/** The table `t`, and a model of its vectors. The row n lies in the partition n % 3. */
class Vectors {
  readonly rows = new Map<number, number[]>()

  constructor(
    readonly world: TableWorld,
    private readonly similarity: string,
    private readonly dimensions: number,
  ) {}

  /** The vectors form clusters, have different lengths, and lie far from the origin. */
  vector(seed: number): number[] {
    const noise = (text: string) =>
      createHash('shake128', { outputLength: this.dimensions }).update(text).digest()
    const cluster = noise(`cluster ${seed % 17}`)
    return [...noise(`${seed}`)].map((byte, at) => (byte + cluster[at]!) * (8 + (seed % 5)))
  }

  async write(numbers: number[], vectorOf = (n: number) => this.vector(n)): Promise<void> {
    const text = 'INSERT INTO t (k, n, a, tags, v) VALUES (?, ?, ?, ?, ?)'
    const writes = numbers.map((n) => {
      this.rows.set(n, vectorOf(n))
      return this.world.session.run(text, [n % 3, n, n % 100, [n % 2], this.rows.get(n)], ALL)
    })
    await this.world.cluster.run(Promise.all(writes))
  }

  async search(query: number[], where = '', limit = 10): Promise<number[]> {
    const text = `SELECT n FROM t ${where} ORDER BY v ANN OF ? LIMIT ${limit}`
    return (await this.world.run(text, [query])).map(({ n }) => n as number)
  }

  /** Results must be full, ordered and matching, and have nearly all of the nearest rows. */
  async check(where = '', matches = (_: number) => true, limit = 10): Promise<void> {
    let missed = 0
    for (const query of upTo(2, 1e6).map((seed) => this.vector(seed))) {
      const ranked = [...this.rows]
        .filter(([n]) => matches(n))
        .map(([n, v]) => ({ n, score: SCORES[this.similarity]!(v, query) }))
        .sort((a, b) => b.score - a.score)
        .map(({ n }) => n)
      const found = await this.search(query, where, limit)
      expect([where, found]).toEqual([where, ranked.filter((n) => found.includes(n))])
      expect([where, found.length]).toEqual([where, Math.min(limit, ranked.length)])
      missed += found.filter((n) => ranked.indexOf(n) >= limit).length
    }
    expect([where, missed]).toEqual([where, Math.min(missed, 1)])
  }

  async checkFilters(): Promise<void> {
    await this.check()
    await this.check('WHERE tags CONTAINS 1', (n) => n % 2 === 1)
    await this.check('WHERE a = 7', (n) => n % 100 === 7)
    await this.check('WHERE a > 79 AND tags CONTAINS 0', (n) => n % 100 > 79 && n % 2 === 0)
    await this.check('WHERE k = 1', (n) => n % 3 === 1)
    await this.check('WHERE k = 1 AND n < 200', (n) => n % 3 === 1 && n < 200)
    await this.check('WHERE token(k) = token(2)', (n) => n % 3 === 2)
  }
}

function withVectors(
  given: TableOptions & { similarity?: string; dimensions?: number },
  body: (vectors: Vectors, world: TableWorld) => Promise<void>,
): Promise<void> {
  const { similarity = 'cosine', dimensions = 200, ...options } = given
  const schema = [
    `CREATE TABLE t (k int, n int, a int, tags set<int>, v vector<float, ${dimensions}>,
       PRIMARY KEY (k, n))`,
    indexOn('v', similarity),
    ...['a', 'tags'].map((column) => `CREATE INDEX ON t (${column}) USING 'sai'`),
  ]
  return withTables({ nodes: 1, seed: 1, schema, ...options }, async (world, cluster) => {
    const vectors = new Vectors(world, similarity, dimensions)
    await vectors.write(upTo(400))
    await cluster.advance(2_000)
    await body(vectors, world)
  })
}

/** Returns a function that lists the codes which nodes have loaded. */
function watchLoads(): () => LoadedCodes[] {
  const { mock } = jest.spyOn(LoadedCodes.prototype, 'load')
  return () => mock.contexts as LoadedCodes[]
}

afterEach(() => jest.restoreAllMocks())

test.each([
  ['dot_product', 200] as const,
  ...deepOnly<readonly [string, number]>(
    ['cosine', 5],
    ['cosine', 200],
    ['dot_product', 5],
    ['euclidean', 5],
    ['euclidean', 200],
  ),
])(
  'vector search: %s in %i dimensions: it finds the nearest rows, and scans none',
  (similarity, dimensions) =>
    withVectors({ similarity, dimensions }, async (vectors) => {
      const scans = jest.spyOn(RowStore.prototype, 'readTokens')
      const scored = jest.spyOn(CodeMemory.prototype, 'score')
      await vectors.checkFilters()
      expect([scans.mock.calls.length, scored.mock.calls.length > 0]).toEqual([0, true])
    }),
)

deepTest.each([
  ['filters too large for sets', { 'vectors.set-rows': 1 }],
  ['postings that name whole tokens', { 'indexes.row-bytes': 1, 'vectors.set-rows': 8 }],
  ['no memory', { 'vectors.bytes': 1 }],
])('vector search: %s: the results stay the same', (_, tuning) =>
  withVectors({ tuning, dimensions: 5 }, (vectors) => vectors.checkFilters()),
)

test('vector search: products underflow a float: it finds the nearest rows', () =>
  withVectors({ similarity: 'dot_product', dimensions: 5 }, async (vectors, world) => {
    const tiny = (n: number) => vectors.vector(n).map((element) => element * 2 ** -95)
    const expected = await vectors.search(vectors.vector(1e6))
    await world.run('TRUNCATE t')
    await vectors.write(upTo(400), tiny)
    await world.cluster.advance(2_000)
    expect(await vectors.search(tiny(1e6))).toEqual(expected)
  }))

test('vector search: the index is not built: it reads the rows', async () => {
  jest.spyOn(Builder.prototype, 'wake').mockReturnValue()
  await withVectors({ dimensions: 5 }, (vectors) => vectors.checkFilters())
})

test('vector search: four nodes, a crash and a restart: it finds old and new rows', () =>
  withVectors(
    { nodes: 4, dimensions: 5, tuning: { 'vectors.set-rows': 50 } },
    async (vectors, { cluster }) => {
      await vectors.checkFilters()
      cluster.kill(1)
      await vectors.check()
      await cluster.run(cluster.restart(1))
      await cluster.advance(5_000)
      for (const n of upTo(6, 400)) {
        await vectors.write([n])
        expect(await vectors.search(vectors.vector(n), '', 1)).toEqual([n])
      }
      await vectors.check('', undefined, 50)
    },
  ))

test('vector search: overwrites and deletes: results are right, and codes are freed', async () => {
  const loads = watchLoads()
  await withVectors({ dimensions: 5 }, async (vectors, world) => {
    for (const round of [1, 0, 0, 2]) {
      await vectors.write(upTo(400), (n) => vectors.vector(n + 400 * round))
      await vectors.check()
      await world.cluster.advance(8_000)
    }
    expect(loads().map(({ table }) => table.size <= 800)).toEqual([true])
    await world.run('DELETE FROM t WHERE k IN (0, 1)')
    await world.run('DELETE FROM t WHERE k = 2 AND n > 40')
    await world.run('UPDATE t SET v = null WHERE k = 2 AND n = 2')
    await vectors.check('', (n) => n % 3 === 2 && n <= 40 && n !== 2)
    const { size } = loads()[0]!.table
    await world.cluster.advance(3_000)
    expect(size - loads()[0]!.table.size).toBeGreaterThan(200)
    await world.run('DROP INDEX t_v_idx')
    await world.cluster.advance(3_000)
    expect(loads()[0]!.table.pages).toBe(0)
  })
})

test('vector search: the memory holds a part of the codes: the rest is walked', async () => {
  const loads = watchLoads()
  await withVectors({ dimensions: 30, tuning: { 'vectors.bytes': 100_000 } }, async (vectors) => {
    await vectors.write(upTo(400, 400))
    await vectors.checkFilters()
    const { cluster } = vectors.world
    await cluster.run(cluster.restart(0))
    await vectors.check()
    expect(loads().map(({ covered }) => covered > 2 ** 31 && covered < 2 ** 32)).toEqual([
      true,
      true,
    ])
    expect(loads()[1]!.table.pages).toBe(1)
  })
})

test('vector search: a slow load: concurrent queries share it, and wait for it', () =>
  withVectors({ dimensions: 5 }, async (vectors, { cluster, session }) => {
    const { load } = LoadedCodes.prototype
    const loads = jest.spyOn(LoadedCodes.prototype, 'load')
    loads.mockImplementation(async function (this: LoadedCodes) {
      await new Promise<void>((resolve) => cluster.clientPorts().timers.after(7_000, resolve))
      return load.call(this)
    })
    await cluster.run(cluster.restart(0))
    const text = 'SELECT n FROM t ORDER BY v ANN OF ? LIMIT 1'
    const queries = upTo(5).map((n) => session.run(text, [vectors.vector(n)]))
    expect(await cluster.run(Promise.all(queries))).toEqual(upTo(5).map((n) => [{ n }]))
    expect(loads).toHaveBeenCalledTimes(1)
  }))

deepTest('vector search: equal vectors, and huge ones: the result is full', () =>
  withVectors({ similarity: 'dot_product' }, async (vectors) => {
    const huge = vectors.vector(0).map((each) => each * 1e13)
    await vectors.write(upTo(300, 400), () => huge)
    expect((await vectors.search(huge)).filter((n) => n >= 400)).toHaveLength(10)
    await vectors.check('WHERE k = 0 AND n < 400', (n) => n % 3 === 0 && n < 400)
  }),
)

deepTest('vector search: all vectors move far away: the codes get a new centre', async () => {
  const loads = watchLoads()
  await withVectors({ similarity: 'euclidean' }, async (vectors, { cluster }) => {
    const near = vectors.vector.bind(vectors)
    vectors.vector = (seed) => near(seed).map((each) => each + 4e6)
    await vectors.write(upTo(700))
    await cluster.advance(2_000)
    await vectors.check()
    expect(loads().map(({ centre }) => centre[0]! > 4e6)).toEqual([false, true])
  })
})

deepTest(
  'vector search: thousands of the nearest rows are deleted: it passes them without a scan',
  () =>
    withVectors({ dimensions: 5, similarity: 'euclidean' }, async (vectors, world) => {
      for (const from of upTo(24, 1)) {
        await vectors.write(upTo(400, 400 * from), (n) => [-n, 0, 0, 0, 0])
      }
      await world.run('DELETE FROM t WHERE k IN (0, 1, 2) AND n > 5000')
      const scans = jest.spyOn(RowStore.prototype, 'readTokens')
      expect(await vectors.search([-10_000, 0, 0, 0, 0], '', 2)).toEqual([5_000, 4_999])
      expect(scans).not.toHaveBeenCalled()
    }),
  120_000,
)

test("vector search: statements: Cassandra's rules hold", async () => {
  const schema = [
    `CREATE TABLE t (k int, n int, a int, v vector<float, 2>, w vector<float, 1>,
       s vector<float, 2> STATIC, PRIMARY KEY (k, n))`,
    'INSERT INTO t (k, n, v, s) VALUES (0, 0, [0, 0], [1, 0])',
    ...[indexOn('v'), indexOn('s', 'EUCLIDEAN')],
    'INSERT INTO t (k, n, v) VALUES (0, 1, [1, 2])',
    'INSERT INTO t (k, s) VALUES (1, [1, 1])',
  ]
  const near = 'ORDER BY v ANN OF [1, 1]'
  await withTables({ nodes: 1, schema }, async (world, cluster) => {
    for (const [text, phrase] of [
      [`SELECT * FROM t ${near}`, 'requires a LIMIT'],
      [`SELECT * FROM t ${near} LIMIT 1001`, 'requires a LIMIT'],
      [`SELECT * FROM t ${near} DESC LIMIT 1`, 'Descending'],
      [`SELECT * FROM t ${near}, n LIMIT 1`, 'other ordering'],
      [`SELECT * FROM t ${near} PER PARTITION LIMIT 1 LIMIT 1`, 'per-partition'],
      [`SELECT count(*) FROM t ${near} LIMIT 1`, 'aggregation'],
      [`SELECT * FROM t WHERE a = 1 ${near} LIMIT 1 ALLOW FILTERING`, 'all restricted'],
      [`SELECT * FROM t WHERE k IN (1, 2) ${near} LIMIT 1`, 'IN'],
      ['SELECT * FROM t ORDER BY w ANN OF [1] LIMIT 1', 'to be indexed'],
      ['SELECT * FROM t ORDER BY a ANN OF 1 LIMIT 1', 'float vector'],
      ['SELECT * FROM t ORDER BY v ANN OF null LIMIT 1', 'null'],
      ['SELECT * FROM t ORDER BY v ANN OF [0, 0] LIMIT 1', 'Zero'],
      ['SELECT * FROM t WHERE v = [1, 2]', 'ALLOW FILTERING'],
      ['INSERT INTO t (k, n, v) VALUES (0, 0, [0, 0])', 'Zero'],
      ['UPDATE t SET s = [NaN, 0] WHERE k = 0', '1e17'],
      [indexOn('w'), 'single-dimension'],
      [indexOn('w', 'manhattan'), 'Illegal value'],
      [indexOn('a'), 'vector options'],
      ["CREATE INDEX ON t (a) USING 'sai' WITH OPTIONS = {'ascii': 'true'}", 'analyzed'],
    ]) {
      expect((await world.failure(text!)).message).toContain(phrase)
    }
    const options = { level: CqlLevel.QUORUM, pageSize: 1 }
    const page = await cluster.run(
      world.session.query(`SELECT n FROM t ${near} LIMIT 5`, [], options),
    )
    expect([page.rows.length, page.warnings.length, page.pagingState]).toEqual([1, 2, undefined])
    const byStatic = await world.run('SELECT n FROM t ORDER BY s ANN OF [1, 1] LIMIT 5')
    expect(byStatic).toEqual([{ n: null }, { n: 0 }, { n: 1 }])
  })
})

test('vector search: the asked replica has missed deletes: QUORUM returns no deleted row', () => {
  const schema = ['CREATE TABLE t (k int PRIMARY KEY, v vector<float, 2>)', indexOn('v')]
  return withTables({ schema, node: { hintBytesMax: 0 } }, async (world, cluster) => {
    for (const k of upTo(12))
      await world.run(`INSERT INTO t (k, v) VALUES (${k}, [1, ${k}])`, [], ALL)
    cluster.kill(2)
    await cluster.advance(5_000)
    await cluster.run(world.newSession([0]).run('DELETE FROM t WHERE k IN ?', [upTo(8)]))
    await cluster.run(cluster.restart(2))
    await cluster.advance(2_000)
    const session = world.newSession([2])
    const search = async (level: CqlLevel) => {
      const text = 'SELECT k FROM t ORDER BY v ANN OF [1, 0] LIMIT 2'
      return (await cluster.run(session.run(text, [], { level }))).map(({ k }) => k)
    }
    expect(await search(CqlLevel.ONE)).toEqual([0, 1])
    expect(await search(CqlLevel.QUORUM)).toEqual([8, 9])
  })
})
