import { ReadMerges } from '../../src/compaction/read-merges'
import {
  cellsOf,
  keyOf,
  numbers,
  readPage,
  testStore,
  UNLIMITED,
} from '../engine/range/range-support'

describe('merges for reads', () => {
  test('merges for reads: only runs beyond the second count, until the next merge', () => {
    const onGrown = jest.fn()
    const merges = new ReadMerges(onGrown)
    for (let i = 0; i < 10_000; i += 1) merges.noteRange(i % 3)
    expect([merges.extraRuns, onGrown.mock.calls.length]).toEqual([0, 0])
    for (let i = 0; i < 10_000; i += 1) merges.noteRange(5)
    expect([merges.extraRuns, onGrown.mock.calls.length]).toEqual([30_000, 5])
    merges.noteMerged(0)
    expect(merges.extraRuns).toBe(0)
  })

  test('merges for reads: wanted after each flush: they write less than a fifth more', () => {
    const merges = new ReadMerges(() => {})
    const [dataBytes, upperBytes, flushedBytes] = [1_000, 200, 100]
    let [written, forReads] = [0, 0]
    for (let flush = 0; flush < 1_000; flush += 1) {
      written += flushedBytes
      if (merges.allowance(dataBytes, written + forReads) < upperBytes) continue
      merges.noteMerged(upperBytes)
      forReads += upperBytes
    }
    expect(forReads / written).toBeGreaterThan(0.15)
    expect(forReads / written).toBeLessThan(0.2)
  })

  test('merges for reads: a long time of writes alone: saves up no more than half the data', () => {
    expect(new ReadMerges(() => {}).allowance(1_000, 1_000_000)).toBe(500)
  })

  testStore('rows in four runs: many reads leave two runs, and few do not', {}, async (world) => {
    const { store, write, sim } = world
    await write(cellsOf(numbers(2_000), 1))
    await store.flush()
    for (let ms = 2; ms <= 4; ms += 1) {
      await write(cellsOf(numbers(20), ms))
      await store.flush()
    }
    const [lower, upper] = [0, 2].map((i) => Buffer.from(keyOf(i)))
    const read = async (times: number) => {
      for (let i = 0; i < times; i += 1) {
        await readPage(store, { partition: 0, lower, upper, ...UNLIMITED })
      }
      await sim.sleep(1_000)
      return store.stats().runs
    }
    expect(await read(100)).toBe(4)
    expect(await read(2_000)).toBe(2)
    const page = await readPage(store, { partition: 0, lower, upper, ...UNLIMITED })
    expect(page.cells).toEqual(cellsOf([0, 1], 4))
  })
})
