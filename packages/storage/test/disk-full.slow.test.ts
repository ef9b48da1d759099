import type { Disk, DiskFile, SimProcess, Simulation } from '@cassiopeia/env'
import { type CassioError, cellKey } from '@cassiopeia/protocol'
import { testSeeds } from '../../../test/seed'
import { byTier } from '../../../test/tiers'
import { type KeyValueStore, openStore, type StorePorts } from '../src'
import { testPoints } from './crash-points'
import {
  describeCells,
  makeCell,
  openClient,
  simulate,
  storeOptions,
  type TestClient,
  type TestOptions,
} from './support'

const KIB = 1024
const MIB = 1024 * KIB
const TINY: TestOptions = {
  memoryBytesMax: MIB,
  memtableBytes: 4 * KIB,
  segmentBytes: 4 * KIB,
  blockBytes: 512,
  tableBytes: 4 * KIB,
  diskReserveBytes: 0,
}
/** A full store checks for free space every second. */
const RECOVERY_MS = 3_000

interface World {
  readonly sim: Simulation
  readonly node: SimProcess
}

/** The cells by outcome. Those with an unknown outcome may be stored or not. */
interface Written {
  readonly acknowledged: Map<string, Buffer>
  readonly refused: Map<string, CassioError>
  readonly unknown: Set<string>
}

function usedBytes({ disk }: SimProcess): number {
  return disk.paths().reduce((sum, path) => sum + disk.peek(path).length, 0)
}

function leaveFree(node: SimProcess, bytes: number): void {
  node.disk.faults.quotaBytes = usedBytes(node) + bytes
}

function newWritten(): Written {
  return { acknowledged: new Map(), refused: new Map(), unknown: new Set() }
}

/** Writes cells of new keys in one turn. */
async function write(client: TestClient, written: Written, keys: string[], size = 100) {
  await Promise.all(
    keys.map(async (key) => {
      const cell = makeCell({ key, ms: 1_000, value: Buffer.alloc(size, key) })
      try {
        await client.write(cell)
        written.acknowledged.set(key, cell)
      } catch (error) {
        if ((error as CassioError).applied === 'unknown') written.unknown.add(key)
        else written.refused.set(key, error as CassioError)
      }
    }),
  )
}

/** Writes until a write is refused. @returns the number of accepted writes. */
async function writeUntilRefused(client: TestClient, written: Written, size = 100) {
  for (let i = 0; i < 5_000; i += 1) {
    await write(client, written, [`${size}-${i}-a`, `${size}-${i}-b`], size)
    if (written.refused.size > 0) return
  }
  throw new Error('the disk never filled up')
}

function expectDiskFull({ refused }: Written): void {
  expect(refused.size).toBeGreaterThan(0)
  for (const error of refused.values()) {
    expect(error).toMatchObject({ code: 'CASSIO_DISK_FULL', applied: 'none' })
  }
}

/** Checks in every way of reading that all acknowledged cells are stored and no refused ones. */
async function expectContents(client: TestClient, { acknowledged, refused, unknown }: Written) {
  for (const [key, cell] of acknowledged) {
    expect([key, client.read(key)?.equals(cell)]).toEqual([key, true])
    expect([key, (await client.readLater(key))?.equals(cell)]).toEqual([key, true])
  }
  for (const key of refused.keys()) expect(client.read(key)).toBeUndefined()
  const known = (await client.all()).filter((cell) => !unknown.has(cellKey(cell, 0).toString()))
  expect(describeCells(known).sort()).toEqual(describeCells([...acknowledged.values()]).sort())
}

async function expectAfterRestart({ sim, node }: World, written: Written, options = TINY) {
  node.disk.faults.clear()
  node.restart()
  await sim.run(async () => {
    const client = await openClient(node.ports, options)
    await expectContents(client, written)
    await write(client, written, ['after the restart'])
    expect(written.acknowledged.has('after the restart')).toBe(true)
    await client.store.close()
  })
}

describe('disk full: the log', () => {
  const WAYS: [string, TestOptions][] = [
    ['kill', {}],
    ['power cut', {}],
    ['close', {}],
    ['kill', { sync: 'none', inlineWriteBytesMax: 64 * KIB }],
    ['close', { sync: 'periodic', inlineWriteBytesMax: 64 * KIB }],
    ['power cut', { sync: 'group', inlineWriteBytesMax: 64 * KIB }],
  ]
  for (const [end, options] of WAYS) {
    const way = `${end}, ${JSON.stringify(options)}`
    test(`disk full: a log write fails: refused, reads continue, and it recovers by itself (${way})`, async () => {
      const { sim, node } = simulate(1)
      const written = newWritten()
      await sim.run(async () => {
        // The memtable is too large for a flush to happen during the test.
        const tiny = { ...TINY, ...options, memtableBytes: 64 * KIB }
        const client = await openClient(node.ports, tiny)
        await write(client, written, ['first'])
        leaveFree(node, 3_000)
        await writeUntilRefused(client, written)
        expectDiskFull(written)
        expect(client.store.stats().diskFull).toBe(true)
        await expectContents(client, written)
        // Writes are refused at once while the disk is known to be full.
        await write(client, written, ['refused at the door'])
        expectDiskFull(written)

        node.disk.faults.quotaBytes += 2 * MIB
        await sim.sleep(RECOVERY_MS)
        expect(client.store.stats().diskFull).toBe(false)
        await write(client, written, ['there is room'])
        expect(written.acknowledged.has('there is room')).toBe(true)
        await expectContents(client, written)
        if (end === 'close') await client.store.close()
      })
      if (end === 'power cut') node.powerCut('mixed')
      else node.kill()
      await expectAfterRestart({ sim, node }, written)
    })
  }

  test('disk full: crash while it is full, at each free byte: nothing refused appears', async () => {
    for (let free = 0; free < 400; free += byTier(21, 7)) {
      const { sim, node } = simulate(free + 1)
      const written = newWritten()
      await sim.run(async () => {
        const client = await openClient(node.ports, TINY)
        await write(client, written, ['first'])
        leaveFree(node, free)
        await write(client, written, ['second', 'third'])
        await write(client, written, ['fourth'])
      })
      expect(written.acknowledged.size + written.refused.size).toBe(4)
      if (free % 2 === 0) node.kill()
      else node.powerCut()
      await expectAfterRestart({ sim, node }, written)
    }
  })

  for (const options of [{}, { sync: 'none', inlineWriteBytesMax: 64 * KIB }] as TestOptions[])
    test(`disk full: the log cannot be truncated: fails for good, nothing acknowledged is lost (${JSON.stringify(options)})`, async () => {
      const { sim, node } = simulate(1)
      const written = newWritten()
      const fatal: CassioError[] = []
      const onFatal = (error: CassioError) => fatal.push(error)
      await sim.run(async () => {
        const client = await openClient(node.ports, { ...TINY, ...options, onFatal })
        await write(client, written, ['first'])
        // Only a part of the batch can be written, and on this file system it cannot be removed
        // again.
        leaveFree(node, 60)
        node.disk.faults.failCall(node.disk.ioCalls + 2, 'ENOSPC')
        await write(client, written, ['second', 'third'])
        node.disk.faults.clear()
        await sim.sleep(RECOVERY_MS)
        await write(client, written, ['behind the remains'])
      })
      node.kill()
      await expectAfterRestart({ sim, node }, written)
      expect(fatal).toHaveLength(1)
      expect([...written.acknowledged.keys()]).toEqual(['first', 'after the restart'])
    })

  test('disk full: a batch: refused as a whole', async () => {
    const { sim, node } = simulate(1)
    const open = (): Promise<KeyValueStore> => openStore(storeOptions(TINY), node.ports)
    const operations = Array.from({ length: 20 }, (_, i) => ({
      type: 'set' as const,
      key: `batch-${i}`,
      value: Buffer.alloc(50, i),
    }))
    await sim.run(async () => {
      const store = await open()
      await store.set('before', 'here')
      leaveFree(node, 1_000)
      const refused = await store.batch(operations).catch((error: unknown) => error)
      expect(refused).toMatchObject({ code: 'CASSIO_DISK_FULL', applied: 'none' })
      const again = await store.batch(operations).catch((error: unknown) => error)
      expect(again).toMatchObject({ code: 'CASSIO_DISK_FULL', applied: 'none' })
    })
    node.kill()
    node.restart()
    node.disk.faults.clear()
    await sim.run(async () => {
      const store = await open()
      expect(await store.get('before')).toEqual(Buffer.from('here'))
      for (const { key } of operations) expect(await store.has(key)).toBe(false)
      await store.batch(operations)
      for (const { key, value } of operations) expect(await store.get(key)).toEqual(value)
      await store.close()
    })
  })
})

describe('disk full: tables', () => {
  test('disk full: a flush fails: its caller gets the error, and it is retried once there is space', async () => {
    const { sim, node } = simulate(1)
    const written = newWritten()
    await sim.run(async () => {
      const client = await openClient(node.ports, TINY)
      await write(client, written, ['a', 'b', 'c'], 500)
      leaveFree(node, 700)
      const failure = await client.store.flush().catch((error: unknown) => error)
      expect(failure).toMatchObject({ code: 'CASSIO_DISK_FULL' })
      await sim.sleep(10_000)
      expect(client.store.stats()).toMatchObject({ diskFull: true, tables: 0 })
      await write(client, written, ['refused'])
      expectDiskFull(written)
      await expectContents(client, written)
      node.disk.faults.quotaBytes += 2 * MIB
      await sim.sleep(RECOVERY_MS)
      expect(client.store.stats()).toMatchObject({ diskFull: false, tables: 1, flushes: 1 })
      await expectContents(client, written)
      await client.store.close()
    })
    node.kill()
    await expectAfterRestart({ sim, node }, written)
  })

  test('disk full: closed while a flush waits for space: settles, at every amount of free space', async () => {
    // From no space at all to space for the table but not for the manifest.
    for (let free = 0; free < 2_600; free += byTier(65, 13)) {
      const { sim, node } = simulate(free + 1)
      const written = newWritten()
      await sim.run(
        async () => {
          const client = await openClient(node.ports, TINY)
          await write(client, written, ['a', 'b', 'c'], 500)
          leaveFree(node, free)
          const flush = client.store.flush().catch((error: unknown) => error)
          await sim.sleep(100)
          await client.store.close()
          await flush
        },
        { limitMs: 60_000 },
      )
      await expectAfterRestart({ sim, node }, written)
    }
  })

  test('disk full: a compaction fails: its caller gets the error, nothing is lost, and it works later', async () => {
    const { sim, node } = simulate(1)
    const written = newWritten()
    await sim.run(async () => {
      const client = await openClient(node.ports, { ...TINY, compressBottomRun: false })
      for (let i = 0; i < 3; i += 1) {
        await write(client, written, [`${i}-a`, `${i}-b`, `${i}-c`], 700)
        await client.store.flush()
      }
      await sim.sleep(1_000)
      leaveFree(node, 1_500)
      const failure = await client.store.compact().catch((error: unknown) => error)
      expect(failure).toMatchObject({ code: 'CASSIO_DISK_FULL' })
      await expectContents(client, written)
      const files = node.disk.paths().filter((path) => path.endsWith('.table'))
      expect(files).toHaveLength(client.store.stats().tables)
      node.disk.faults.quotaBytes += 2 * MIB
      await sim.sleep(RECOVERY_MS)
      await client.store.compact()
      await expectContents(client, written)
      await client.store.close()
    })
    node.kill()
    await expectAfterRestart({ sim, node }, written)
  })
})

describe('disk full: the reserve', () => {
  /** Counts the ENOSPC errors of the disk. */
  function countingPorts(ports: StorePorts, counts: { full: number }): StorePorts {
    const disk: Disk = new Proxy(ports.disk, {
      get: (target, name: keyof Disk) => {
        if (name !== 'open') return target[name]?.bind(target)
        return async (path: string, mode: 'read' | 'append' | 'create') =>
          countingFile(await target.open(path, mode), counts)
      },
    })
    return { ...ports, disk }
  }

  function countingFile(file: DiskFile, counts: { full: number }): DiskFile {
    return new Proxy(file, {
      get: (target, name: keyof DiskFile) => {
        if (name === 'maySyncNow') return false
        // `await` asks the file for a `then` method.
        if (name !== 'append') return target[name]?.bind(target)
        return (buffers: readonly Buffer[]) =>
          target.append(buffers).catch((error: { code?: string }) => {
            if (error.code === 'ENOSPC') counts.full += 1
            throw error
          })
      },
    })
  }

  for (const reserveMib of [1, 16]) {
    test(`disk full: a reserve of ${reserveMib} MiB: refuses before the disk is full`, async () => {
      const { sim, node } = simulate(1)
      const written = newWritten()
      const counts = { full: 0 }
      const diskReserveBytes = reserveMib * MIB
      node.disk.faults.quotaBytes = (reserveMib + 6) * MIB
      await sim.run(async () => {
        const options = { diskReserveBytes, memoryBytesMax: 128 * MIB }
        const client = await openClient(countingPorts(node.ports, counts), options)
        await writeUntilRefused(client, written, 20_000)
        expectDiskFull(written)
        // Merges need space for the largest value file, which has a third of the 6 MiB.
        expect(node.disk.freeBytes()).toBeLessThan(Math.max(diskReserveBytes, 3 * MIB))
        expect(node.disk.freeBytes()).toBeGreaterThan(diskReserveBytes * 0.75)
        // Flushes and compaction may use the reserve.
        await client.store.flush()
        await expectContents(client, written)
        await client.store.close()
      })
      expect(counts.full).toBe(0)
    })
  }

  test('disk full: overwritten data is compacted: writes are accepted again automatically', async () => {
    const { sim, node } = simulate(1)
    const counts = { full: 0 }
    const options = {
      memoryBytesMax: 64 * MIB,
      memtableBytes: 512 * KIB,
      segmentBytes: 256 * KIB,
      diskReserveBytes: 4 * MIB,
      // Compaction is too slow to keep up.
      compactionBytesPerSecondMax: 64 * KIB,
      valueFileBytesMin: 0,
    }
    await sim.run(async () => {
      const client = await openClient(countingPorts(node.ports, counts), options)
      let ms = 0
      const overwrite = async (times: number) => {
        for (let i = 0; i < times; i += 1) {
          ms += 1
          const value = Buffer.alloc(10_000, ms)
          await client.write(makeCell({ key: `key-${ms % 100}`, ms, value }))
        }
      }
      await overwrite(100)
      await client.store.compact()
      leaveFree(node, 6 * MIB)
      const refused = await overwrite(1_000).catch((error: unknown) => error)
      expect(refused).toMatchObject({ code: 'CASSIO_DISK_FULL', applied: 'none' })
      await sim.sleep(300_000)
      expect(client.store.stats().diskFull).toBe(false)
      await overwrite(1)
      await client.store.close()
      expect(counts.full).toBe(0)
    })
  })

  test('disk full: overwritten values in files of their own: freed by themselves, file by file', async () => {
    const { sim, node } = simulate(1)
    const options = {
      memoryBytesMax: 4 * MIB,
      memtableBytes: 64 * KIB,
      diskReserveBytes: 256 * KIB,
    }
    await sim.run(
      async () => {
        const client = await openClient(node.ports, options)
        let ms = 0
        const overwrite = (i: number) => {
          ms += 1
          return client.write(makeCell({ key: `key-${i}`, ms, value: Buffer.alloc(5_000, ms) }))
        }
        for (let i = 0; i < 600; i += 1) await overwrite(i)
        await client.store.compact()
        await sim.sleep(1_000)
        leaveFree(node, 1.2 * MIB)
        for (let round = 0; round < 5; round += 1) {
          // Overwrites every second key, so that each file keeps some live values.
          let refused: unknown
          for (let i = round % 2; i < 600 && refused === undefined; i += 2) {
            refused = await overwrite((i * 37) % 600).catch((error: unknown) => error)
          }
          if (refused !== undefined) expect(refused).toMatchObject({ code: 'CASSIO_DISK_FULL' })
          await sim.sleep(60_000)
          expect([round, client.store.stats().diskFull]).toEqual([round, false])
        }
        await client.store.close()
      },
      { limitMs: 3_600_000 },
    )
  })

  test('disk full: a compaction of large values: rewrites as many at a time as fit', async () => {
    const { sim, node } = simulate(1)
    const counts = { full: 0 }
    const written = newWritten()
    const options = {
      memoryBytesMax: 4 * MIB,
      memtableBytes: 64 * KIB,
      diskReserveBytes: 256 * KIB,
    }
    await sim.run(async () => {
      const client = await openClient(countingPorts(node.ports, counts), options)
      for (let i = 0; i < 400; i += 1)
        await write(client, written, [`${(i * 7_919) % 1_000}`], 5_000)
      await client.store.flush()
      await sim.sleep(10_000)
      leaveFree(node, 800 * KIB)
      const files = () => node.disk.paths().filter((path) => path.endsWith('.log')).length
      expect(files()).toBeGreaterThan(20)
      await client.store.compact()
      await sim.sleep(1_000)
      expect(files()).toBeLessThan(2)
      expect(counts.full).toBe(0)
      await expectContents(client, written)
      await client.store.close()
    })
    node.kill()
    await expectAfterRestart({ sim, node }, written)
  })

  test('disk full: values must move back into tables, and do not fit: the caller gets an error', async () => {
    const { sim, node } = simulate(1)
    const written = newWritten()
    await sim.run(async () => {
      const options = {
        memoryBytesMax: 4 * MIB,
        memtableBytes: 512 * KIB,
        diskReserveBytes: 256 * KIB,
      }
      const first = await openClient(node.ports, options)
      for (let i = 0; i < 50; i += 1) await write(first, written, [`${i}`], 8_000)
      await first.store.flush()
      await first.store.close()
      leaveFree(node, 300 * KIB)
      const client = await openClient(node.ports, { ...options, valueFileBytesMin: 0 })
      const refused = await client.store.compact().catch((error: unknown) => error)
      expect(refused).toMatchObject({ code: 'CASSIO_DISK_FULL' })
      node.disk.faults.quotaBytes += 2 * MIB
      await sim.sleep(RECOVERY_MS)
      await client.store.compact()
      expect(client.store.stats().valueFiles).toBe(0)
      await expectContents(client, written)
      await client.store.close()
    })
  })

  test('disk full: at opening: refused from the first write on, reads continue', async () => {
    const { sim, node } = simulate(1)
    const written = newWritten()
    await sim.run(async () => {
      const first = await openClient(node.ports, TINY)
      await write(first, written, ['a', 'b'])
      await first.store.close()
      leaveFree(node, 2 * MIB)
      const client = await openClient(node.ports, { ...TINY, diskReserveBytes: 4 * MIB })
      await write(client, written, ['c'])
      expectDiskFull(written)
      await expectContents(client, written)
      await client.store.close()
    })
  })
})

describe('disk full: removals', () => {
  const RESERVE = MIB
  const OPTIONS: TestOptions = {
    memoryBytesMax: 16 * MIB,
    memtableBytes: 128 * KIB,
    segmentBytes: 64 * KIB,
    // As small in comparison with the reserve as with the default options.
    tableBytes: 64 * KIB,
    diskReserveBytes: RESERVE,
  }

  async function fill(client: TestClient): Promise<number> {
    for (let i = 0; ; i += 1) {
      const cell = makeCell({ key: `key-${i}`, ms: 1_000 + i, value: Buffer.alloc(10_000, i) })
      const refused = await client.write(cell).then(
        () => undefined,
        (error: unknown) => error,
      )
      if (refused === undefined) continue
      expect(refused).toMatchObject({ code: 'CASSIO_DISK_FULL', applied: 'none' })
      return i
    }
  }

  function remove(client: TestClient, key: string): Promise<unknown> {
    return client.write(makeCell({ key, ms: 1_000_000, tombstone: true }))
  }

  for (const restarts of [false, true]) {
    test(`disk full: removals are accepted, and free space (${restarts ? 'after a start' : 'at once'})`, async () => {
      const { sim, node } = simulate(1)
      node.disk.faults.quotaBytes = 4 * MIB
      await sim.run(
        async () => {
          let client = await openClient(node.ports, OPTIONS)
          const count = await fill(client)
          expect(count).toBeGreaterThan(150)
          if (restarts) {
            await client.store.close()
            leaveFree(node, RESERVE * 0.7)
            client = await openClient(node.ports, OPTIONS)
            expect(client.store.stats().diskFull).toBe(true)
          }
          // Removes one tenth of the keys at a time. With a disk that is not full, this would be
          // too little for a merge.
          let tenths = 0
          for (; client.store.stats().diskFull && tenths < 4; tenths += 1) {
            for (let i = tenths; i < count; i += 10) await remove(client, `key-${i}`)
            await sim.sleep(10_000)
          }
          expect(client.store.stats().diskFull).toBe(false)
          await client.write(makeCell({ key: 'new', ms: 2_000_000, value: 'there is room' }))
          for (let i = 0; i < count; i += 7) {
            const length = (await client.readLater(`key-${i}`))?.length ?? 0
            expect([i, length > 10_000]).toEqual([i, i % 10 >= tenths])
          }
          await client.store.close()
        },
        { limitMs: 600_000 },
      )
    })
  }

  const aloneName = 'disk full: removals alone: refused before flushes and merges lack room'
  testSeeds(aloneName, byTier(1, 5), async (seed) => {
    const { sim, node } = simulate(seed)
    node.disk.faults.quotaBytes = 3 * MIB
    await sim.run(
      async () => {
        // Tombstones always stay, as during the absence of a replica.
        const proof = { proofs: () => 'none' as const }
        const client = await openClient(node.ports, { ...OPTIONS, proof })
        await fill(client)
        let refused: unknown
        let taken = 0
        for (let i = 0; i < 20_000 && refused === undefined; i += 20) {
          const keys = Array.from({ length: 20 }, (_, j) => `${i + j}-${'missing'.repeat(300)}`)
          const answers = await Promise.allSettled(keys.map((key) => remove(client, key)))
          taken += answers.filter(({ status }) => status === 'fulfilled').length
          refused = answers.find((each) => each.status === 'rejected')?.reason
        }
        expect(refused).toMatchObject({ code: 'CASSIO_DISK_FULL', applied: 'none' })
        expect(taken).toBeGreaterThan(50)
        await sim.sleep(3_000)
        expect(node.disk.freeBytes()).toBeGreaterThan(RESERVE / 10)
        await client.store.flush()
        await client.store.close()
      },
      { limitMs: 600_000 },
    )
  })

  test('disk full: a batch of removals is accepted; with a value it is refused as a whole', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const store = await openStore(storeOptions(OPTIONS), node.ports)
      await store.batch([
        { type: 'set', key: 'a', value: '1' },
        { type: 'set', key: 'b', value: '2' },
      ])
      leaveFree(node, RESERVE * 0.9)
      await store.close()
      const again = await openStore(storeOptions(OPTIONS), node.ports)
      const mixed = again.batch([
        { type: 'del', key: 'a' },
        { type: 'set', key: 'c', value: '3' },
      ])
      await expect(mixed).rejects.toMatchObject({ code: 'CASSIO_DISK_FULL', applied: 'none' })
      expect(await again.has('a')).toBe(true)
      await again.batch([
        { type: 'del', key: 'a' },
        { type: 'del', key: 'b' },
      ])
      expect(await again.getMany(['a', 'b'])).toEqual([undefined, undefined])
      await again.close()
    })
  })
})

describe('disk full: at any call', () => {
  /** Some values are in value files, others in tables. */
  const options = { ...TINY, valueFileBytesMin: 200 }

  /** Does about fifty writes with flushes and a compaction, and continues after refused writes. */
  async function workload(client: TestClient, written: Written, sim: Simulation): Promise<void> {
    for (let i = 0; i < 24; i += 1) {
      await write(client, written, [`${i}-a`, `${i}-b`], 100 + 10 * i)
      const flush = i % 6 === 5 ? client.store.flush() : undefined
      const compact = i === 17 ? client.store.compact() : undefined
      const work = Promise.allSettled([flush, compact])
      await Promise.race([work, sim.sleep(5_000)])
    }
  }

  async function callsOfWorkload(): Promise<number> {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const client = await openClient(node.ports, options)
      await workload(client, newWritten(), sim)
    })
    return node.disk.ioCalls
  }

  testPoints(
    'disk full: ENOSPC from an I/O call on, then room: recovers by itself, or failed for good',
    { calls: callsOfWorkload, sample: byTier(12, 60) },
    async (call, seed) => {
      const { sim, node } = simulate(seed)
      const written = newWritten()
      const fatal: CassioError[] = []
      const onFatal = (error: CassioError) => fatal.push(error)
      await sim.run(
        async () => {
          const client = await openClient(node.ports, { ...options, onFatal }).catch(
            () => undefined,
          )
          if (client === undefined) return
          node.disk.faults.failCall(node.disk.ioCalls + call, 'ENOSPC', { permanent: true })
          await workload(client, written, sim)
          node.disk.faults.clear()
          await sim.sleep(RECOVERY_MS)
          await write(client, written, ['there is room'])
          // A failed sync is final, even when the cause was a full disk.
          expect(written.acknowledged.has('there is room')).toBe(fatal.length === 0)
          if (fatal.length === 0) {
            expectOnlyDiskFull(written)
            await client.store.flush()
            await expectContents(client, written)
          }
          await client.store.close()
        },
        { limitMs: 600_000 },
      )
      expect(fatal.length).toBeLessThanOrEqual(1)
      node.kill()
      await expectAfterRestart({ sim, node }, written, options)
    },
  )

  function expectOnlyDiskFull(written: Written): void {
    if (written.refused.size > 0) expectDiskFull(written)
  }
})
