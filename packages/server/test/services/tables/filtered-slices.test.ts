import {
  BEFORE,
  BEHIND,
  CellList,
  KeyPart,
  keyWithin,
  newerThan,
  partitionPrefix,
  spanOfRange,
  startingBefore,
} from '@cassiopeia/cql'
import { KeyedRandom, type Tuning, tuningOf } from '@cassiopeia/env'
import { cellKey } from '@cassiopeia/protocol'
import type { CellObserver, RangeSink, ShortRange } from '@cassiopeia/storage'
import { testSeeds } from '../../../../../test/seed'
import { byTier } from '../../../../../test/tiers'
import { int } from '../../../../cql/test/rows/random-writes'
import {
  cellOf,
  drawWrite,
  rowsFrom,
  update,
  WIDE,
  WIDE_KEY,
} from '../../../../cql/test/rows/wide-writes'
import type { SliceRange } from '../../../src/replication/replica/slice'
import { decodeAnswer } from '../../../src/replication/replica/slice-format'
import { FilteredSlices } from '../../../src/services/tables/rows/filtered-slices'

const PREFIX = partitionPrefix(WIDE, WIDE_KEY)

/** A store in memory. Its clock is the number of cells that were read. */
class Replica {
  readonly list = new CellList()
  readonly slices: FilteredSlices
  observer: CellObserver | undefined
  cellsRead = 0
  isBehindWithReads = false
  /** Called between the moment that a page shows and its delivery. */
  onRead = () => {}

  constructor(tuning: Tuning = tuningOf({}), timeoutMs = Number.POSITIVE_INFINITY) {
    const turns = { count: () => {}, pause: undefined }
    const nowMs = () => this.cellsRead
    const onOmitted = () => {}
    this.slices = new FilteredSlices({ store: this, tuning, nowMs, timeoutMs, turns, onOmitted })
  }

  observe(observer: CellObserver | undefined): void {
    this.observer = observer
  }

  write(cell: Buffer): void {
    this.list.add(cell)
    this.observer?.onVisible(cell, 0, 0)
  }

  readRange({ lower, upper, reverse, cellsMax }: ShortRange, sink: RangeSink): void {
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
