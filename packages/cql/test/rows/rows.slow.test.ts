import { KeyedRandom } from '@cassiopeia/env'
import { CELL_STAMP_AT, cellFault, cellKey, writeStamp } from '@cassiopeia/protocol'
import { testSeeds } from '../../../../test/seed'
import { byTier } from '../../../../test/tiers'
import { CqlErrorCode } from '../../src/common/errors'
import {
  batchRecordCell,
  batchRecordKey,
  CellList,
  type CellRange,
  type ClusteringRange,
  cellsOfBatchRecord,
  cellsOfWrites,
  columnValue,
  contentOfCell,
  datedCell,
  type Entry,
  hides,
  isBatchRecordKey,
  KeyPart,
  mergeRow,
  NEVER,
  type PartitionRead,
  parseRowKey,
  RecordingSource,
  type RowWrite,
  readPartitionPage,
  readTokenPage,
  stampAsRecent,
  sweptCell,
  timestampOfCell,
  WriteSplitter,
  type WriteTarget,
  withCells,
} from '../../src/rows'
import { schemaFromStatements, type Table } from '../../src/schema'
import { deserialize, tokenOf } from '../../src/types'
import { CassandraModel, isInRange, type ModelPartition } from '../cassandra-model'
import { TINY_PAGES } from '../memory-tables'
import { ALL_ROWS, type Draw, int, linesOf, RandomWrites, readPages } from './random-writes'

const SCHEMA = schemaFromStatements([
  "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
  'CREATE TYPE k.pair (x int, y int)',
  'CREATE TABLE k.flat (p int PRIMARY KEY, a int, b int, m map<int, int>)',
  'CREATE TABLE k.queue (p int, c int, a int, b int, m map<int, int>, PRIMARY KEY (p, c))',
  `CREATE TABLE k.latest (p int, c int, a int, PRIMARY KEY (p, c))
     WITH CLUSTERING ORDER BY (c DESC)`,
  `CREATE TABLE k.deep (p int, c int, d int, e int, s int STATIC, t map<int, int> STATIC, a int,
     m map<int, int>, PRIMARY KEY (p, c, d, e)) WITH CLUSTERING ORDER BY (c ASC, d DESC, e ASC)`,
  `CREATE TABLE k.odd (p blob, c decimal, a blob, s set<decimal>, l list<int>, u pair,
     PRIMARY KEY (p, c))`,
])
const [FLAT, QUEUE, LATEST, DEEP, ODD] = ['flat', 'queue', 'latest', 'deep', 'odd'].map((name) =>
  SCHEMA.table('k', name),
) as [Table, Table, Table, Table, Table]
const NOW_SECONDS = 1_000
const OPTIONS = { wallMs: NOW_SECONDS * 1000 }
const DELETE: Entry[] = [{ kind: 'delete' }]
const MARKER: Entry[] = [{ kind: 'marker', expiry: 0 }]

/** A replica that counts what it returns. */
class Replica extends CellList {
  cellsRead = 0
  requests = 0
  private stamps = 0

  write(writes: readonly RowWrite[], isRecent = false): Buffer[] {
    return cellsOfWrites(writes).map((built) => {
      const cell = isRecent ? built : datedCell(built)
      if (isRecent) stampAsRecent(cell, Number(timestampOfCell(cell)))
      else this.stamp(cell)
      this.add(cell)
      return cell
    })
  }

  stamp(cell: Buffer): Buffer {
    this.stamps += 1
    writeStamp(cell, CELL_STAMP_AT, 1e9 + this.stamps, 0, Buffer.alloc(8))
    return cell
  }

  override page(range: CellRange) {
    const page = super.page(range)
    this.cellsRead += page.cells.length
    return page
  }

  override read(ranges: readonly CellRange[]) {
    this.requests += 1
    return super.read(ranges)
  }

  rows(table: Table, changes: Partial<PartitionRead> = {}): Promise<ModelPartition[]> {
    return readPages((after) =>
      readPartitionPage(this, readOf(table, { ...changes, after }), OPTIONS),
    )
  }
}

function readOf(table: Table, changes: Partial<PartitionRead> = {}): PartitionRead {
  const all = { ranges: [ALL_ROWS], isReverse: false, after: undefined, rowsMax: 1_000 }
  return { table, partitionKey: int(0), ...all, ...changes }
}

function writeOf(table: Table, target: WriteTarget, time: number, entries: Entry[]): RowWrite {
  return { table, partitionKey: int(0), target, timestamp: BigInt(time), entries }
}

function row(...values: number[]): WriteTarget {
  return { kind: 'row', clustering: values.map(int) }
}

function between(start: number[], end: number[]): ClusteringRange {
  return { start: start.map(int), includesStart: true, end: end.map(int), includesEnd: true }
}

function numberOf(table: Table, name: string): number {
  return table.columnsByName.get(name)!.number
}

function set(table: Table, name: string, value: Buffer | null, expiry = 0): Entry {
  return { kind: 'value', column: numberOf(table, name), value, expiry }
}

function element(table: Table, name: string, path: Buffer, value: Buffer | null): Entry {
  return { kind: 'element', column: numberOf(table, name), path, value, expiry: 0 }
}

function drawOf(seed: number): Draw {
  const random = new KeyedRandom(seed, 'rows')
  return (count) => random.u32() % count
}

/** Random ranges as a statement has them: sorted and disjoint. */
function rangesOf(table: Table, writes: RandomWrites, draw: Draw): ClusteringRange[] {
  if (table.clustering.length === 0 || draw(3) === 0) return [ALL_ROWS]
  if (draw(3) > 0) return [writes.range()]
  const values = [-1, 0, 1].filter(() => draw(3) > 0)
  return (table.clustering[0]!.isDescending ? values.reverse() : values).map((c) =>
    between([c], [c]),
  )
}

describe('rows: against the model of Cassandra', () => {
  testSeeds(
    'random writes: pages of any size have the same rows',
    byTier(20, 1_000),
    async (seed) => {
      const draw = drawOf(seed)
      const table = [FLAT, QUEUE, LATEST, DEEP, DEEP][draw(5)]!
      const writes = new RandomWrites(draw, table, 1 + draw(draw(2) === 0 ? 2 : 12), NOW_SECONDS)
      const [replica, model] = [new Replica(), new CassandraModel()]
      const splitter = new WriteSplitter(draw(3), 64)
      const recentTimes = new Set<number>()
      for (let count = draw(90); count > 0; count -= 1) {
        const time = draw(25)
        const batch = Array.from({ length: 1 + draw(4) }, () => writes.next(BigInt(time)))
        // Ties are exact within a batch and with dated cells, but not between two recent cells.
        const isRecent = !recentTimes.has(time) && draw(2) === 0
        if (isRecent) recentTimes.add(time)
        replica.write(draw(2) === 0 ? batch : splitter.split(batch), isRecent)
        model.apply(batch)
      }
      if (draw(2) === 0) removeHiddenEntries(replica, table, draw)

      for (let reads = 0; reads < 6; reads += 1) {
        const wallMs = (NOW_SECONDS + draw(4)) * 1000
        const options = { wallMs, limits: draw(4) === 0 ? undefined : TINY_PAGES }
        const [ranges, rowsMax] = [rangesOf(table, writes, draw), 1 + draw(draw(2) === 0 ? 3 : 40)]
        const narrowed = (found: ModelPartition, count = Number.POSITIVE_INFINITY) => {
          const isWanted = (values: readonly Buffer[]) =>
            ranges.some((r) => isInRange(table, values, r))
          return {
            ...found,
            rows: found.rows.filter((r) => isWanted(r.clustering)).slice(0, count),
          }
        }

        const [partitionKey, isReverse] = [writes.partitionKey(), draw(2) === 0]
        // Some cells come from another datacenter.
        const [here, there] = [[], []] as [Buffer[], Buffer[]]
        for (const cell of replica.cells) (draw(4) === 0 ? there : here).push(cell)
        const source = withCells(new CellList(here), there)
        const read = { table, ranges, rowsMax, partitionKey, isReverse }
        const found = await readPages((after) =>
          readPartitionPage(source, { ...read, after }, options),
        )
        const expected = narrowed(model.partition(table, partitionKey, wallMs))
        if (isReverse) expected.rows.reverse()
        expect(linesOf(found)).toEqual(linesOf([expected]))

        const lowest = draw(2) === 0 ? -(2n ** 63n) : tokenOf(writes.partitionKey())
        const highest = draw(2) === 0 ? 2n ** 63n - 1n : tokenOf(writes.partitionKey())
        const partitionRowsMax = draw(3) === 0 ? 1 : Number.POSITIVE_INFINITY
        const scan = { table, ranges, rowsMax, lowest, highest, partitionRowsMax }
        const scanned = await readPages(async (after) => {
          const page = await readTokenPage(
            replica,
            { ...scan, after, skipsPartition: false },
            options,
          )
          expect(page.partitions.flatMap(({ rows }) => rows).length).toBeLessThanOrEqual(rowsMax)
          return page
        })
        const wanted = model
          .partitions(table, wallMs)
          .filter(
            (each) => tokenOf(each.partitionKey) >= lowest && tokenOf(each.partitionKey) <= highest,
          )
        expect(linesOf(scanned)).toEqual(linesOf(wanted.map((p) => narrowed(p, partitionRowsMax))))
      }
    },
  )
})

/** Removes some entries that `hides` declares hidden within their row, as a sweep would. */
function removeHiddenEntries(replica: Replica, table: Table, draw: Draw): void {
  const all = replica.cells.map((cell) => {
    const { key, prefixBytes, place } = parseRowKey(cellKey(cell, 0))!
    const { entries, timestamp } = contentOfCell(cell)
    const target = key.toString('latin1', 0, prefixBytes + 1 + place.length)
    return { cell, target, entries: entries.map((entry) => ({ entry, timestamp, key })) }
  })
  for (const { cell, target, entries } of all) {
    const rivals = all.filter((other) => other.target === target).flatMap((other) => other.entries)
    const left = entries.filter((y) => draw(4) === 0 || !rivals.some((x) => hides(x, y, table)))
    if (left.length === entries.length) continue
    replica.add(
      replica.stamp(
        sweptCell(
          cell,
          left.map(({ entry }) => entry),
        ),
      ),
    )
  }
}

describe('rows: two recent writes with one shape and timestamp', () => {
  const a = (value: string | null, expiry = 0) => [
    set(ODD, 'a', value === null ? null : Buffer.from(value, 'hex'), expiry),
  ]
  const clear = (isReplaced: boolean): Entry => ({
    kind: 'clear',
    column: numberOf(FLAT, 'm'),
    isReplaced,
  })
  const replaced = [clear(true), element(FLAT, 'm', int(1), int(1))]
  const item = (value: Buffer | null) => [element(FLAT, 'm', int(1), value)]
  const both = (x: Buffer | null, y: Buffer | null) => [set(FLAT, 'a', x), set(FLAT, 'b', y)]
  test.each<[string, Table, Entry[], Entry[]]>([
    ['null beats a value', ODD, a(null), a('ff', 2_000)],
    ['an expiring value beats a lasting one', ODD, a('00', 2_000), a('ff')],
    ['the later expiry wins', ODD, a('00', 2_001), a('ff', 2_000)],
    ['larger bytes beat a longer value', ODD, a('02'), a('01ffff')],
    ['a value beats its prefix', ODD, a('0100'), a('01')],
    ['a deleted collection beats a replaced one', FLAT, [clear(false)], replaced],
    ['elements beat an empty replacement', FLAT, replaced, [clear(true)]],
    ['the larger value of an element wins', FLAT, item(int(2)), item(int(1))],
    ['a deleted element beats a value', FLAT, item(null), item(int(1))],
    ['deleted columns beat values', FLAT, both(null, null), both(null, int(1))],
  ])('%s', (_, table, winner, loser) => {
    const target: WriteTarget = { kind: 'row', clustering: table === ODD ? [decimal(1, 0)] : [] }
    for (const order of [
      [winner, loser],
      [loser, winner],
    ]) {
      const replica = new Replica()
      for (const entries of order) replica.write([writeOf(table, target, 5, entries)], true)
      expect(replica.cells.map((cell) => contentOfCell(cell).entries)).toEqual([winner])
    }
  })
})

describe('rows: what a read costs', () => {
  const COUNT = 1_000
  const LIVE = 10

  /** All rows but the last ten are deleted, each by a range from the oldest row on. */
  function queueOf(table: Table): Replica {
    const replica = new Replica()
    const writes = Array.from({ length: COUNT }, (_, c) => writeOf(table, row(c), 2 * c, MARKER))
    for (let c = 0; c < COUNT - LIVE; c += 1) {
      const range = table === QUEUE ? between([], [c]) : between([c], [])
      writes.push(writeOf(table, { kind: 'range', range }, 2 * c + 1, DELETE))
    }
    replica.write(writes, true)
    return replica
  }

  test('a queue: reading its live end passes neither old rows nor old deletes', async () => {
    const [rising, falling] = [queueOf(QUEUE), queueOf(LATEST)]
    for (const [replica, read] of [
      [rising, readOf(QUEUE, { ranges: [between([COUNT - LIVE], [])] })],
      [rising, readOf(QUEUE, { isReverse: true })],
      [falling, readOf(LATEST)],
      [falling, readOf(LATEST, { ranges: [between([], [COUNT - LIVE])], isReverse: true })],
    ] as const) {
      replica.cellsRead = 0
      const page = await readPartitionPage(replica, { ...read, rowsMax: LIVE }, OPTIONS)
      expect(page.partitions[0]!.rows).toHaveLength(LIVE)
      expect(replica.cellsRead).toBeLessThan(100)
    }
  })

  test('a queue: reading from its deleted start costs each cell a few times', async () => {
    const replica = queueOf(QUEUE)
    const [found] = await replica.rows(QUEUE, { rowsMax: LIVE })
    expect(found!.rows).toHaveLength(LIVE)
    // Isolation: the request for the deletes fetches the rows again, as does that for more rows.
    expect(replica.cellsRead).toBeLessThan(4 * replica.cells.length)
  })

  test('deletes under other prefixes are not read; a condition still finds its own', async () => {
    const replica = new Replica()
    const deletes = Array.from({ length: 500 }, (_, e) =>
      writeOf(DEEP, { kind: 'range', range: between([e % 2, 0, e], [e % 2, 0, e + 1]) }, 1, DELETE),
    )
    const own = writeOf(DEEP, { kind: 'range', range: between([2], []) }, 77, DELETE)
    const other = writeOf(DEEP, { kind: 'range', range: between([3, 1], [3, 1]) }, 78, DELETE)
    replica.write([...deletes, own, other])
    const source = new RecordingSource(replica)
    const read = readOf(DEEP, { ranges: [between([3, 1, 1], [3, 1, 1])] })
    await readPartitionPage(source, read, { ...OPTIONS, readsAllDeletes: true })
    expect(source.cells.map(timestampOfCell)).toEqual(expect.arrayContaining([77n, 78n]))
    expect(replica.cellsRead).toBeLessThan(40)
  })

  test.each([false, true])('a pile of dated cells is skipped; reverse: %s', async (isReverse) => {
    const replica = new Replica()
    for (let time = -250; time < 250; time += 1) {
      replica.write([writeOf(QUEUE, row(1), time, [set(QUEUE, 'a', int(time))])])
    }
    const [found] = await replica.rows(QUEUE, { ranges: [between([1], [1])], isReverse })
    expect(columnValue(QUEUE.columnsByName.get('a')!, found!.rows[0]!.content)).toEqual(int(249))
    // Three requests for 16 cells at most, of which the later ones repeat the earlier ones.
    expect(replica.cellsRead).toBeLessThanOrEqual(3 * 16)
  })

  test('a row of one cell takes one request', async () => {
    const replica = new Replica()
    replica.write([writeOf(FLAT, row(), 1, MARKER), writeOf(QUEUE, row(1), 1, MARKER)], true)
    expect(await replica.rows(FLAT)).toHaveLength(1)
    expect(await replica.rows(QUEUE, { ranges: [between([1], [1])] })).toHaveLength(1)
    expect(replica.requests).toBe(2)
  })
})

function decimal(digits: number, scale: number): Buffer {
  return Buffer.concat([int(scale), Buffer.of(digits)])
}

describe('rows: keys and values', () => {
  const oddRow = (digits: number, scale: number): WriteTarget => ({
    kind: 'row',
    clustering: [decimal(digits, scale)],
  })

  test('1.0 and 1.00 name one row and one element, and keep their bytes', async () => {
    const replica = new Replica()
    const none = Buffer.alloc(0)
    const members = [decimal(10, 1), decimal(20, 1)].map((path) => element(ODD, 's', path, none))
    replica.write([writeOf(ODD, oddRow(10, 1), 1, members)])
    replica.write([writeOf(ODD, oddRow(100, 2), 2, [element(ODD, 's', decimal(1, 0), null)])])
    const [found] = await replica.rows(ODD)
    expect(found!.rows).toMatchObject([{ clustering: [decimal(10, 1)] }])
    const column = ODD.columnsByName.get('s')!
    expect(found!.rows[0]!.content[column.index]).toMatchObject([{ path: decimal(20, 1) }])
  })

  test('timestamps that differ by less than a number can show: the later one wins', async () => {
    for (const timestamp of [2n ** 60n, -(2n ** 60n)]) {
      const replica = new Replica()
      const both = [set(FLAT, 'a', int(2)), set(FLAT, 'b', int(2))]
      replica.write([{ ...writeOf(FLAT, row(), 0, both), timestamp }])
      const later = writeOf(FLAT, row(), 0, [set(FLAT, 'a', int(1))])
      replica.write([{ ...later, timestamp: timestamp + 1n }])
      const { content } = (await replica.rows(FLAT))[0]!.rows[0]!
      expect(columnValue(FLAT.columnsByName.get('a')!, content)).toEqual(int(1))
    }
  })

  test('a cell that ends within an entry is refused, and no bytes behind it are read', () => {
    const entries = [set(FLAT, 'a', int(1), NOW_SECONDS + 1), set(FLAT, 'b', Buffer.alloc(0))]
    const [cell] = cellsOfWrites([writeOf(FLAT, row(), 1, entries)]) as [Buffer]
    // The entries have 12 and 4 bytes.
    for (const missing of [1, 2, 3, 5, 8, 9, 11, 13, 14, 15]) {
      const merge = () => mergeRow(FLAT, [cell.subarray(0, -missing)], NEVER, NOW_SECONDS)
      expect(merge).toThrow('a format that this node does not know')
    }
  })

  test('lists go by the time of their paths, and a user type has all its fields', async () => {
    const replica = new Replica()
    const timeUuid = (low: string, high: string) =>
      Buffer.from(`${low}00001${high}8000000000000000`, 'hex')
    const entries = [
      element(ODD, 'l', timeUuid('00000000', '002'), int(2)),
      element(ODD, 'l', timeUuid('ffffffff', '001'), int(1)),
      element(ODD, 'u', Buffer.of(0, 0), int(7)),
    ]
    replica.write([writeOf(ODD, oddRow(1, 0), 1, entries)])
    const { content } = (await replica.rows(ODD))[0]!.rows[0]!
    const [list, pair] = ['l', 'u'].map((name) => ODD.columnsByName.get(name)!)
    expect(deserialize(list!.type, columnValue(list!, content))).toEqual([1, 2])
    expect(columnValue(pair!, content)).toEqual(Buffer.concat([int(4), int(7), int(-1)]))
  })

  test('the stored bytes do not change', () => {
    const table = { ...QUEUE, keyspaceId: 0x101, number: 7 }
    const entries: Entry[] = [
      { kind: 'element', column: 300, path: int(1), value: int(2), expiry: 0 },
      { kind: 'value', column: 9, value: int(3), expiry: 0x01020304 },
      { kind: 'value', column: 8, value: null, expiry: 0 },
      ...MARKER,
    ]
    const range: WriteTarget = { kind: 'range', range: between([1], [2]) }
    const cells = cellsOfWrites([
      writeOf(table, row(5), 6, entries),
      writeOf(table, range, 6, DELETE),
    ])
    const hex = [...cells, datedCell(cells[1]!)].map((cell) => cell.toString('hex', 46))
    const prefix = '00000101 00000007 4fa0f7ddd84c76bc 0004 00000000'
    const deleted = `${prefix} 02 00 8102ff 810100 0000 0003 a0287bdd3a60f0088de89b22`
    const values = '0200 030802 0309010102030405 00000003 05ac02 0400000001 0000 00000002'
    expect(hex).toEqual(
      [
        `${prefix} 03 8105 b470e5d5f4934d9e22950bb3 00 0100 0000000000000006 ${values}`,
        `${deleted} 00 0100 0000000000000006 01`,
        `${deleted} 7ffffffffffffff9 f0b897d442fd1875 01 0100 0000000000000006 01`,
      ].map((text) => text.replaceAll(' ', '')),
    )
  })

  test('keys are parsed without the schema, also in another table', () => {
    const [cell] = cellsOfWrites([writeOf(DEEP, row(1, 2, 3), 5, MARKER)]) as [Buffer]
    const copy = datedCell(cell, { keyspaceId: 0, number: 99 })
    const { place } = parseRowKey(cellKey(cell, 0))!
    expect(cellFault(copy, 0, copy.length)).toBeUndefined()
    expect(parseRowKey(cellKey(copy, 0))).toMatchObject({
      ...{ keyspaceId: 0, tableNumber: 99, partitionKey: int(0) },
      ...{ part: KeyPart.rows, place, isDated: true },
    })
    expect(datedCell(copy)).toEqual(copy)
    const record = batchRecordCell(batchRecordKey(0, Buffer.alloc(16, 3)), [cell, copy])
    expect(cellsOfBatchRecord(record)).toEqual([cell, copy])
    expect([record, cell].map((each) => isBatchRecordKey(cellKey(each, 0)))).toEqual([true, false])
    expect(parseRowKey(cellKey(record, 0))).toBeUndefined()
  })

  test('a cursor of another partition, or one that was changed, is refused', async () => {
    const replica = new Replica()
    replica.write([1, 2].map((c) => writeOf(QUEUE, row(c), 1, MARKER)))
    const next = (await readPartitionPage(replica, readOf(QUEUE, { rowsMax: 1 }), OPTIONS)).next!
    const cut = Array.from({ length: next.length }, (_, length) => next.subarray(0, length))
    const reads = [
      readOf(QUEUE, { after: next, partitionKey: int(1) }),
      ...[Buffer.concat([next, Buffer.of(0x80)]), ...cut].map((after) => readOf(QUEUE, { after })),
    ]
    for (const read of reads) {
      const page = readPartitionPage(replica, read, OPTIONS)
      await expect(page).rejects.toMatchObject({ code: CqlErrorCode.protocol })
    }
  })

  test('a primary key or a row that is too large is refused', async () => {
    const long = { ...writeOf(ODD, oddRow(1, 0), 1, MARKER), partitionKey: Buffer.alloc(32_000) }
    expect(() => cellsOfWrites([long])).toThrow(/longer than maximum of 32000/)
    const replica = new Replica()
    const value = Buffer.alloc(1024 * 1024)
    for (let key = 0; key < 17; key += 1) {
      replica.write([writeOf(FLAT, row(), 1, [element(FLAT, 'm', int(key), value)])], true)
    }
    await expect(replica.rows(FLAT)).rejects.toThrow(/A row has more than/)
  })
})
