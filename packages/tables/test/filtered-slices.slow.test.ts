import {
  BEFORE,
  BEHIND,
  CellList,
  cellsOfWrites,
  columnValue,
  datedCell,
  type Entry,
  KeyPart,
  keyWithin,
  mergedSource,
  mergeRow,
  NEVER,
  newerThan,
  partitionPrefix,
  placeEndOf,
  spanOfRange,
  stampAsRecent,
  startingBefore,
  tombstoneOfKey,
  trimming,
  UndecidedTie,
  withCells,
} from '@cassiopeia/cql'
import { KeyedRandom, type Tuning, tuningOf } from '@cassiopeia/env'
import {
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  cellKey,
  STAMP_TAG_BYTES,
  writeStamp,
} from '@cassiopeia/protocol'
import type { CellObserver, RangeSink, ShortRange } from '@cassiopeia/storage'
import { testSeeds } from '../../../test/seed'
import { byTier } from '../../../test/tiers'
import { int } from '../../cql/test/rows/random-writes'
import {
  cellOf,
  drawWrite,
  rowsFrom,
  update,
  WIDE,
  WIDE_KEY,
} from '../../cql/test/rows/wide-writes'
import type { SliceRange } from '../../kv/src/replication/replica/slice'
import { decodeAnswer } from '../../kv/src/replication/replica/slice-format'
import { FilteredSlices } from '../src/rows/filtered-slices'

const PREFIX = partitionPrefix(WIDE, WIDE_KEY)

/** A store in memory. Its clock is the number of cells that were read. */
class Replica {
  readonly list = new CellList()
  readonly slices: FilteredSlices
  observer: CellObserver | undefined
  cellsRead = 0
  passedMs = 0
  version = 1
  pageCellsMax = Number.POSITIVE_INFINITY
  isBehindWithReads = false
  /** Called between the moment that a page shows and its delivery. */
  onRead = () => {}

  constructor(tuning: Tuning = tuningOf({}), timeoutMs = Number.POSITIVE_INFINITY) {
    const turns = { count: () => {}, pause: undefined }
    const nowMs = () => this.cellsRead
    const onOmitted = () => {}
    this.slices = new FilteredSlices({
      store: this,
      tuning,
      nowMs,
      timeoutMs,
      turns,
      onOmitted,
      passedMs: () => this.passedMs,
      versionOf: () => this.version,
      trimmedBytesMax: 2 ** 20,
    })
  }

  observe(observer: CellObserver | undefined): void {
    this.observer = observer
  }

  write(cell: Buffer): void {
    this.list.add(cell)
    this.observer?.onVisible(cell, 0, 0)
  }

  readRange({ lower, upper, reverse, ...limits }: ShortRange, sink: RangeSink): void {
    const cellsMax = Math.min(limits.cellsMax, this.pageCellsMax)
    const found = this.list.page({ lower: lower!, upper: upper!, isReverse: reverse!, cellsMax })
    const [cells, count] = [Buffer.concat(found.cells), found.cells.length]
    const lastKey = () => cellKey(found.cells.at(-1)!, 0)
    const isComplete = count < cellsMax
    this.cellsRead += count
    this.onRead()
    sink.onRange(0, { cells, bytes: cells.length, count, skipped: 0, isComplete, lastKey })
  }

  readRangeNow(): boolean {
    return false
  }

  async read(ranges: SliceRange[], bytesMax = 2 ** 20) {
    const slice = { partition: 0, keys: [], ranges }
    return decodeAnswer(await this.slices.read(slice, bytesMax), slice)!.pages
  }

  /** Writes rows with the timestamp 1, and returns a range that leaves them out. */
  fill(rows: number, partitionKey = WIDE_KEY): SliceRange {
    for (let c = 0; c < rows; c += 1) this.write(cellOf({ ...update(c, 1), partitionKey }))
    const part = keyWithin(partitionPrefix(WIDE, partitionKey), KeyPart.rows)
    const [lower, upper] = [keyWithin(part, BEFORE), keyWithin(part, BEHIND)]
    return { lower, upper, isReverse: false, cellsMax: 4, rankBelow: newerThan(1n) }
  }

  async costOf(range: SliceRange): Promise<number> {
    const before = this.cellsRead
    await this.read([range])
    return this.cellsRead - before
  }
}

function lowered(...names: string[]): Tuning {
  return { threshold: (name, usual, min) => (names.includes(name) ? min : usual), uses: () => true }
}

describe('filtered slices', () => {
  testSeeds('writes during reads: an answer shows its end', byTier(20, 500), async (seed) => {
    const ROWS = 50
    const random = new KeyedRandom(seed, 'slices')
    const draw = (count: number) => random.u32() % count
    const replica = new Replica({
      threshold: (_, __, min) => min * (1 + draw(4)),
      uses: () => true,
    })
    let time = 0
    const write = () => {
      time += 1
      replica.write(cellOf(drawWrite(draw, ROWS, time - draw(20))))
    }
    const drawRange = (): SliceRange => {
      const span = spanOfRange(WIDE, rowsFrom(draw(ROWS / 2), draw(2 * ROWS)))
      const isRows = draw(2) === 0
      const keyOf = (bound: Buffer) =>
        isRows
          ? keyWithin(PREFIX, KeyPart.rows, bound)
          : keyWithin(keyWithin(PREFIX, KeyPart.ranges), BEFORE, bound)
      const limit = isRows ? newerThan(BigInt(time - draw(40))) : startingBefore(span.lower)
      const rankBelow = draw(5) === 0 ? undefined : limit
      const [lower, upper] = [keyOf(span.lower), keyOf(span.upper)]
      return { lower, upper, isReverse: draw(2) === 0, cellsMax: 1 + draw(20), rankBelow }
    }
    while (time < 100) write()
    for (let reads = 0; reads < 30; reads += 1) {
      const lastTime = time + draw(30)
      replica.onRead = () => {
        while (time < lastTime && draw(2) === 0) write()
      }
      if (draw(3) === 0) await Promise.all([0, 1].map(() => replica.read([drawRange()])))
      if (draw(3) === 0) write()
      const ranges = Array.from({ length: 1 + draw(3) }, drawRange)
      const bytesMax = draw(4) === 0 ? 1 + draw(1_000) : undefined
      const pages = await replica.read(ranges, bytesMax)
      if (bytesMax === undefined) expect(pages).toHaveLength(ranges.length)
      for (const [i, { cells, isComplete }] of pages.entries()) {
        const range = ranges[i]!
        const limit = bytesMax === undefined ? range.cellsMax : cells.length
        const wanted = replica.list.page({ ...range, cellsMax: isComplete ? 1e9 : limit }).cells
        expect(Buffer.concat(cells).toString('hex')).toBe(Buffer.concat(wanted).toString('hex'))
      }
    }
  })

  test('a step misses a write and becomes a zone: later reads find the write', async () => {
    const replica = new Replica()
    const range = replica.fill(64)
    const late = cellOf(update(0, 2))
    replica.onRead = jest.fn().mockImplementationOnce(() => replica.write(late))
    await replica.read([range])
    expect((await replica.read([range]))[0]!.cells).toEqual([late])
  })

  test('reads time out and the zones are too many: each read still gets further', async () => {
    const replica = new Replica(lowered('tables.zones-bytes'), 500)
    const range = replica.fill(3_000)
    await expect(replica.read([range])).rejects.toMatchObject({ code: 'CASSIO_TIMEOUT' })
    for (let i = 0; i < 5; i += 1) await replica.read([range]).catch(() => {})
    expect(await replica.costOf(range)).toBeLessThan(64)
  })

  test('many CQL partitions: the zones of the earliest are evicted', async () => {
    const replica = new Replica(lowered('tables.all-zones-bytes'))
    const ranges = Array.from({ length: 20 }, (_, p) => replica.fill(64, int(p)))
    for (const range of ranges) await replica.read([range])
    expect([await replica.costOf(ranges[19]!), await replica.costOf(ranges[0]!)]).toEqual([0, 64])
  })

  test('a burst of large reads: the first ends before most have read their cells', async () => {
    const replica = new Replica()
    const range = { ...replica.fill(2_000), cellsMax: 2_000, rankBelow: newerThan(0n) }
    const reads = Array.from({ length: 20 }, () => replica.read([range]))
    await Promise.race(reads)
    expect(replica.cellsRead).toBeLessThan(10 * 2_000)
    for (const [page] of await Promise.all(reads)) expect(page!.cells.length).toBe(2_000)
  })

  test('a read is refused, or finds few cells: writes are not observed afterwards', async () => {
    const replica = new Replica()
    const [own, other] = [replica.fill(3), replica.fill(3, int(1))]
    await replica.read([own])
    await expect(replica.read([own, other])).rejects.toMatchObject({ code: 'CASSIO_INVALID' })
    replica.isBehindWithReads = true
    await expect(replica.read([own])).rejects.toMatchObject({ code: 'CASSIO_OVERLOADED' })
    expect(replica.observer).toBeUndefined()
  })
})

describe('trimmed rows', () => {
  const [A, M] = ['a', 'm'].map((name) => WIDE.columnsByName.get(name)!.number) as [number, number]
  const BODY = Buffer.alloc(2_000, 1)
  const CLEAR: Entry = { kind: 'clear', column: M, isReplaced: true }
  const set = (value: Buffer | null): Entry => ({ kind: 'value', column: A, value, expiry: 0 })

  function put(key: number, value: Buffer | null, expiry = 0): Entry {
    return { kind: 'element', column: M, path: int(key), value, expiry: value ? expiry : 0 }
  }

  function cellAt(time: number, entries: Entry[], c = 0): Buffer {
    const [cell] = cellsOfWrites([{ ...update(c, time), entries }]) as [Buffer]
    stampAsRecent(cell, time)
    return cell
  }

  function rowRange(c = 0): SliceRange {
    const cell = cellAt(1, [CLEAR], c)
    const prefix = cell.subarray(CELL_HEADER_BYTES, placeEndOf(cell))
    const [lower, upper] = [keyWithin(prefix, BEFORE), keyWithin(prefix, BEHIND)]
    return { lower, upper, isReverse: false, cellsMax: 1e6, rankBelow: trimming(prefix.length) }
  }

  function valuesOf(cells: readonly Buffer[], wallMs: number): (string | undefined)[] {
    const { content } = mergeRow(WIDE, new CellList(cells).cells, NEVER, wallMs / 1_000)
    return [A, M].map((n) => columnValue(WIDE.columnsByNumber.get(n)!, content)?.toString('hex'))
  }

  /** Reads the trimmed rows, and compares their merge with that of the stored rows. */
  async function check(...replicas: Replica[]): Promise<Buffer[]> {
    const found: Buffer[] = []
    for (const each of replicas) found.push(...(await each.read([rowRange()], 2 ** 24))[0]!.cells)
    const stored = replicas.flatMap(({ list }) => list.page(rowRange()).cells)
    const { passedMs } = replicas[0]!
    expect(valuesOf(found, passedMs)).toEqual(valuesOf(stored, passedMs))
    return found
  }

  testSeeds(
    'replicas differ and are written: the row is the same',
    byTier(20, 500),
    async (seed) => {
      const random = new KeyedRandom(seed, 'trimmed')
      const replicas = [new Replica(), new Replica()]
      const value = () => (random.below(5) === 0 ? null : int(random.below(100)))
      let writes = 0
      const drawCell = () => {
        writes += 1
        const element = put(random.below(20), value(), random.below(2) * random.below(30))
        const entries = [set(value()), CLEAR].filter((_, i) => random.below(2 + 15 * i) === 0)
        const time = 1_000 * (writes + random.below(50)) + writes
        const cell = cellAt(
          time,
          random.below(60) === 0 ? [{ kind: 'delete' }] : [...entries, element],
        )
        return random.below(3) === 0 ? datedCell(cell) : cell
      }
      for (const replica of replicas) {
        replica.pageCellsMax = 3 + random.below(10)
        replica.onRead = () => replica.write(drawCell())
      }
      for (let second = 0; second < 20; second += 1) {
        for (let left = random.below(second === 0 ? 100 : 10); left > 0; left -= 1) {
          const cell = drawCell()
          for (const replica of replicas) if (random.below(4) > 0) replica.write(cell)
        }
        for (const replica of replicas) replica.passedMs = 1_000 * second
        await check(...replicas)
      }
    },
  )

  test.each<[string, (time: number) => Entry[], number]>([
    ['overwritten', (time) => [set(BODY), put(time, int(time))], 120_000],
    ['replaced', (time) => (time === 999 ? [CLEAR] : [put(time, BODY)]), 3_000],
    ['removed', (time) => [put(time - 1, null), put(time, BODY)], 120_000],
    ['expired', (time) => [put(time, BODY, 1)], 120_000],
  ])('%s values exceed the memory: the load outlasts its reader', async (_, entries, bytesMax) => {
    const replica = Object.assign(new Replica(undefined, 600), {
      passedMs: 1_000,
      pageCellsMax: 50,
    })
    for (let time = 1; time <= 1_000; time += 1) replica.write(cellAt(time, entries(time)))
    await expect(check(replica)).rejects.toMatchObject({ code: 'CASSIO_TIMEOUT' })
    await new Promise(setImmediate)
    replica.write(cellAt(2_000, [set(int(1))]))
    expect(await replica.costOf(rowRange())).toBe(0)
    expect(Buffer.concat(await check(replica)).length).toBeLessThan(bytesMax)
  })

  test('the live values exceed the memory: the stored cells are read, without another load', async () => {
    const replica = new Replica()
    for (let time = 1; time <= 300; time += 1) replica.write(cellAt(time, [put(time, BODY)]))
    await check(replica)
    expect(await replica.costOf(rowRange())).toBeLessThan(2 * 300)
  })

  test('other rows need the memory, or the partition has moved: the row is loaded again', async () => {
    const replica = new Replica()
    for (let c = 0; c < 4; c += 1) {
      replica.write(cellAt(1, [set(Buffer.alloc(300_000))], c))
      await replica.read([rowRange(c)])
    }
    expect([await replica.costOf(rowRange(3)), await replica.costOf(rowRange(0))]).toEqual([0, 1])
    replica.version += 1
    expect(await replica.costOf(rowRange(0))).toBe(1)
  })

  test('a stream brings a cell: the row has it', async () => {
    const replica = new Replica()
    replica.write(cellAt(1, [set(BODY)]))
    await check(replica)
    replica.list.add(cellAt(2, [set(int(2))]))
    replica.observer!.onIngested(0)
    await check(replica)
  })

  describe.each<[string, (n: number) => Entry[]]>([
    ['an element', (n) => [put(1, int(9 - n))]],
    ['a replaced map', (n) => [CLEAR, put(0, BODY), put(9 - n, BODY)]],
  ])('the bytes that decide a tie for %s are trimmed away', (_, entriesOf) => {
    const [loser, winner] = [1, 2].map((n) => cellAt(1, [set(int(n)), ...entriesOf(n)])) as [
      Buffer,
      Buffer,
    ]

    function replicaWith(cell: Buffer): Replica {
      const replica = new Replica()
      for (const each of [cell, cellAt(2, [set(BODY), put(0, null)])]) replica.write(each)
      return replica
    }

    test('the loser arrives during a read: the winner shows', async () => {
      const replica = replicaWith(winner)
      const before = await check(replica)
      replica.onRead = jest.fn().mockImplementationOnce(() => replica.write(loser))
      const [page] = await replica.read([rowRange(), rowRange(1)])
      expect(valuesOf(page!.cells, 0)).toEqual(valuesOf(before, 0))
    })

    test('two datacenters are merged: the read fails only if they differ', async () => {
      const trimmed = await check(replicaWith(winner))
      const mergesWith = (other: Buffer[]) => [
        async () => mergedSource(new CellList(trimmed), new CellList(other), 0).read([rowRange()]),
        async () => withCells(new CellList(other), trimmed).read([rowRange()]),
        async () => withCells(new CellList(), [...other, ...trimmed]).read([rowRange()]),
      ]
      for (const other of [[loser], await check(replicaWith(loser))]) {
        for (const merge of mergesWith(other)) await expect(merge()).rejects.toThrow(UndecidedTie)
      }
      for (const merge of mergesWith([winner])) {
        expect(valuesOf((await merge()).pages[0]!.cells, 0)).toEqual(valuesOf(trimmed, 0))
      }
    })
  })

  test('ties, tombstones and late copies: the row follows the store', async () => {
    const replica = new Replica()
    const tied = (n: number) => cellAt(1, [set(int(n)), put(1, int(9 - n))])
    const deletion = cellAt(5, [{ kind: 'delete' }])
    const swept = (cell: Buffer) => {
      const tombstone = tombstoneOfKey(cellKey(cell, 0))
      writeStamp(tombstone, CELL_STAMP_AT, 10, 0, Buffer.alloc(STAMP_TAG_BYTES))
      return tombstone
    }
    const later = cellAt(2, [set(BODY)])
    const old = datedCell(later)
    writeStamp(old, CELL_STAMP_AT, 20, 0, Buffer.alloc(STAMP_TAG_BYTES))
    const writes = [tied(2), later, tied(1), tied(3), deletion]
    for (const cell of [...writes, ...writes.map(swept), old, tied(3)]) {
      replica.write(cell)
      await check(replica)
    }
  })
})
