import { sleep } from '@cassiopeia/env'
import { CELL_STAMP_AT, keyHash, stampMs } from '@cassiopeia/protocol'
import type { CellStore } from '../../src'
import { Merger } from '../../src/engine/compact/merger'
import type { StoreEngine } from '../../src/engine/store-engine'
import { cellsOf, keyOf, numbers, readAllPages, testStore, UNLIMITED } from './range/range-support'

const CELLS = cellsOf(numbers(200), 2, 'x'.repeat(1_000))
const OPTIONS = { memtableBytes: 64 * 1024 }
const cellsIn = (store: CellStore) => readAllPages(store, { partition: 0, ...UNLIMITED })

async function staged(store: CellStore) {
  const ingestion = store.ingest(0)
  await ingestion.add(CELLS)
  return ingestion
}

async function ingest(store: CellStore, cells: readonly Buffer[]): Promise<void> {
  const ingestion = store.ingest(0)
  await ingestion.add(cells)
  await ingestion.commit(() => {})
  await ingestion.close()
}

const runsOf = (store: CellStore) =>
  new Set((store as StoreEngine).parts.tables.state.tables.map(({ run }) => run))

function msOf(store: CellStore, i: number): Promise<number> {
  const key = Buffer.from(keyOf(i))
  return new Promise((resolve, reject) => {
    const onRead = (_: number, cell: Buffer | undefined, at: number) =>
      resolve(stampMs(cell!, at + CELL_STAMP_AT))
    store.read(
      key,
      0,
      key.length,
      0,
      keyHash(key, 0, key.length),
      { onRead, onReadFailed: reject },
      0,
    )
  })
}

describe('ingestion', () => {
  testStore(
    'several tables appear together, and stamps decide',
    OPTIONS,
    async ({ store, write }) => {
      const stamps = () => Promise.all([0, 1, 2].map((i) => msOf(store, i)))
      await write(cellsOf([0], 1))
      await store.flush()
      await write([...cellsOf([1], 1), ...cellsOf([2], 3)])
      const ingestion = await staged(store)
      // The second read fills the cell cache.
      for (const _ of [1, 2]) expect(await stamps()).toEqual([1, 1, 3])
      await ingestion.commit(() => {})
      await ingestion.close()
      expect(await stamps()).toEqual([2, 2, 3])
      await store.compact()
      expect(await cellsIn(store)).toHaveLength(CELLS.length)
    },
  )

  testStore('disjoint tables form one run, and need no merge', OPTIONS, async ({ store }) => {
    for (const from of [100, 0, 150, 50]) await ingest(store, CELLS.slice(from, from + 50))
    expect(runsOf(store).size).toBe(1)
    expect(store.stats().compactions).toBe(0)
    expect(await cellsIn(store)).toHaveLength(CELLS.length)
  })

  testStore('a table arrives during a merge: it joins no merged run', OPTIONS, async (rig) => {
    const { store, write, node } = rig
    await ingest(store, CELLS.slice(0, 100))
    const gap = store.ingest(0)
    await gap.add(CELLS.slice(150, 152))
    const merges = jest.spyOn(Merger.prototype, 'run')
    merges.mockImplementation(async function (this: Merger) {
      merges.mockRestore()
      await gap.commit(() => {})
      return this.run()
    })
    // This flush is large enough for a full merge, whose output spans the gap.
    await write(cellsOf([...numbers(40), 199], 3, 'y'.repeat(1_000)))
    await store.flush()
    await sleep(node.ports.timers, 5_000)
    expect([store.stats().compactions, runsOf(store).size]).toEqual([1, 2])
    expect(await Promise.all([150, 151, 199].map((i) => msOf(store, i)))).toEqual([2, 2, 3])
    expect(await cellsIn(store)).toHaveLength(103)
  })

  testStore('a hold delays the commit', OPTIONS, async ({ store, node }) => {
    const ingestion = await staged(store)
    const hold = await store.hold(10_000)
    const committed = ingestion.commit(() => {})
    await sleep(node.ports.timers, 1_000)
    expect(await cellsIn(store)).toEqual([])
    hold.release()
    await committed
    expect(await cellsIn(store)).toHaveLength(CELLS.length)
  })

  testStore('a drop begins after the check: it removes the cells', OPTIONS, async ({ store }) => {
    let dropped: Promise<void> | undefined
    await (await staged(store)).commit(() => {
      dropped = Promise.resolve().then(() => store.drop([0]))
    })
    await dropped
    expect(await cellsIn(store)).toEqual([])
  })

  testStore('the disk is full, and the store closes: no file stays', OPTIONS, async ({ store }) => {
    const { ports, settings, space } = (store as StoreEngine).parts
    const ingestion = await staged(store)
    space.noteFull()
    await expect(ingestion.add(cellsOf([200], 2))).rejects.toThrow('the disk is full')
    await store.close()
    expect(await ports.disk.list(`${settings.directory}/tables`)).toEqual([])
  })
})
