import { BlockCache } from '../../src/table/block-cache'
import { Doorkeeper } from '../../src/table/doorkeeper'
import { makeCell, simulate } from '../support'
import {
  type Entry,
  entry,
  findAsync,
  findSync,
  isCell,
  type Opened,
  openTable,
  writeTable,
} from './table-support'

const CACHED_BLOCKS = 64

/** Runs a test on a table whose 1,000 cells take a block each. The cache is full at the start. */
function testFullCache(name: string, run: (opened: Opened, all: Entry[]) => Promise<void>): void {
  test(`a full block cache: ${name}`, async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const all = Array.from({ length: 1_000 }, (_, i) =>
        entry(0, makeCell({ key: `${1_000 + i}`, ms: 1, value: `${1_000 + i}`.repeat(800) })),
      )
      const { disk } = node.ports
      const cache = new BlockCache(CACHED_BLOCKS * 4_608)
      const opened = await openTable(disk, await writeTable(disk, 1, all), cache)
      readsFor(opened, all.slice(0, CACHED_BLOCKS))
      await run(opened, all)
    })
  })
}

/** Finds and checks the cells. @returns how many blocks were read from the file. */
function readsFor({ table, cache }: Opened, wanted: readonly Entry[]): number {
  const before = cache.reads
  expect(wanted.every((each) => isCell(findSync(table, each), each))).toBe(true)
  return cache.reads - before
}

testFullCache('many blocks are read once: nearly all others stay', async (opened, all) => {
  const popular = all.slice(0, 20)
  readsFor(opened, popular)
  expect(readsFor(opened, all.slice(CACHED_BLOCKS))).toBe(all.length - CACHED_BLOCKS)
  expect(readsFor(opened, popular)).toBe(0)
})

testFullCache('other blocks become popular: they are cached soon', async (opened, all) => {
  const popular = all.slice(500, 520)
  for (let round = 0; round < 4; round += 1) readsFor(opened, popular)
  expect(readsFor(opened, popular)).toBe(0)
})

testFullCache('a block that a thread has read: is cached at once', async (opened, all) => {
  await findAsync(opened.table, all[500]!)
  readsFor(opened, all.slice(600, 603))
  expect(readsFor(opened, [all[500]!])).toBe(0)
})

testFullCache('a read fails halfway: the block before it is read again', async (opened, all) => {
  expect(readsFor(opened, [all[500]!, all[500]!])).toBe(1)
  jest.spyOn(opened.table.source.file, 'readSync').mockImplementationOnce((target) => {
    target.fill(0xee)
    throw new Error('EIO')
  })
  expect(() => findSync(opened.table, all[600]!)).toThrow('EIO')
  expect(readsFor(opened, [all[500]!])).toBe(1)
})

test('doorkeeper: blocks that are missed once: few are admitted, however many there are', () => {
  const doorkeeper = new Doorkeeper(1_000)
  let admitted = 0
  for (let block = 0; block < 100_000; block += 1) if (doorkeeper.admits(7, block)) admitted += 1
  expect(admitted).toBeLessThan(4_000)
})
