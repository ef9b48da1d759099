/** All ways to read, while the caches of blocks and of open files take away what they may. */
import { KeyedRandom } from '@cassiopeia/env'
import { testSeeds } from '../../../../test/seed'
import { NEVER_PROVEN, Visit } from '../../src'
import { InlineReads } from '../../src/engine/read/inline-reads'
import { BlockCache } from '../../src/table/block-cache'
import { makeStoreOld } from '../old-formats'
import {
  copyCell,
  describeCells,
  Model,
  makeCell,
  openClient,
  PARTITIONS,
  simulate,
  type TestClient,
  type TestOptions,
} from '../support'
import { cellsIn, readAllPages } from './range/range-support'

const ALL = Array.from({ length: PARTITIONS }, (_, partition) => partition)
const KEYS = 240

/** Some keys are longer than a block, and differ only at their ends. */
const keyOf = (i: number) => `item:${'abcdef'[i % 6]}${i % 30 === 1 ? 'x'.repeat(700) : ''}${i}`

/**
 * Keeps the cache at a few frames, and overwrites the memory of each entry that leaves it. `resize`
 * is spared: it reuses no memory, and the cache of cells may call it while a read has its answer.
 */
function spoilEvicted(bytesMax: number): void {
  const { resize, remove } = BlockCache.prototype
  let isResizing = false
  jest.spyOn(BlockCache.prototype, 'resize').mockImplementation(function (this: BlockCache) {
    isResizing = true
    resize.call(this, bytesMax)
    isResizing = false
  })
  jest.spyOn(BlockCache.prototype, 'remove').mockImplementation(function (this: BlockCache, entry) {
    const [buffer, base] = [this.buffers[entry]!, this.bases[entry]!]
    if (!isResizing && buffer.length > 0) buffer.fill(0xee, base, base + this.lengths[entry]!)
    remove.call(this, entry)
  })
}

async function expectReads(client: TestClient, model: Model, random: KeyedRandom): Promise<void> {
  const key = keyOf(random.below(KEYS))
  expect((await client.readLater(key))?.toString('hex')).toBe(model.read(key)?.toString('hex'))
  const lower = Buffer.from(key.slice(0, 6 + random.below(3)))
  const upper = Buffer.from(lower)
  upper[upper.length - 1]! += 1
  const scanned: Buffer[] = []
  await client.store.scanRange({ partitions: ALL, lower, upper }, (cell, at) => {
    scanned.push(copyCell(cell, at))
    return Visit.next
  })
  const expected = ALL.flatMap((partition) => cellsIn(model.scan(partition), { lower, upper }))
  expect(describeCells(scanned)).toEqual(describeCells(expected))
  const range = {
    partition: random.below(PARTITIONS),
    lower,
    upper: Buffer.from('item;'),
    reverse: random.chance(0.5),
    cellsMax: 1 + random.below(8),
    bytesMax: 2_000,
    withTombstones: true,
  }
  expect(describeCells(await readAllPages(client.store, range))).toEqual(
    describeCells(cellsIn(model.scan(range.partition), range)),
  )
}

afterEach(() => jest.restoreAllMocks())

describe('evictions', () => {
  testSeeds(
    'evictions: a tiny cache, one open file, merges and a rising level: reads as the model',
    4,
    async (seed) => {
      const { sim, node } = simulate(seed)
      const random = new KeyedRandom(seed, 'evictions')
      jest.restoreAllMocks()
      spoilEvicted(random.below(random.chance(0.5) ? 2_000 : 30_000))
      const quick = [0.5, 0.9, 1][random.below(3)]!
      jest.spyOn(InlineReads.prototype, 'isQuick', 'get').mockImplementation(() => {
        return random.chance(quick)
      })
      await sim.run(async () => {
        const options: TestOptions = {
          blockBytes: random.chance(0.5) ? 512 : 4_096,
          tableBytes: random.chance(0.5) ? 4_096 : 0,
          valueFileBytesMin: 200,
          openFilesMax: 1,
          sync: 'none',
          proof: NEVER_PROVEN,
        }
        let client = await openClient(node.ports, options)
        const model = new Model()
        for (let round = 0; round < 5; round += 1) {
          if (round === 2) {
            await client.store.close()
            await makeStoreOld(node.ports.disk)
            client = await openClient(node.ports, { ...options, featureLevel: 2 })
          }
          const { store } = client
          const cells = Array.from({ length: 100 }, (_, i) => {
            const value = random.bytes(random.chance(0.2) ? 300 : 60)
            const [key, ms] = [keyOf(random.below(KEYS)), 1 + round * 100 + i]
            return makeCell({ key, ms, value, tombstone: random.chance(0.15) })
          })
          for (const cell of cells) model.write(cell)
          await Promise.all(cells.map((cell) => client.write(cell)))
          let isChanging = true
          const read = async () => {
            for (let reads = 0; isChanging && reads < 6; reads += 1) {
              await expectReads(client, model, random)
              await sim.sleep(random.below(20))
            }
          }
          const change = async () => {
            await (round % 2 === 0 ? store.flush() : store.compact())
            isChanging = false
          }
          await Promise.all([change(), read(), read()])
          await expectReads(client, model, random)
        }
        await client.store.close()
      })
    },
  )
})
