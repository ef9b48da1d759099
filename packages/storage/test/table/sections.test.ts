import { type Disk, KeyedRandom } from '@cassiopeia/env'
import { CELL_STAMP_AT, cellExpiryMs, setCellExpiryMs, stampMs } from '@cassiopeia/protocol'
import { testSeeds } from '../../../../test/seed'
import { MeteredDisk } from '../../src/jobs/metered-disk'
import { BlockCache } from '../../src/table/block-cache'
import type { CellTimes } from '../../src/table/cell-times'
import { PrefixFilter } from '../../src/table/filters/prefix-filter'
import { isIndexPiece } from '../../src/table/index-piece'
import { comparePositions } from '../../src/table/position'
import type { Table } from '../../src/table/table'
import { TableCursor } from '../../src/table/table-cursor'
import { openTableFile } from '../../src/table/table-file'
import { TableFilter } from '../../src/table/table-filter'
import type { TableInfo } from '../../src/table/table-info'
import { TableSections } from '../../src/table/table-sections'
import { TopIndex } from '../../src/table/top-index'
import { MemoryDisk } from '../memory-disk'
import { makeCell } from '../support'
import {
  collect,
  describeEntries,
  type Entry,
  entry,
  findAsync,
  findSync,
  IN_PIECES,
  isCell,
  openTable,
  pathOf,
  randomEntries,
  sorted,
  writeTable,
} from './table-support'

const SHAPE = { cells: 400, partitions: 7, keyBytesMax: 20, valueBytesMax: 100, tombstones: 0 }
const SMALL = { ...IN_PIECES, blockBytes: 512 }

async function sectionsOf(disk: Disk, info: TableInfo): Promise<TableSections> {
  const { file, layout } = await openTableFile(disk, pathOf(info.number), info)
  return (await TableSections.open(file!, layout!)) as TableSections
}

function timesOf(entries: readonly Entry[]): CellTimes {
  const expiries = entries.map(({ cell }) => cellExpiryMs(cell, 0)).filter((ms) => ms > 0)
  return {
    newestMs: Math.max(...entries.map(({ cell }) => stampMs(cell, CELL_STAMP_AT))),
    earliestExpiryMs: expiries.length === 0 ? 0 : Math.min(...expiries),
    latestExpiryMs: Math.max(0, ...expiries),
  }
}

describe('sections', () => {
  testSeeds('sections: random cells: both indexes have their times', 4, async (seed) => {
    const disk = new MemoryDisk()
    const entries = randomEntries(new KeyedRandom(seed, 'cells'), SHAPE)
    // The first sections have no expiry. A field without the flag counts too.
    for (const { cell } of entries.slice(0, 100)) setCellExpiryMs(cell, 0, 0)
    setCellExpiryMs(entries[300]!.cell.fill(0, 6, 7), 0, 2 ** 47)
    const sections = await sectionsOf(disk, await writeTable(disk, 1, entries, SMALL))
    expect(sections.count).toBeGreaterThan(5)
    for (let section = 0; section < sections.count; section += 1) {
      const own = entries.filter((each) => sections.find(each) === section)
      expect(sections.top!.timesOf(section)).toEqual(timesOf(own))
      const index = await sections.read(section)
      if (typeof index === 'string') throw new Error(index)
      for (let block = index.firstBlock; block < index.endBlock; block += 1) {
        const cells = own.filter((e) => index.find(e.partition, e.key, 0, e.key.length) === block)
        expect(index.timesOf!(block)).toEqual(timesOf(cells))
      }
    }
  })

  testSeeds(
    'sections: a cursor with aboveMs: has all newer cells, reads little',
    4,
    async (seed) => {
      const random = new KeyedRandom(seed, 'cells')
      const disk = new MeteredDisk(new MemoryDisk())
      const entries = randomEntries(random, SHAPE)
      const info = await writeTable(disk, 1, entries, SMALL)
      const msOf = ({ cell }: Entry) => stampMs(cell, CELL_STAMP_AT)
      const aboveMs = entries.map(msOf).sort((a, b) => b - a)[random.below(6)]!
      const after = random.chance(0.5) ? undefined : entries[random.below(entries.length)]!
      const hidden = Uint32Array.of(3 * random.below(7))
      const visible = entries.filter(
        (each) => each.partition !== hidden[0] && (!after || comparePositions(each, after) > 0),
      )
      const found = await collect(
        new TableCursor(disk, pathOf(1), { info, after, hidden, aboveMs }),
      )
      const newer = describeEntries(visible.filter((each) => msOf(each) > aboveMs))
      expect(found.filter((each) => newer.includes(each))).toEqual(newer)
      expect(describeEntries(visible).filter((each) => found.includes(each))).toEqual(found)
      expect(disk.bytesRead).toBeLessThan(info.bytes / 4)
    },
  )

  testSeeds("sections: a job's filter: has every key, and few others", 3, async (seed) => {
    const disk = new MemoryDisk()
    const entries = randomEntries(new KeyedRandom(seed, 'cells'), SHAPE)
    const filter = new TableFilter(disk, pathOf(1), await writeTable(disk, 1, entries, SMALL))
    await filter.reach(entries[0]!)
    let mistaken = 0
    for (const each of entries) {
      if (filter.until && comparePositions(each, filter.until) >= 0) await filter.reach(each)
      expect(filter.has(each.hash)).toBe(true)
      if (filter.has(each.hash + 1)) mistaken += 1
    }
    expect(mistaken).toBeLessThan(entries.length / 10)
  })

  test('sections: payloads that are cut short: refused', async () => {
    const disk = new MemoryDisk()
    const entries = randomEntries(new KeyedRandom(1, 'cells'), SHAPE)
    const info = await writeTable(disk, 1, entries, { ...SMALL, beginnings: [] })
    const file = await disk.readFile(pathOf(1))
    const { at, bytes } = (await sectionsOf(disk, info)).indexFrame(1)
    for (let length = 0; length <= bytes - 16; length += 1) {
      expect(isIndexPiece(file, at + 16, length)).toBe(length === bytes - 16)
    }
    const { layout } = await openTableFile(disk, pathOf(1), info)
    const top = file.subarray(layout!.indexAt + 16, layout!.indexAt + layout!.indexBytes)
    for (let length = 0; length <= top.length; length += 1) {
      const decoded = TopIndex.decode(Buffer.from(top.subarray(0, length)))
      expect(decoded !== undefined).toBe(length === top.length)
    }
  })

  test('cache: prefix filters: take at most half of the budget, also when it shrinks', async () => {
    const disk = new MemoryDisk()
    const entries = [entry(0, makeCell({ key: 'a', ms: 1 }))]
    const cache = new BlockCache(20 * 1024, 512)
    const tables: Table[] = []
    for (let number = 1; number <= 12; number += 1) {
      const { table } = await openTable(disk, await writeTable(disk, number, entries, SMALL), cache)
      expect(table.hasRoomForPrefixFilter()).toBe(number <= 5)
      table.keepPrefixFilter(new PrefixFilter(1))
      tables.push(table)
    }
    const kept = () => tables.flatMap((table, i) => (table.prefixFilter ? [i] : []))
    expect(kept()).toEqual([0, 1, 2, 3, 4])
    cache.resize(8 * 1024)
    expect([kept(), cache.bytes <= 8 * 1024]).toEqual([[3, 4], true])
    for (const table of tables) table.release()
    expect([kept(), cache.indexBytes]).toEqual([[], 0])
  })

  test('sections: top indexes: stay while they take a quarter of the budget, not beyond', async () => {
    const disk = new MemoryDisk()
    const cells = Array.from({ length: 60 }, (_, i) => makeCell({ key: `key-${i}`, ms: 1 }))
    const entries = sorted(cells.map((cell) => entry(0, cell)))
    const cache = new BlockCache(40_000, 512)
    const tables: Table[] = []
    for (let number = 1; number <= 40; number += 1) {
      const { table } = await openTable(disk, await writeTable(disk, number, entries, SMALL), cache)
      tables.push(table)
      expect(isCell(findSync(table, entries[number]!), entries[number]!)).toBe(true)
      expect(cache.bytes).toBeLessThanOrEqual(43_000)
      if (number !== 4) continue
      const kept = cache.topIndexBytes
      cache.resize(0)
      expect([cache.bytes, kept > 4 * 1_500]).toEqual([kept, true])
      cache.resize(40_000)
    }
    // No lookup waits for ever, though each load evicts all that is not pinned.
    cache.resize(0)
    const found = await Promise.all(entries.map((each, i) => findAsync(tables[i % 40]!, each)))
    expect(found).toEqual(entries.map(({ cell }) => cell))
    for (const table of tables) table.release()
    cache.resize(0)
    expect([cache.bytes, cache.topIndexBytes, Math.max(...cache.pins)]).toEqual([0, 0, 0])
  })
})
