import { cellKey } from '@cassiopeia/protocol'
import { InlineReads } from '../../../src/engine/read/inline-reads'
import { RunCursor } from '../../../src/engine/scan/run-cursor'
import { ScanSpan } from '../../../src/engine/scan/scan-span'
import { TimeSlice } from '../../../src/engine/scan/time-slice'
import { SortedRun } from '../../../src/engine/versions/version'
import { BlockCache } from '../../../src/table/block-cache'
import { makeCell, simulate } from '../../support'
import { entry, IN_PIECES, openTable, sorted, writeTable } from '../../table/table-support'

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
})
