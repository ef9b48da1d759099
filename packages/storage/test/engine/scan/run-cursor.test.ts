import { type CassioError, cellKey, isWithin } from '@cassiopeia/protocol'
import { InlineReads } from '../../../src/engine/read/inline-reads'
import { RunCursor } from '../../../src/engine/scan/run-cursor'
import { ScanSpan } from '../../../src/engine/scan/scan-span'
import { TimeSlice } from '../../../src/engine/scan/time-slice'
import { SortedRun } from '../../../src/engine/versions/version'
import { BlockCache } from '../../../src/table/block-cache'
import { openTableFile } from '../../../src/table/table-file'
import type { BlockIndex } from '../../../src/table/table-index'
import { TableSections } from '../../../src/table/table-sections'
import { MemoryDisk } from '../../memory-disk'
import { makeCell, simulate } from '../../support'
import { entry, IN_PIECES, openTable, pathOf, sorted, writeTable } from '../../table/table-support'

describe('run cursor', () => {
  test.each([true, false])(
    'run cursor: an outline evicts the open block, reading in place %s: finds all keys',
    async (inPlace) => {
      const { sim, node } = simulate(1)
      const { disk, clock, timers } = node.ports
      const partitions = Array.from({ length: 200 }, (_, partition) => partition)
      // A block holds many partitions, and the outline cannot tell which have a key `item:b…`.
      const keysOf = (partition: number) =>
        [...(partition % 7 === 3 ? 'abc' : 'ac')].map((letter) => `item:${letter}${partition}`)
      // With such values a block fits into a frame of the cache, which is reused.
      const value = 'v'.repeat(60)
      const entries = partitions.flatMap((partition) =>
        keysOf(partition).map((key) => entry(partition, makeCell({ key, ms: 1, value }))),
      )
      await sim.run(async () => {
        const settings = { ...IN_PIECES, pieceBytes: undefined }
        const info = await writeTable(disk, 1, sorted(entries), settings)
        const { table, cache } = await openTable(disk, info, new BlockCache(1))
        const named = { info, run: 1, after: undefined, applied: false }
        const run = new SortedRun(1, [{ entry: named, table, hidden: undefined }])
        const [lower, upper] = [Buffer.from('item:b'), Buffer.from('item:c')]
        const span = ScanSpan.of({ partitions, lower, upper })
        const slice = new TimeSlice(timers, () => {})
        const cursor = new RunCursor(run, span, cache, new InlineReads(clock, inPlace), slice)
        const found: string[] = []
        if (!cursor.skipTo(0, lower)) await cursor.load()
        while (!cursor.ended) {
          found.push(cellKey(cursor.buffer, cursor.at).toString())
          if (!cursor.advance()) await cursor.load()
        }
        expect(found).toEqual(partitions.flatMap(keysOf).filter((key) => key.startsWith('item:b')))
      })
    },
  )

  test.each([true, false])(
    'run cursor: skips damage, reading in place %s: lacks only the keys of that block or section',
    async (inPlace) => {
      const { sim, node } = simulate(1)
      const { clock, timers } = node.ports
      const partitions = [0, 1, 2, 3]
      const cellOf = (key: string) => makeCell({ key, ms: 1, value: 'v'.repeat(60) })
      const keys = Array.from({ length: 200 }, (_, i) => `${'abc'[i % 3]}:${i}`)
      const entries = sorted(keys.map((key, i) => entry(i % 4, cellOf(key))))
      const [lower, upper] = [Buffer.from('b'), Buffer.from('c')]
      await sim.run(async () => {
        const intact = new MemoryDisk()
        const info = await writeTable(intact, 1, entries, { ...IN_PIECES, blockBytes: 512 })
        const { file, layout } = await openTableFile(intact, pathOf(1), info)
        const sections = (await TableSections.open(file!, layout!)) as TableSections
        expect(sections.count).toBeGreaterThan(2)
        const expectSkipped = async (at: number, hidden: typeof entries, span: ScanSpan) => {
          const disk = intact.copy()
          disk.flipBit(pathOf(1), 8 * (at + 20))
          const { table, cache } = await openTable(disk, info, new BlockCache(1))
          const named = { info, run: 1, after: undefined, applied: false }
          const run = new SortedRun(1, [{ entry: named, table, hidden: undefined }])
          const reads = new InlineReads(clock, inPlace)
          const slice = new TimeSlice(timers, () => {})
          const isDamage = (error: unknown) => (error as CassioError).code === 'CASSIO_CORRUPT'
          const cursor = new RunCursor(run, span, cache, reads, slice, isDamage)
          const found: string[] = []
          if (!cursor.skipTo(0, span.lower)) await cursor.load()
          while (!cursor.ended) {
            found.push(cellKey(cursor.buffer, cursor.at).toString())
            if (!cursor.advance()) await cursor.load()
          }
          const left = entries.filter((each) => !hidden.includes(each) && isWithin(each.key, span))
          expect(found).toEqual(left.map(({ key }) => `${key}`))
        }
        for (const span of [ScanSpan.between(0, 3), ScanSpan.of({ partitions, lower, upper })]) {
          for (let section = 0; section < sections.count; section += 1) {
            const index = (await sections.read(section)) as BlockIndex
            const own = entries.filter((each) => sections.find(each) === section)
            await expectSkipped(sections.indexFrame(section).at, own, span)
            for (let block = index.firstBlock; block < index.endBlock; block += 1) {
              const inBlock = own.filter(
                ({ partition, key }) => index.find(partition, key, 0, key.length) === block,
              )
              await expectSkipped(index.offset(block), inBlock, span)
            }
          }
        }
      })
    },
  )
})
