import type { SimProcess, Simulation } from '@cassiopeia/env'
import { type KeyValueStore, openStore } from '../../../src'
import { makeStoreOld } from '../../old-formats'
import { simulate, type TestOptions } from '../../support'

interface World {
  readonly sim: Simulation
  readonly node: SimProcess
  readonly store: KeyValueStore
  readonly usedBytes: () => number
  readonly fill: (prefix: string, count: number, bytes: number, ttlMs?: number) => Promise<void>
  /** Closes the store, and opens it again with tables of format 1. */
  readonly reopenOld: () => Promise<KeyValueStore>
}

function withStore(options: TestOptions, run: (world: World) => Promise<void>): Promise<void> {
  const { sim, node } = simulate(1)
  const { disk } = node
  const random = sim.random('values')
  return sim.run(async () => {
    const common = { directory: '/data', memtableBytes: 262_144, diskReserveBytes: 0 }
    const open = () => openStore({ ...common, ...options }, node.ports)
    let store = await open()
    const reopenOld = async () => {
      await store.close()
      await makeStoreOld(node.ports.disk)
      await node.ports.disk.unlink('/data/watermarks')
      store = await open()
      return store
    }
    // The file of watermarks is written in the background, and its size varies by some bytes.
    const paths = () => disk.paths().filter((path) => !path.startsWith('/data/watermarks'))
    const usedBytes = () => paths().reduce((sum, path) => sum + disk.peek(path).length, 0)
    const fill: World['fill'] = async (prefix, count, bytes, ttlMs) => {
      for (let i = 0; i < count; i += 1) {
        await store.set(`${i}${prefix}`, random.bytes(bytes), ttlMs ? { ttlMs } : {})
      }
    }
    await run({ sim, node, store, usedBytes, fill, reopenOld })
    await store.close()
  })
}

describe('freed space', () => {
  test('freed space: a few large values in tables are deleted: a merge removes them', () =>
    withStore({ valueFileBytesMin: 0 }, async ({ sim, store, usedBytes, fill }) => {
      await fill('a', 12, 100_000)
      await store.compact()
      for (let i = 0; i < 12; i += 1) await store.del(`${i}a`)
      await store.flush()
      await sim.sleep(10_000)
      expect(usedBytes()).toBeLessThan(100_000)
    }))

  test('freed space: compact has resolved: the old files are gone', () =>
    withStore({ valueFileBytesMin: 0, tableBytes: 4_096 }, async (world) => {
      const { sim, store, usedBytes, fill } = world
      await fill('a', 40, 5_000)
      await store.compact()
      const bytes = usedBytes()
      await sim.sleep(1_000)
      expect(usedBytes()).toBe(bytes)
    }))

  test('freed space: a full merge does not fit on the disk: expired values go all the same', () =>
    withStore({}, async ({ sim, node, store, usedBytes, fill }) => {
      await fill('a', 100, 2_000)
      await store.compact()
      await fill('b', 20, 2_000, 5_000)
      await store.flush()
      await sim.sleep(1_000)
      node.disk.faults.quotaBytes = usedBytes() + 20_000
      await expect(fill('c', 1, 50_000)).rejects.toMatchObject({ code: 'CASSIO_DISK_FULL' })
      await sim.sleep(10_000)
      expect(store.stats().cells).toBe(100)
    }))

  test('freed space: the first run with expired values does not fit: the next one goes', () =>
    withStore({}, async ({ sim, node, store, usedBytes, fill }) => {
      await fill('a', 20, 2_000)
      await fill('b', 30, 2_000, 4_000)
      await store.compact()
      await fill('c', 20, 2_000, 5_000)
      await store.flush()
      await sim.sleep(1_000)
      node.disk.faults.quotaBytes = usedBytes() + 20_000
      await expect(fill('d', 1, 50_000)).rejects.toMatchObject({ code: 'CASSIO_DISK_FULL' })
      await sim.sleep(15_000)
      expect(store.stats().cells).toBe(20)
    }))

  test.each([1, 2])(
    'freed space: a third has expired on a full disk: it goes, format %i',
    (format) =>
      withStore({}, async (world) => {
        const { sim, node, usedBytes, fill } = world
        await fill('a', 20, 2_000)
        await fill('b', 10, 2_000, 5_000)
        await world.store.compact()
        const store = format === 1 ? await world.reopenOld() : world.store
        node.disk.faults.quotaBytes = usedBytes() + 60_000
        await expect(fill('c', 1, 100_000)).rejects.toMatchObject({ code: 'CASSIO_DISK_FULL' })
        await sim.sleep(65_000)
        const { cells, compactions } = store.stats()
        expect(cells).toBe(20)
        await sim.sleep(30_000)
        expect(store.stats().compactions).toBe(compactions)
      }),
  )

  test('freed space: nothing has expired on a full disk: no merge copies what a snapshot holds', () =>
    withStore({ diskReserveBytes: 500_000, tableBytes: 8_192 }, async (world) => {
      const { sim, node, store, usedBytes, fill } = world
      await fill('a', 20, 5_000, 3_600_000)
      await store.compact()
      node.disk.faults.quotaBytes = usedBytes() + 400_000
      await store.snapshot('/snapshot')
      await expect(fill('b', 1, 500_000)).rejects.toMatchObject({ code: 'CASSIO_DISK_FULL' })
      await sim.sleep(5_000)
      const { compactions } = store.stats()
      await sim.sleep(130_000)
      expect(store.stats()).toMatchObject({ compactions, diskFull: true })
    }))

  test('freed space: a large write did not fit: deletes may use the space that is left', () =>
    withStore({}, async ({ sim, node, store, usedBytes, fill }) => {
      await fill('a', 1, 2_000)
      node.disk.faults.quotaBytes = usedBytes() + 400_000
      await expect(fill('b', 1, 450_000)).rejects.toMatchObject({ code: 'CASSIO_DISK_FULL' })
      await sim.sleep(3_000)
      await store.del('0a')
      expect(await store.get('0a')).toBeUndefined()
    }))

  test('freed space: the first table with expired values does not fit: the next one goes', () =>
    withStore({ tableBytes: 65_536 }, async ({ sim, node, store, usedBytes, fill }) => {
      await fill('', 1, 3_000)
      await fill('a', 40, 3_000, 5_000)
      await store.compact()
      node.disk.faults.quotaBytes = usedBytes() + 2_000
      await expect(fill('b', 1, 50_000)).rejects.toMatchObject({ code: 'CASSIO_DISK_FULL' })
      await sim.sleep(20_000)
      expect(store.stats().cells).toBe(1)
    }))

  test('freed space: one table is damaged: the other tables of its run still expire', () =>
    withStore({ tableBytes: 8_192 }, async ({ sim, node, store, fill }) => {
      await fill('a', 30, 2_000, 5_000)
      await store.compact()
      node.disk.flipBit(node.disk.paths().find((path) => path.endsWith('.table'))!, 800)
      await store.verify()
      await sim.sleep(10_000)
      expect(store.stats().damages).toHaveLength(1)
      expect(store.stats().cells).toBeLessThan(10)
    }))
})
