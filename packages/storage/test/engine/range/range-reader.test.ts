import { cellKey, cellValue } from '@cassiopeia/protocol'
import type { ShortRange } from '../../../src'
import { RANGE_KEYS_MAX } from '../../../src/engine/range/short-range'
import { RangeFinder } from '../../../src/memtable/range-finder'
import { makeCell, plant, simulate } from '../../support'
import {
  cellsOf,
  keyOf,
  numbers,
  openFewPartitions,
  type Page,
  readAllPages,
  readPage,
  readPageNow,
  restOf,
  testStore,
  UNLIMITED,
} from './range-support'

const tombstonesOf = (list: readonly number[], ms: number) =>
  list.map((i) => makeCell({ key: keyOf(i), ms, tombstone: true }))
const keysOf = (page: Pick<Page, 'cells'> | undefined) =>
  page?.cells.map((cell) => `${cellKey(cell, 0)}`)

const ALL: ShortRange = { partition: 0, ...UNLIMITED }
const FIRST: ShortRange = { ...ALL, cellsMax: 1 }
const LAST: ShortRange = { ...FIRST, reverse: true }

afterEach(() => jest.restoreAllMocks())

describe('short ranges: in memory', () => {
  testStore('a queue, written and read in turn: each answer in its turn', {}, async (world) => {
    const { store, write } = world
    for (let i = 0; i < 200; i += 1) {
      await write([...cellsOf([2 * i, 2 * i + 1], 1), ...tombstonesOf([i], 2)])
      expect(readPageNow(store, FIRST)).toMatchObject({ skipped: i + 1 })
      expect(keysOf(readPageNow(store, FIRST))).toEqual([keyOf(i + 1)])
      expect(keysOf(readPageNow(store, LAST))).toEqual([keyOf(2 * i + 1)])
    }
  })

  testStore('many tombstones at the head: an empty page, or none skipped', {}, async (world) => {
    const { store, write } = world
    const head = RANGE_KEYS_MAX + 5
    await write([...tombstonesOf(numbers(head), 1), ...cellsOf([head], 1)])
    const page = await readPage(store, FIRST)
    expect(page).toMatchObject({ cells: [], skipped: RANGE_KEYS_MAX })
    expect(readPageNow(store, restOf(FIRST, page.lastKey!))).toMatchObject({ skipped: 5 })
    const bounded = readPageNow(store, { ...FIRST, lower: Buffer.from(keyOf(head)) })
    expect([keysOf(bounded), bounded?.skipped]).toEqual([[keyOf(head)], 0])
  })

  testStore('a large partition: sorted once, within the budget, by no write', {}, async (world) => {
    const { store, write, node } = world
    await write(cellsOf(numbers(5_000), 1))
    const before = store.stats().memory.memtables
    expect(readPageNow(store, LAST)).toBeUndefined()
    // Writers add more keys in each turn than a step sorts.
    let written = 5_000
    let isRead = false
    const reading = readPage(store, FIRST).finally(() => {
      isRead = true
    })
    for (; !isRead; written += 1_500) {
      void write(cellsOf(numbers(1_500, written), 1))
      await new Promise<void>((resolve) => node.ports.timers.soon(resolve))
    }
    expect(keysOf(await reading)).toEqual([keyOf(0)])
    expect(written).toBeLessThan(15_000)
    expect(store.stats().memory.memtables).toBeGreaterThan(before + 5_000 * 8)
  })

  testStore('a scan of one partition: does not search the memtable', {}, async (world) => {
    await world.write(cellsOf(numbers(100), 1))
    const step = jest.spyOn(RangeFinder.prototype, 'step')
    const visit = jest.fn().mockReturnValue(0)
    await world.store.scanRange({ partitions: [0], lower: Buffer.from(keyOf(98)) }, visit)
    expect([visit.mock.calls.length, step.mock.calls.length]).toEqual([2, 0])
  })

  testStore('an expired value: skipped, unless tombstones are wanted', {}, async (world) => {
    const { store, write, sim, node } = world
    const expiryMs = Math.ceil(node.ports.clock.wallMs()) + 1_000
    await write([makeCell({ key: keyOf(0), ms: 1, value: 'v', expiryMs }), ...cellsOf([1], 1)])
    expect(keysOf(readPageNow(store, FIRST))).toEqual([keyOf(0)])
    await sim.sleep(1_001)
    expect(keysOf(readPageNow(store, FIRST))).toEqual([keyOf(1)])
    expect(keysOf(readPageNow(store, { ...FIRST, withTombstones: true }))).toEqual([keyOf(0)])
  })
})

describe('short ranges: in tables', () => {
  testStore('one key: one block, and then none; in both directions', {}, async (world) => {
    const { store, write } = world
    await write(cellsOf(numbers(2_000), 1))
    await store.flush()
    const middle = Buffer.from(keyOf(1_001))
    const ranges = [FIRST, LAST, { ...FIRST, lower: middle }]
    for (const [i, range] of ranges.entries()) {
      expect(readPageNow(store, range)).toBeUndefined()
      const cold = await readPage(store, range)
      expect(readPageNow(store, range)).toEqual(cold)
      expect(store.stats().blockReads).toBe(i + 1)
    }
    expect(keysOf(readPageNow(store, { ...LAST, upper: middle }))).toEqual([keyOf(1_000)])
  })

  testStore('a prefix that one of three runs has: one block', {}, async (world) => {
    const { store, write } = world
    for (const run of numbers(3)) {
      const keys = numbers(300).map((i) => `0/${3 * i + run}/row`)
      await write(keys.map((key) => makeCell({ key, ms: 1, value: 'v'.repeat(100) })))
      await store.flush()
    }
    const range = { ...ALL, lower: Buffer.from('0/451/a'), upper: Buffer.from('0/451/z') }
    expect(keysOf(await readPage(store, range))).toEqual(['0/451/row'])
    expect(store.stats()).toMatchObject({ runs: 3, blockReads: 1 })
  })

  testStore('a group and a merge while it waits for the disk: not seen', {}, async (world) => {
    const { store, write } = world
    const even = numbers(1_000).map((i) => 2 * i)
    await write(cellsOf(even, 1, 'old'.repeat(300)))
    await store.flush()
    await write(cellsOf(numbers(100, 1_900), 2, 'old'))
    const before = readPage(store, ALL)
    let isRead = false
    void before.then(() => {
      isRead = true
    })
    await write(cellsOf(numbers(2_000), 3, 'new'))
    expect(isRead).toBe(false)
    await store.compact()
    const values = (await before).cells.map((cell) => `${cellValue(cell, 0)}`.slice(0, 3))
    expect([values.length, new Set(values)]).toEqual([1_050, new Set(['old'])])
  })

  testStore('memory has cells that tables hide: the page ends early', {}, async (world) => {
    const { store, write } = world
    await write(tombstonesOf(numbers(10), 2))
    await store.flush()
    await write(cellsOf(numbers(20), 1))
    const page = await readPage(store, FIRST)
    expect(page).toEqual({ cells: [], skipped: 1, lastKey: Buffer.from(keyOf(0)) })
    expect(keysOf({ cells: await readAllPages(store, FIRST) })).toEqual(
      numbers(10, 10).map((i) => keyOf(i)),
    )
  })

  const small = { memoryBytesMax: 1024 * 1024, valueFileBytesMin: 1_000 }
  testStore('values in files, larger than the cache: one page', small, async (world) => {
    const { store, write } = world
    const cells = numbers(30).flatMap((i) => cellsOf([i], 1, `${i % 10}`.repeat(50_000)))
    for (const cell of cells) await write([cell])
    await store.flush()
    const page = await readPage(store, { ...ALL, reverse: true })
    expect(Buffer.concat(page.cells.reverse()).equals(Buffer.concat(cells))).toBe(true)
    expect(store.stats().valueFiles).toBeGreaterThan(0)
    expect((await readPage(store, { ...ALL, bytesMax: 110_000 })).cells.length).toBe(2)
  })

  testStore('the store closes while it waits: it fails', {}, async ({ store, write }) => {
    await write(cellsOf(numbers(3_000), 1, 'v'.repeat(2_000)))
    await store.flush()
    const loading = readPage(store, ALL).catch(({ code }) => code)
    await store.close()
    expect(await loading).toBe('CASSIO_CLOSED')
    await expect(readPage(store, ALL)).rejects.toMatchObject({ code: 'CASSIO_CLOSED' })
  })

  test.each([
    ['block', 0, '.table'],
    ['value', 100, '.values'],
  ])('short ranges: a damaged %s: its partition fails until it is dropped', async (...row) => {
    const [, valueFileBytesMin, ending] = row
    const { sim, node } = simulate(1)
    const keys = [0, 1, 2].flatMap((partition) => numbers(3).map((i) => keyOf(i, partition)))
    const options = { blockBytes: 512, memtableBytes: 128 * 1024, valueFileBytesMin }
    const open = () => openFewPartitions(node.ports, keys, options)
    const path = await sim.run(async () => {
      const { store, write } = await open()
      await write(keys.map((key) => makeCell({ key, ms: 1, value: `<${key}>`.repeat(500) })))
      // A merge moves large values to a file of their own.
      await (valueFileBytesMin > 0 ? store.compact() : store.flush())
      await store.close()
      return node.disk.paths().find((each) => each.endsWith(ending))!
    })
    const bytes = await sim.run(node.ports.disk.readFile(path))
    for (const key of [keyOf(0, 1), keyOf(2, 1)]) bytes[bytes.indexOf(`<${key}>`)]! ^= 1
    await plant(sim, node, path, bytes)
    await sim.run(async () => {
      const { store } = await open()
      const counts = () =>
        Promise.all(
          [0, 1, 2].flatMap((partition) =>
            [false, true].map((reverse) =>
              readPage(store, { ...ALL, partition, reverse }).then(
                ({ cells }) => cells.length,
                ({ code }) => code,
              ),
            ),
          ),
        )
      expect(await counts()).toEqual([3, 3, 'CASSIO_CORRUPT', 'CASSIO_CORRUPT', 3, 3])
      expect(readPageNow(store, { ...ALL, partition: 1 })).toBeUndefined()
      expect(await store.damagedPartitions()).toEqual([1])
      await store.drop([1])
      expect(await counts()).toEqual([3, 3, 0, 0, 3, 3])
      await store.close()
    })
  })
})
