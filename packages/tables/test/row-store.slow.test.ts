import {
  CqlLevel,
  type Entry,
  type Execution,
  isBatchRecordKey,
  parseRowKey,
  partitionPrefix,
  type RowWrite,
  type Schema,
  schemaFromStatements,
  type Table,
  tokenOf,
  type WriteType,
} from '@cassiopeia/cql'
import { type CassioError, ConsistencyLevel, cellKey, isTombstone } from '@cassiopeia/protocol'
import { Visit } from '@cassiopeia/storage'
import { insideOf } from '../../../test/inside'
import { testSeeds } from '../../../test/seed'
import { byTier, deepTest } from '../../../test/tiers'
import { CassandraModel, type ModelPartition } from '../../cql/test/cassandra-model'
import { ALL_ROWS, int, linesOf, RandomWrites, readPages } from '../../cql/test/rows/random-writes'
import type { Node } from '../../kv/src/node/node'
import type { SimulatedCluster } from '../../server/src/testing/simulated-cluster'
import { startCluster } from '../../server/src/testing/start-cluster'
import { RowStore } from '../src/rows/row-store'
import { tableGoneError } from '../src/rows/table-gone'
import type { TableService } from '../src/table-service'

const CREATED = schemaFromStatements([
  "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
  `CREATE TABLE k.t (p int, c int, s int STATIC, a int, m map<int, int>, PRIMARY KEY (p, c))
     WITH gc_grace_seconds = 0`,
]).table('k', 't')
/** The table lies in the keyspace that every cluster has, so these tests need no schema changes. */
const TABLE: Table = { ...CREATED, keyspaceId: 0 }
const SCHEMA = {
  tables: [TABLE],
  isDead: () => false,
  tableByNumber: () => TABLE,
} as unknown as Schema
const PARTITIONS = 1_024
const ALL_TOKENS = { lowest: -(2n ** 63n), highest: 2n ** 63n - 1n }

class World {
  private readonly stores = new WeakMap<Node, RowStore>()

  private constructor(readonly cluster: SimulatedCluster) {}

  static async start(nodes: number, seed = 1): Promise<World> {
    const node = { partitionBits: 10, replicationFactor: Math.min(3, nodes) }
    const world = new World(await startCluster({ simulated: true, nodes, node, seed }))
    for (let i = 0; i < nodes; i += 1) world.store(i)
    return world
  }

  service(index: number): TableService {
    return insideOf(this.cluster.node(index)).tables.load()
  }

  store(index: number): RowStore {
    const node = this.cluster.node(index)
    const service = this.service(index)
    const store =
      this.stores.get(node) ?? service.add(new RowStore({ ...service.parts, schema: () => SCHEMA }))
    this.stores.set(node, store)
    return store
  }

  get wallMs(): number {
    return this.cluster.node(1 % this.cluster.contactPoints.length).context.wallMs()
  }

  execution(index: number, level: CqlLevel = CqlLevel.QUORUM): Execution {
    const deadlineMs = this.service(index).parts.time.refresh() + 2_000
    return { level, deadlineMs, wallMs: this.wallMs } as Execution
  }

  set(key: number, value: Buffer, offsetMs = 0, c = 0): RowWrite {
    const column = TABLE.columnsByName.get('a')!.number
    const entries: Entry[] = [{ kind: 'value', column, value, expiry: 0 }]
    const timestamp = BigInt(Math.floor(this.wallMs + offsetMs)) * 1000n
    const target = { kind: 'row', clustering: [int(c)] } as const
    return { table: TABLE, partitionKey: int(key), target, timestamp, entries }
  }

  /** @returns the error, if the write fails. */
  write(
    writes: readonly RowWrite[],
    { index = 0, type = 'UNLOGGED_BATCH' as WriteType, level = CqlLevel.QUORUM as CqlLevel } = {},
  ): Promise<CassioError | undefined> {
    const written = this.store(index).write(writes, type, this.execution(index, level))
    return this.cluster.run(
      written.then(
        () => undefined,
        (error) => error,
      ),
    )
  }

  scan(index = 0, rowsMax = 1_000, table = TABLE): Promise<ModelPartition[]> {
    const read = { table, ranges: [ALL_ROWS], rowsMax, ...ALL_TOKENS, ...WHOLE_PARTITIONS }
    const page = (after?: Buffer) =>
      this.store(index).readTokens({ ...read, after }, this.execution(index))
    return this.cluster.run(readPages(page))
  }

  /** The live cells in a node's own store. */
  async stored(index: number): Promise<Buffer[]> {
    const cells: Buffer[] = []
    const partitions = Array.from({ length: PARTITIONS }, (_, i) => i)
    const scan = this.service(index).parts.store.scanRange({ partitions }, (cell, at) => {
      const copy = Buffer.from(cell.subarray(at, at + cell.readUInt32BE(at)))
      if (!isTombstone(cell, at)) cells.push(copy)
      return Visit.next
    })
    await this.cluster.run(scan)
    return cells
  }

  async kinds(index: number): Promise<string[]> {
    const keys = (await this.stored(index)).map((cell) => cellKey(cell, 0))
    return keys.map((key) => {
      if (isBatchRecordKey(key)) return 'record'
      return parseRowKey(key)!.isDated ? 'dated' : 'recent'
    })
  }

  partitionOf(key: number): number {
    return this.store(1).partitionOf(partitionPrefix(TABLE, int(key)))
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.cluster.close()
  }
}

const ONLY_ROW = { kind: 'row', clustering: [] } as const
const WHOLE_PARTITIONS = { skipsPartition: false, partitionRowsMax: Number.POSITIVE_INFINITY }

function expected(writes: readonly RowWrite[]): string[] {
  const model = new CassandraModel()
  model.apply(writes)
  return linesOf(model.partitions(TABLE, 0))
}

describe('the store of rows', () => {
  testSeeds(
    'four nodes, of which one is cut off: reads as Cassandra',
    byTier(1, 30),
    async (seed) => {
      await using world = await World.start(4, seed)
      const { cluster } = world
      const random = cluster.simulation.random('rows')
      const draw = (count: number) => random.below(count)
      const writes = new RandomWrites(draw, TABLE, 25, Math.floor(world.wallMs / 1000) + 3_600)
      const model = new CassandraModel()
      for (let i = 0; i < 60; i += 1) {
        if (i === 30) cluster.partition([[0, 1, 2], [3]])
        const offsetMs = [0, 0, -4_000, 4_000, -3_600_000, 3_600_000][draw(6)]!
        const timestamp = BigInt(Math.floor(world.wallMs + offsetMs) * 1000 + i)
        const batch = Array.from({ length: 1 + draw(5) }, () => writes.next(timestamp))
        const type = draw(2) === 0 ? 'BATCH' : 'UNLOGGED_BATCH'
        expect(await world.write(batch, { index: draw(3), type })).toBeUndefined()
        model.apply(batch)
      }
      cluster.heal()
      const partitions = model.partitions(TABLE, world.wallMs)
      expect(linesOf(await world.scan(3, 1 + draw(30)))).toEqual(linesOf(partitions))
      for (const { partitionKey, statics, rows } of partitions.slice(0, 8)) {
        const read = { table: TABLE, partitionKey, ranges: [ALL_ROWS], rowsMax: 2, isReverse: true }
        const page = (after?: Buffer) =>
          world.store(3).readPartition({ ...read, after }, world.execution(3))
        const reversed = { partitionKey, statics, rows: rows.toReversed() }
        expect(linesOf(await cluster.run(readPages(page)))).toEqual(linesOf([reversed]))
      }
    },
  )

  test('recent writes overwrite; others, and those below a cutoff, are dated', async () => {
    await using world = await World.start(3)
    const all = { level: CqlLevel.ALL }
    const writes = [-2_000, -1_000, -3_000].map((offsetMs, i) => world.set(1, int(i), offsetMs))
    for (const write of writes) await world.write([write], all)
    expect(await world.kinds(0)).toEqual(['recent'])

    // One replica refuses, so the others keep the recent cell too.
    world.service(2).parts.local.cutoffs.raise(world.partitionOf(1), world.wallMs - 100)
    writes.push(world.set(1, int(7), -500), world.set(1, int(8), -60_000))
    for (const write of writes.slice(3)) expect(await world.write([write], all)).toBeUndefined()
    expect(await world.kinds(2)).toEqual(['recent', 'dated', 'dated'])
    expect(linesOf(await world.scan())).toEqual(expected(writes))

    // A restore copies cells into another table, and their timestamps stay.
    const other = { ...TABLE, number: 900 }
    const { deadlineMs } = world.execution(0)
    const cells = await world.stored(0)
    await world.cluster.run(
      world.store(0).writeAsDated(cells, other, ConsistencyLevel.QUORUM, deadlineMs),
    )
    expect(linesOf(await world.scan(1, 10, other))).toEqual(expected(writes))

    const large = (count: number) =>
      Array.from({ length: count }, (_, c) => world.set(2, Buffer.alloc(1_000_000), 0, c))
    const small = world.set(3, int(1))
    expect((await world.write([small, ...large(5)]))?.message).toMatch(/^Batch too large/)
    expect(await world.scan()).toHaveLength(1)
    expect(await world.write(large(4))).toBeUndefined()
  })

  test('only an acknowledged batch leaves hints; a refused one leaves nothing', async () => {
    await using world = await World.start(3)
    const { cluster } = world
    const { hints } = cluster.node(0).coordinator.shared
    const keep = jest.spyOn(hints!, 'keep')
    cluster.partition([[0, 1], [2]])
    const batch = (key: number) => [0, 1].map((c) => world.set(key, int(c), 0, c))
    expect(await world.write(batch(1), { level: CqlLevel.ALL })).toMatchObject({
      applied: 'unknown',
    })
    expect(keep).not.toHaveBeenCalled()

    cluster.kill(2)
    await cluster.advance(15_000)
    const refusal = await world.write([...batch(2), ...batch(3)], {
      level: CqlLevel.ALL,
      type: 'BATCH',
    })
    expect(refusal).toMatchObject({ code: 'CASSIO_UNAVAILABLE', applied: 'none' })
    expect(await world.kinds(0)).toEqual(['recent', 'recent'])
    expect(await world.write(batch(4))).toBeUndefined()
    expect(keep).toHaveBeenCalledTimes(1)
  })

  deepTest('replicas finish a logged batch that has failed, however old it is', async () => {
    await using world = await World.start(3)
    const { cluster } = world
    const failHalfway = async (keys: readonly number[]) => {
      const batch = keys.map((key) => world.set(key, int(key)))
      const closed = [0, 1, 2].map((i) => world.service(i).parts.local.closed)
      for (const each of closed) each.add(world.partitionOf(keys[1]!))
      expect(await world.write(batch, { type: 'BATCH' })).toMatchObject({ applied: 'unknown' })
      return { batch, open: () => closed.forEach((each) => void each.clear()) }
    }

    const late = await failHalfway([1, 2])
    await cluster.advance(31_000)
    late.open()
    const { batch, open } = await failHalfway([3, 4])
    open()
    cluster.kill(0)
    expect(await world.kinds(1)).toContain('record')
    await cluster.advance(17_000)

    expect(linesOf(await world.scan(1))).toEqual(expected([...late.batch, ...batch]))
    expect(await world.kinds(1)).not.toContain('record')
  })

  testSeeds(
    'rows by key: memtables, tables and replicas: as Cassandra',
    byTier(1, 30),
    async (seed) => {
      await using world = await World.start(3, seed)
      const { cluster } = world
      const table: Table = { ...TABLE, clustering: [], hasStatics: false }
      const random = cluster.simulation.random('rows')
      const draw = (count: number) => random.below(count)
      const writes = new RandomWrites(draw, table, 6, Math.floor(world.wallMs / 1000) + 3_600)
      const model = new CassandraModel()
      const keys = Array.from({ length: 7 }, (_, key) => int(key))
      const read = async (level: CqlLevel, laterMs: number) => {
        const execution = { ...world.execution(0, level), wallMs: world.wallMs + laterMs }
        // All rows are read before any is looked at, so that a reused buffer would show.
        const found = keys.map((key) => world.store(0).readOnlyRow(table, key, execution)!)
        const rows = await cluster.run(Promise.all(found))
        const partitions = rows.map(({ content }, i) => ({
          partitionKey: keys[i]!,
          statics: undefined,
          rows: content === undefined ? [] : [{ clustering: [], content }],
        }))
        const wanted = linesOf(model.partitions(table, execution.wallMs))
        expect(linesOf(partitions).sort()).toEqual(wanted.sort())
        return found.map((each) => !(each instanceof Promise))
      }
      const write = async (batch: RowWrite[], index = 0, level: CqlLevel = CqlLevel.ALL) => {
        expect(await world.write(batch, { index, level })).toBeUndefined()
        model.apply(batch)
      }
      const at = (offsetMs: number, i: number) =>
        BigInt(Math.floor(world.wallMs + offsetMs) * 1000 + i)

      await write([{ ...world.set(0, int(7)), table, target: ONLY_ROW }])
      expect(await read(CqlLevel.ONE, 0)).not.toContain(false)
      expect(await read(CqlLevel.QUORUM, 0)).not.toContain(true)
      // The last row has more cells than the first request takes.
      const pile = Array.from({ length: 40 }, (_, i) => world.set(6, int(i), -60_000 - i))
      for (const each of pile) await write([{ ...each, table, target: ONLY_ROW }])
      for (let i = 0; i < 24; i += 1) {
        const timestamp = at([0, 0, -4_000, -3_600_000][draw(4)]!, i)
        await write(Array.from({ length: 1 + draw(3) }, () => writes.next(timestamp)))
        const { store } = world.service(0).parts
        if (i % 8 === 3) await cluster.run(i < 16 ? store.flush() : store.compact())
        await read(i % 2 === 0 ? CqlLevel.ONE : CqlLevel.QUORUM, draw(2) * 3_602_000)
      }

      // This node misses writes, and finds them at the others.
      cluster.partition([[0], [1, 2]])
      for (let i = 0; i < 6; i += 1) await write([writes.next(at(0, i))], 1, CqlLevel.QUORUM)
      cluster.heal()
      await read(CqlLevel.QUORUM, 0)
    },
  )

  test('rows by key: the table is retired before the answer: the read fails', async () => {
    await using world = await World.start(3)
    const table: Table = { ...TABLE, clustering: [] }
    const read = (level: CqlLevel) =>
      world.store(0).readOnlyRow(table, int(1), world.execution(0, level))
    const begun = read(CqlLevel.QUORUM) as Promise<unknown>
    world.service(0).parts.local.retiredTables.isRetired = () => true
    const { message } = tableGoneError()
    await expect(world.cluster.run(begun)).rejects.toThrow(message)
    expect(() => read(CqlLevel.ONE)).toThrow(message)
  })

  deepTest('token ranges: concurrent slices return all rows, whatever the page', async () => {
    await using world = await World.start(3)
    const rowsOf = (key: number) => (key % 97 === 0 ? 40 : 1)
    const writes = Array.from({ length: 1_500 }, (_, key) =>
      Array.from({ length: rowsOf(key) }, (_, c) => world.set(key, int(key), 0, c)),
    ).flat()
    for (let at = 0; at < writes.length; at += 200) await world.write(writes.slice(at, at + 200))
    for (const rowsMax of [7, 25, 60]) {
      expect(linesOf(await world.scan(0, rowsMax))).toEqual(expected(writes))
    }
  })

  deepTest(
    'token ranges: a small table takes few requests, and a page of a large one a slice',
    async () => {
      await using world = await World.start(1)
      const { counters } = world.cluster.node(0)
      const { store } = world.service(0).parts
      const scans = jest.spyOn(store, 'scanRange')
      await world.write([1, 2, 3].map((key) => world.set(key, int(key))))
      expect(await world.scan()).toHaveLength(3)
      expect(counters.slices + scans.mock.calls.length).toBeLessThan(6)

      // The first 16 partitions get about 10 rows each.
      const keys: number[] = []
      for (let key = 10; keys.length < 160; key += 1) {
        if (tokenOf(int(key)) < ALL_TOKENS.lowest + 2n ** 58n) keys.push(key)
      }
      await world.write(keys.map((key) => world.set(key, int(key))))
      const read = { table: TABLE, ranges: [ALL_ROWS], after: undefined, ...ALL_TOKENS }
      const pageOf = (rowsMax: number) =>
        world.cluster.run(
          world.store(0).readTokens({ ...read, ...WHOLE_PARTITIONS, rowsMax }, world.execution(0)),
        )
      for (let i = 0; i < 25; i += 1) await pageOf(3)
      scans.mockClear()
      const before = counters.slices
      expect((await pageOf(3)).partitions).toHaveLength(3)
      expect(scans).not.toHaveBeenCalled()
      expect(counters.slices - before).toBeLessThanOrEqual(2)
    },
  )
})
