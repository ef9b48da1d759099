import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { KeyedRandom } from '@cassiopeia/env'
import { colocatedKey, RECORD_KEY_PREFIX, unpackCells } from '@cassiopeia/protocol'
import { IS_WINDOWS } from '../../../../test/needs'
import { testSeeds } from '../../../../test/seed'
import { type CellPage, type CellSource, MemoryCells, mergeSources } from '../../src'
import { partitionOfCell } from '../../src/cells/cell-pages'
import { CellSorter } from '../../src/cells/cell-sorter'
import { MERGE_WIDTH_MAX } from '../../src/cells/merge-sources'
import { BITS, cellsIn, plainCell, withScratch } from './make-cells'

function randomCells(random: KeyedRandom, count: number): Buffer[] {
  return Array.from({ length: count }, () => {
    const name = Buffer.from(String(random.below(60)))
    const keys = [name, colocatedKey(2 ** 31, name), Buffer.concat([RECORD_KEY_PREFIX, name])]
    const value = random.chance(0.2) ? undefined : String(random.below(9))
    return plainCell(keys[random.below(3)]!, value, { ms: random.below(20) })
  })
}

const hex = async (pages: AsyncIterable<CellPage>) =>
  (await cellsIn(pages)).map((cell) => cell.toString('hex'))

/** Counts the sources that are being read at a time. */
function counted(source: CellSource, open: { now: number; most: number }): CellSource {
  async function* cells() {
    open.now += 1
    open.most = Math.max(open.most, open.now)
    try {
      yield* source.cells()
    } finally {
      open.now -= 1
    }
  }
  return { partitionBits: BITS, records: () => source.records(), cells }
}

describe('merging sources', () => {
  testSeeds('merging sources: any number and width: the newest cells, in order', 20, (seed) =>
    withScratch(async (scratch) => {
      const random = new KeyedRandom(seed, 'merge')
      const lists = Array.from({ length: 1 + random.below(14) }, () =>
        randomCells(random, random.below(40)),
      )
      const sources = lists.map((cells) => MemoryCells.of(cells, BITS, 1 + random.below(300)))
      const merged = mergeSources(sources, scratch, 2 + random.below(5))
      const model = MemoryCells.of(lists.flat(), BITS)
      const fromPartition = random.below(2 ** BITS)
      expect(await hex(merged.records())).toEqual(await hex(model.records()))
      for (const options of [{}, { fromPartition }]) {
        expect(await hex(merged.cells(options))).toEqual(await hex(model.cells(options)))
      }
      for await (const { cells, firstPartition, lastPartition } of merged.cells()) {
        const partitions = unpackCells(cells).map((cell) => partitionOfCell(cell, 0, BITS))
        expect([firstPartition, lastPartition]).toEqual([partitions[0], partitions.at(-1)])
      }
    }),
  )

  test('merging sources: the points of a day: few are open, and no file has a name', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'cassio-merge-'))
    const open = { now: 0, most: 0 }
    const sources = Array.from({ length: 1_440 }, (_, ms) => {
      const cells = [plainCell('clock', `${ms}`, { ms }), plainCell(`k${ms}`, 'v')]
      return counted(MemoryCells.of(cells, BITS), open)
    })
    await withScratch(async (scratch) => {
      const cells = await cellsIn(mergeSources(sources, scratch).cells())
      expect(cells).toHaveLength(1_441)
      expect(cells.filter((cell) => cell.includes('clock1439'))).toHaveLength(1)
      // Windows may list a deleted file until the file is closed.
      if (!IS_WINDOWS) expect(readdirSync(directory)).toEqual([])
    }, directory)
    expect(readdirSync(directory)).toEqual([])
    rmSync(directory, { recursive: true })
    expect(open).toEqual({ now: 0, most: MERGE_WIDTH_MAX })
  })

  test('merging sources: one fails, or there is no directory: an error, and none stays open', () =>
    withScratch(
      async (scratch) => {
        const open = { now: 0, most: 0 }
        const good = counted(MemoryCells.of([plainCell('a', 'v')], BITS), open)
        const next = () => Promise.reject(new Error('a pack is missing'))
        const bad = { ...good, cells: () => ({ [Symbol.asyncIterator]: () => ({ next }) }) }
        await expect(cellsIn(mergeSources([good, bad], scratch).cells())).rejects.toThrow(/a pack/)
        await expect(cellsIn(mergeSources([good, good, good], scratch, 2).cells())).rejects.toThrow(
          /a temporary file in .*missing cannot be used/,
        )
        expect(open.now).toBe(0)
      },
      join(tmpdir(), 'cassio-merge', 'missing'),
    ))

  test('sorting cells: more runs than one merge takes: all come in order', () =>
    withScratch(async (scratch) => {
      const cells = Array.from({ length: 500 }, (_, i) => plainCell(`k${i}`, 'v'))
      const sorter = new CellSorter(BITS, scratch, 2_000)
      const created = jest.spyOn(scratch, 'create')
      for (const cell of cells) {
        sorter.add(cell)
        await sorter.spillIfFull()
      }
      expect(created.mock.calls.length).toBeGreaterThan(MERGE_WIDTH_MAX)
      const model = MemoryCells.of(cells, BITS)
      expect(await hex(sorter.finish().cells())).toEqual(await hex(model.cells()))
    }))
})
