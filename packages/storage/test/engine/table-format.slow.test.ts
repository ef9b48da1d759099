/** The cost of reads with tables of format 2, and how a store gets such tables. */
import { type SimProcess, sleep } from '@cassiopeia/env'
import { cellKey, keyHash } from '@cassiopeia/protocol'
import { type CellStore, NEVER_PROVEN, openCellStore, Visit } from '../../src'
import { Compactor } from '../../src/engine/compact/compactor'
import { MeteredDisk } from '../../src/jobs/metered-disk'
import { decodeManifest } from '../../src/manifest/format'
import { readRecord } from '../../src/record-file'
import { makeStoreOld } from '../old-formats'
import {
  makeCell,
  openClient,
  partitionOf,
  simulate,
  storeOptions,
  type TestClient,
} from '../support'

const MIB = 1024 * 1024
const OPTIONS = { sync: 'none', proof: NEVER_PROVEN, compressBottomRun: false } as const

function keyOf(i: number): string {
  return `order/${String(i).padStart(10, '0')}`
}

/** Writes and flushes the keys from `from` to below `to`, in steps of `step`. */
async function fill(
  store: CellStore,
  partitionOf: (hash: number) => number,
  { from = 0, to = 0, step = 1, tombstone = false },
): Promise<void> {
  const sink = { onWritten: () => {}, onWriteFailed: () => {} }
  for (let i = from; i < to; i += step) {
    const cell = makeCell({ key: keyOf(i), ms: 1 + i, value: 'v'.repeat(60), tombstone })
    const key = cellKey(cell, 0)
    const hash = keyHash(key, 0, key.length)
    store.write(cell, 0, partitionOf(hash), hash, sink, 0)
  }
  await store.flush()
}

async function formatsOf({ ports }: SimProcess): Promise<number[]> {
  const { tables } = decodeManifest((await readRecord(ports.disk, '/data/MANIFEST'))!)
  return [...new Set(tables.map(({ info }) => info.format ?? 1))].sort()
}

afterEach(() => jest.restoreAllMocks())

describe('table format 2', () => {
  test('table format 2: 17 runs and the smallest cache: a GET reads less than 25 KB', async () => {
    jest.spyOn(Compactor.prototype, 'wake').mockImplementation(() => {})
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const { store } = await openClient(node.ports, OPTIONS)
      for (let run = 0; run < 17; run += 1) {
        await fill(store, partitionOf, { from: run, to: 51_000, step: 17, tombstone: run >= 9 })
      }
      await store.close()
      const disk = new MeteredDisk(node.ports.disk)
      const client = await openClient({ ...node.ports, disk }, { ...OPTIONS, memoryBytesMax: MIB })
      expect(client.store.stats().runs).toBe(17)
      const before = disk.bytesRead
      expect(await client.readLater(keyOf(1))).toBeDefined()
      // Even the first one, which also reads all top indexes.
      expect(disk.bytesRead - before).toBeLessThan(25_000)
      for (let i = 1; i < 300; i += 1) expect(await client.readLater(keyOf(i * 167))).toBeDefined()
      expect((disk.bytesRead - before) / 300).toBeLessThan(15_000)
      await client.store.close()
    })
  })

  test('table format 2: a scan for ten keys in 1,024 partitions: reads few blocks', async () => {
    const partitions = Array.from({ length: 1_024 }, (_, partition) => partition)
    const byRemainder = (hash: number) => hash % partitions.length
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const disk = new MeteredDisk(node.ports.disk)
      const options = {
        ...OPTIONS,
        partitions: partitions.length,
        partitionOf: byRemainder,
      }
      const store = await openCellStore(storeOptions(options), { ...node.ports, disk })
      await fill(store, byRemainder, { to: 40_000 })
      const scan = async (first: number) => {
        const lower = Buffer.from(keyOf(first).slice(0, -1))
        const upper = Buffer.from(keyOf(first + 10).slice(0, -1))
        const keys: string[] = []
        const before = disk.bytesRead
        await store.scanRange({ partitions, lower, upper }, (cell, at) => {
          keys.push(cellKey(cell, at).toString())
          return Visit.next
        })
        expect(keys.sort()).toEqual(Array.from({ length: 10 }, (_, i) => keyOf(first + i)))
        return disk.bytesRead - before
      }
      await scan(12_340)
      expect(await scan(31_410)).toBeLessThan(store.stats().tableBytes / 30)
      await store.close()
    })
  })

  test('table format 2: an idle store rises, on a full disk: rewrites large tables later', async () => {
    const { sim, node } = simulate(1)
    const expectWhole = (client: TestClient) => {
      for (let i = 0; i < 36_000; i += 97) expect(client.read(keyOf(i))).toBeDefined()
    }
    await sim.run(async () => {
      const { store } = await openClient(node.ports, OPTIONS)
      await fill(store, partitionOf, { to: 30_000 })
      await fill(store, partitionOf, { from: 30_000, to: 36_000, tombstone: true })
      await store.close()
      await makeStoreOld(node.ports.disk)
      const client = await openClient(node.ports, { ...OPTIONS, diskReserveBytes: 0 })
      await sleep(node.ports.timers, 5_000)
      expect(await formatsOf(node)).toEqual([1])
      const used = node.disk.paths().reduce((sum, path) => sum + node.disk.peek(path).length, 0)
      node.disk.faults.quotaBytes = used + 100_000
      await client.store.raiseFeatureLevel(2)
      await sleep(node.ports.timers, 3_000)
      expect(await formatsOf(node)).toEqual([1])
      expectWhole(client)
      node.disk.faults.clear()
      await sleep(node.ports.timers, 30_000)
      expect(await formatsOf(node)).toEqual([2])
      expectWhole(client)
      expect((await client.store.verify()).damages).toEqual([])
      await client.store.close()
    })
  })
})
