import { KeyedRandom } from '@cassiopeia/env'
import { testSeeds } from '../../../../test/seed'
import { byTier } from '../../../../test/tiers'
import {
  CellList,
  type CellSource,
  cellsOfWrites,
  datedCell,
  type Entry,
  PAGE_LIMITS,
  RecordingSource,
  type RowWrite,
  readPartitionPage,
  readTokenPage,
  stampAsRecent,
  WriteSplitter,
} from '../../src/rows'
import { schemaFromStatements } from '../../src/schema'
import { CassandraModel } from '../cassandra-model'
import { ALL_ROWS, int, linesOf, RandomWrites, readPages } from './random-writes'

const NAMES = Array.from({ length: 16 }, (_, i) => `v${i}`)
const TABLE = schemaFromStatements([
  "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
  `CREATE TABLE k.t (p int, c int, ${NAMES.map((name) => `${name} blob`)}, m map<int, blob>,
     s map<int, blob> STATIC, PRIMARY KEY (p, c))`,
]).table('k', 't')
const UPDATES = 1_000
const SMALL = Buffer.alloc(100, 1)
const BODY = Buffer.alloc(50_000, 2)
const ROW = { kind: 'row', clustering: [int(0)] } as const

let random: KeyedRandom
beforeEach(() => {
  random = new KeyedRandom(1, 'updates')
})

function numberOf(name: string): number {
  return TABLE.columnsByName.get(name)!.number
}

function set(name: string, value = SMALL): Entry {
  return { kind: 'value', column: numberOf(name), value, expiry: 0 }
}

function put(key: number, value: Buffer | null = SMALL, expiry = 0, name = 'm'): Entry {
  return { kind: 'element', column: numberOf(name), path: int(key), value, expiry }
}

function someColumns(): Entry[] {
  return NAMES.slice(1).flatMap((name) => (random.below(2) === 0 ? set(name) : []))
}

function someKeys(name: string): Entry[] {
  return Array.from({ length: 5 }, () => put(random.below(30), SMALL, 0, name))
}

function writeOf(time: number, entries: Entry[], target: RowWrite['target'] = ROW): RowWrite {
  return { table: TABLE, partitionKey: int(0), target, timestamp: BigInt(time), entries }
}

function store(replica: CellList, writes: readonly RowWrite[]): void {
  for (const cell of cellsOfWrites(writes)) {
    stampAsRecent(cell, Number(writes[0]!.timestamp))
    replica.add(cell)
  }
}

function bytesOf(cells: readonly Buffer[]): number {
  return cells.reduce((sum, { length }) => sum + length, 0)
}

describe('split writes', () => {
  test.each<[string, (time: number) => RowWrite, number]>([
    ['a body and a new element', (t) => writeOf(t, [set('v0', BODY), put(t, int(t))]), 170_000],
    ['some columns', (t) => writeOf(t, someColumns()), 40_000],
    ['a body and some columns', (t) => writeOf(t, [set('v0', BODY), ...someColumns()]), 450_000],
    ['some keys of a map', (t) => writeOf(t, someKeys('m')), 40_000],
    ['some keys of a static map', (t) => writeOf(t, someKeys('s'), { kind: 'static' }), 40_000],
  ])('three nodes keep updating %s: old values do not pile up', (_, update, bytesMax) => {
    const nodes = [0, 1, 2].map(() => new WriteSplitter())
    const replica = new CellList()
    for (let time = 0; time < UPDATES; time += 1) {
      store(replica, nodes[time % 3]!.split([update(time)]))
    }
    expect(bytesOf(replica.cells)).toBeLessThan(bytesMax)
  })

  test('a load of sparse rows stays whole, and a row that is updated meanwhile stays split', () => {
    const splitter = new WriteSplitter(undefined, 512)
    const isSplit = (c: number) => {
      const entries = [set('v0'), ...someColumns()]
      return splitter.split([writeOf(1, entries, { ...ROW, clustering: [int(c)] })]).length > 1
    }
    let [splitInserts, wholeUpdates] = [0, 0]
    for (let c = 1; c <= 5_000; c += 1) {
      if (isSplit(c)) splitInserts += 1
      if (c % 20 === 0 && !isSplit(0)) wholeUpdates += 1
    }
    expect(splitInserts).toBeLessThan(50)
    expect(wholeUpdates).toBeLessThan(15)
  })

  test('the small elements of dated writes stay together', () => {
    const writes = Array.from({ length: 100 }, (_, t) => writeOf(t, someKeys('m')))
    expect(new WriteSplitter(0, 64, () => true).split(writes)).toBe(writes)
  })

  test('new elements stay together, also in a row with many shapes', () => {
    const splitter = new WriteSplitter()
    const writes = Array.from({ length: 100 }, (_, t) => writeOf(t, [put(2 * t), put(2 * t + 1)]))
    expect(splitter.split(writes)).toBe(writes)
  })
})

describe('rows whose cells exceed the limit', () => {
  const WALL_MS = 1_000_000
  const DELETE: Entry[] = [{ kind: 'delete' }]
  const LIMITS = { ...PAGE_LIMITS, cellsMin: 2, cellsMax: 4, snapshotBytesMax: 1_000 }
  const READ = { table: TABLE, partitionKey: int(0), ranges: [ALL_ROWS], rowsMax: 2 }
  const TOKENS = { lowest: -(2n ** 63n), highest: 2n ** 63n - 1n }
  const SCAN = { ...READ, ...TOKENS, skipsPartition: false, partitionRowsMax: 100 }
  const VALUE = Buffer.alloc(2_000, 3)
  const times = (count: number, writeAt: (time: number) => RowWrite) =>
    Array.from({ length: count }, (_, time) => writeAt(time))
  const added = (count: number) => times(count, (t) => writeOf(t, [put(t, VALUE)]))
  const deleteUpTo = (c: number, time: number) =>
    writeOf(time, DELETE, { kind: 'range', range: { ...ALL_ROWS, end: [int(c)] } })

  /** Compares all kinds of reads with the model. @returns the bytes that a condition keeps. */
  async function check(writes: readonly RowWrite[], rowBytesMax: number): Promise<number> {
    const replica = new CellList(writes.flatMap((w) => cellsOfWrites([w])).map((c) => datedCell(c)))
    const model = new CassandraModel()
    model.apply(writes)
    const expected = linesOf(model.partitions(TABLE, WALL_MS)).sort()
    const options = { wallMs: WALL_MS, limits: { ...LIMITS, rowBytesMax } }
    const read = (source: CellSource, isReverse = false) =>
      readPages((after) => readPartitionPage(source, { ...READ, after, isReverse }, options))
    const recording = new RecordingSource(replica)
    for (const found of [
      await read(recording),
      await read(new CellList(recording.cells)),
      await read(replica, true),
      await readPages((after) => readTokenPage(replica, { ...SCAN, after }, options)),
    ]) {
      expect(linesOf(found).sort()).toEqual(expected)
    }
    return bytesOf(recording.cells)
  }

  test.each<[string, RowWrite[]]>([
    ['overwritten', times(50, (t) => writeOf(t, [set('v0', VALUE), put(t, int(t))]))],
    ['expired', times(50, (t) => writeOf(t, [put(t, VALUE, t === 7 ? 0 : 5)]))],
    ['removed', [...added(50), ...times(49, (t) => writeOf(99, [set('v0'), put(t, null)]))]],
    [
      'replaced',
      [...added(300), writeOf(299, [{ kind: 'clear', column: numberOf('m'), isReplaced: true }])],
    ],
    ['deleted with the row', [...added(300), writeOf(298, DELETE)]],
    ['deleted with a range', [...added(50), deleteUpTo(0, 48)]],
    ['deleted with many ranges', [...added(50), ...times(49, (t) => deleteUpTo(t, t))]],
    ['deleted with the partition', [...added(50), writeOf(48, DELETE, { kind: 'partition' })]],
    [
      'static, and deleted',
      [
        ...times(50, (t) => writeOf(t, [put(t, VALUE, 0, 's')], { kind: 'static' })),
        ...added(1),
        writeOf(48, DELETE, { kind: 'partition' }),
      ],
    ],
  ])('the values are %s: the rest is read', async (_, writes) => {
    expect(await check(writes, 4_000)).toBeLessThan(40_000)
  })

  test.each([3, 300])('%d live values are too large: the row is refused', async (count) => {
    await expect(check(added(count), 4_000)).rejects.toThrow('A row has more than 4000 bytes')
  })

  testSeeds('random writes: the rows are those of the model', byTier(3, 200), async (seed) => {
    const drawn = new KeyedRandom(seed, 'writes')
    const writes = new RandomWrites((count) => drawn.below(count), TABLE, 1, WALL_MS / 1000 - 2)
    // Deletes are mostly older than the values, so that the rows are not empty.
    const all = times(600, () => writes.next(BigInt(drawn.below(6)))).map((write) =>
      write.entries[0]?.kind === 'delete' ? { ...write, timestamp: write.timestamp - 3n } : write,
    )
    await check(all, 1_000)
  })
})
