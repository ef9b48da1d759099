import type { DiskFile, SimProcess, Simulation } from '@cassiopeia/env'
import { keyHash } from '@cassiopeia/protocol'
import { NEVER_PROVEN } from '../../../src'
import { MeteredDisk } from '../../../src/jobs/metered-disk'
import { decodeManifest, type ManifestState } from '../../../src/manifest/format'
import { readRecord } from '../../../src/record-file'
import { segmentOf, valueFilePath } from '../../../src/values/value-file-id'
import {
  copyCell,
  expectSame,
  logFile,
  Model,
  makeCell,
  openClient,
  PARTITIONS,
  partitionOf,
  plant,
  simulate,
  type TestClient,
  type TestOptions,
} from '../../support'

const KIB = 1_024
const DIRECTORIES = { log: '/data/commit-log', tables: '/data/tables' }
const OPTIONS: TestOptions = {
  memoryBytesMax: 4 * KIB * KIB,
  memtableBytes: 64 * KIB,
  segmentBytes: 32 * KIB,
  valueFileBytesMin: KIB,
  proof: NEVER_PROVEN,
}

async function manifestOf(node: SimProcess, directory = '/data'): Promise<ManifestState> {
  return decodeManifest((await readRecord(node.ports.disk, `${directory}/MANIFEST`))!)
}

/**
 * Runs `use` with an open store and a model of it. Then checks that the two are equal, before and
 * after a restart.
 */
async function withStore(
  use: (world: {
    sim: Simulation
    node: SimProcess
    client: TestClient
    write: (key: string, bytes: number, more?: { clientStamp?: boolean }) => Promise<void>
    remove: (key: string) => Promise<void>
  }) => Promise<void>,
  options: TestOptions = OPTIONS,
  after: TestOptions = options,
  useAgain: (world: { node: SimProcess; client: TestClient }) => Promise<void> = async () => {},
): Promise<{ sim: Simulation; node: SimProcess; model: Model }> {
  const { sim, node } = simulate(1)
  const model = new Model()
  let ms = 1_000
  await sim.run(async () => {
    const client = await openClient(node.ports, options)
    const give = async (cell: Buffer) => {
      model.write(cell)
      await client.write(cell)
    }
    await use({
      ...{ sim, node, client },
      write: (key, bytes, more) => {
        ms += 1
        return give(makeCell({ key, ms, value: Buffer.alloc(bytes, `${ms} `), ...more }))
      },
      remove: (key) => {
        ms += 1
        return give(makeCell({ key, ms, tombstone: true }))
      },
    })
    await expectSame(client, model)
    await client.store.close()
    const again = await openClient(node.ports, after)
    await useAgain({ node, client: again })
    await expectSame(again, model)
    for (const cell of model.cells.values()) {
      const length = cell.readUInt16BE(4)
      const key = cell.subarray(32, 32 + length)
      expect((await again.readLater(key))?.equals(cell)).toBe(true)
      expect(again.read(key)?.equals(cell)).toBe(true)
    }
    await again.store.close()
  })
  return { sim, node, model }
}

describe('value files', () => {
  test('value files: a flush: large values stay in the log, once, and tables refer to them', async () => {
    await withStore(async ({ node, client, write }) => {
      for (let i = 0; i < 20; i += 1) await write(`large-${i}`, 5_000)
      for (let i = 0; i < 20; i += 1) await write(`small-${i}`, 50)
      const { bytesLogged } = client.store.stats()
      await client.store.flush()
      const { tables, valueFiles, logFirst } = await manifestOf(node)
      expect(tables.reduce((sum, { info }) => sum + info.bytes, 0)).toBeLessThan(10_000)
      expect(tables.reduce((sum, { info }) => sum + info.cellBytes, 0)).toBeGreaterThan(100_000)
      const segments = valueFiles.map(({ file }) => segmentOf(file)!)
      expect(Math.max(...segments)).toBeLessThan(logFirst)
      expect(client.store.stats()).toMatchObject({ bytesLogged })
      expect(client.store.stats().bytesFlushed).toBeLessThan(10_000)
    })
  })

  test('value files: a few large values among many small ones: they go into the table, and the log is deleted', async () => {
    await withStore(async ({ node, client, write }) => {
      await write('large', 5_000)
      for (let i = 0; i < 200; i += 1) await write(`small-${i}`, 200)
      await client.store.flush()
      expect((await manifestOf(node)).valueFiles).toEqual([])
      expect(await node.ports.disk.list(DIRECTORIES.log)).toEqual([])
    })
  })

  test("value files: a client's stamp: the value stays in the table, as it may break a tie", async () => {
    await withStore(async ({ node, client, write }) => {
      for (let i = 0; i < 20; i += 1) await write(`large-${i}`, 5_000, { clientStamp: true })
      await client.store.compact()
      expect((await manifestOf(node)).valueFiles).toEqual([])
    })
  })

  test('value files: overwritten and removed values: unused files are deleted, and others rewritten', async () => {
    const { sim, node, model } = await withStore(async ({ sim: world, client, write, remove }) => {
      for (let round = 0; round < 40; round += 1) {
        for (let i = 0; i < 50; i += 1) await write(`key-${(round * 37 + i * 11) % 150}`, 4_000)
      }
      for (let i = 0; i < 20; i += 1) await remove(`key-${i}`)
      await client.store.flush()
      await world.sleep(60_000)
      const { valueFileBytes, valueBytes, throttledMs } = client.store.stats()
      // In such a small store, overwritten values may take as much space as eight memtables.
      expect(valueFileBytes).toBeLessThan(valueBytes * 1.5 + 8 * 64 * KIB)
      expect(throttledMs).toBeLessThan(60_000)
      await client.store.compact()
      await world.sleep(1_000)
    })
    const { valueFiles, tables } = await sim.run(() => manifestOf(node))
    expect(tables.length).toBeGreaterThan(0)
    const bytes = valueFiles.reduce((sum, file) => sum + file.bytes, 0)
    expect(bytes).toBeLessThan(model.cellBytes * 1.01 + KIB)
    const paths = valueFiles.map(({ file }) => valueFilePath(DIRECTORIES, file))
    const there = node.disk.paths().filter((path) => path.endsWith('.values'))
    expect(there).toEqual(paths.sort())
  })

  test('value files: turned off, or with compression: compaction takes all values back into tables', async () => {
    const fill = async ({ client, write }: { client: TestClient; write: Write }) => {
      for (let i = 0; i < 30; i += 1) await write(`large-${i}`, 5_000)
      await client.store.flush()
    }
    for (const options of [{ valueFileBytesMin: 0 }, { compression: 'deflate' as const }]) {
      const after = { ...OPTIONS, ...options }
      const { sim, node, model } = await withStore(fill, OPTIONS, after)
      await sim.run(async () => {
        expect((await manifestOf(node)).valueFiles).not.toEqual([])
        const client = await openClient(node.ports, after)
        await client.store.compact()
        await expectSame(client, model)
        expect((await manifestOf(node)).valueFiles).toEqual([])
        await client.store.close()
      })
      expect(node.disk.paths().filter((path) => path.endsWith('.values'))).toEqual([])
    }
  })

  test('value files: the bound is raised: what is small now goes to tables, the rest to a file that stays', async () => {
    const raised = { ...OPTIONS, valueFileBytesMin: 8 * KIB, tableBytes: 8 * KIB }
    await withStore(
      async ({ client, write }) => {
        for (let i = 10; i < 70; i += 1) await write(`key-${i}`, 2_000)
        // This key comes last, after the merge has already installed tables without value files.
        await write('key-99', 10_000)
        await client.store.flush()
      },
      OPTIONS,
      raised,
      async ({ node, client }) => {
        await client.store.compact()
        expect((await manifestOf(node)).valueFiles).toHaveLength(1)
      },
    )
  })

  test('value files: tables that hold large values, as earlier versions write them: merges put them into files', async () => {
    const fill = async ({ client, write }: { client: TestClient; write: Write }) => {
      for (let i = 0; i < 30; i += 1) await write(`large-${i}`, 5_000)
      await client.store.flush()
    }
    const { sim, node, model } = await withStore(
      fill,
      { ...OPTIONS, valueFileBytesMin: 0 },
      OPTIONS,
    )
    await sim.run(async () => {
      expect((await manifestOf(node)).valueFiles).toEqual([])
      const client = await openClient(node.ports, OPTIONS)
      await client.store.compact()
      await expectSame(client, model)
      const { tables, valueFiles } = await manifestOf(node)
      expect(valueFiles.length).toBeGreaterThan(0)
      expect(tables.reduce((sum, { info }) => sum + info.bytes, 0)).toBeLessThan(10_000)
      await client.store.close()
    })
  })

  test('value files: a snapshot has them, and lives on when the store has moved on', async () => {
    const { sim, node, model } = await withStore(async ({ client, write }) => {
      for (let i = 0; i < 30; i += 1) await write(`large-${i}`, 5_000)
      await client.store.compact()
      for (let i = 20; i < 40; i += 1) await write(`large-${i}`, 5_000)
      await client.store.flush()
      await client.store.snapshot('/copy')
    })
    await sim.run(async () => {
      const client = await openClient(node.ports, OPTIONS)
      for (let i = 0; i < 40; i += 1) {
        await client.write(makeCell({ key: `large-${i}`, ms: 900_000, tombstone: true }))
      }
      await client.store.compact()
      await client.store.close()
      const copy = await openClient(node.ports, { ...OPTIONS, directory: '/copy' })
      await expectSame(copy, model)
      await copy.store.close()
    })
  })

  test('value files: a snapshot is interrupted after the value files: does not open as an empty store', async () => {
    await withStore(async ({ node, client, write }) => {
      for (let i = 0; i < 30; i += 1) await write(`large-${i}`, 5_000)
      await client.store.compact()
      await client.store.snapshot('/copy')
      const { disk } = node.ports
      // A snapshot links the tables first and writes the manifest last.
      await disk.unlink('/copy/MANIFEST')
      for (const directory of ['/copy/commit-log', '/copy/tables']) {
        for (const name of await disk.list(directory)) {
          if (!name.endsWith('.values')) await disk.unlink(`${directory}/${name}`)
        }
      }
      const opening = openClient(node.ports, { ...OPTIONS, directory: '/copy' })
      await expect(opening).rejects.toMatchObject({ code: 'CASSIO_CORRUPT' })
    })
  })

  test('value files: dropped partitions: their values are freed as well', async () => {
    await withStore(async ({ sim, node, client }) => {
      for (let i = 0; i < 400; i += 1) {
        const value = Buffer.alloc(5_000, i)
        await client.write(makeCell({ key: `${i * 7_919}`, ms: 1_000 + i, value }))
      }
      await client.store.compact()
      const { valueBytes } = client.store.stats()
      await client.store.drop(Array.from({ length: PARTITIONS }, (_, i) => i).slice(4))
      await sim.sleep(60_000)
      expect(client.store.stats().valueFileBytes).toBeLessThan(valueBytes / 2)
      await client.store.drop([0, 1, 2, 3])
      await sim.sleep(60_000)
      expect((await manifestOf(node)).valueFiles).toEqual([])
    })
  })

  test('value files: removed beside many small ones: they are freed, though they are few', async () => {
    await withStore(async ({ sim, client, write, remove }) => {
      for (let i = 0; i < 12_000; i += 60) {
        await Promise.all(Array.from({ length: 60 }, (_, j) => write(`small-${i + j}`, 50)))
      }
      for (let i = 0; i < 1_100; i += 1) await write(`large-${i}`, 5_000)
      await client.store.flush()
      for (let i = 0; i < 1_050; i += 1) await remove(`large-${i}`)
      await client.store.flush()
      await sim.sleep(60_000)
      expect(client.store.stats().valueFileBytes).toBeLessThan(1_000_000)
    })
  })

  test('value files: a scan in progress: the segment with its values stays', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const disk = new HeldDisk(node.ports.disk)
      const onDamage = () => {
        throw new Error('nothing is damaged')
      }
      const options = { ...OPTIONS, segmentBytes: 256 * KIB, onDamage }
      const client = await openClient({ ...node.ports, disk }, options)
      const writeAll = async (name: string) => {
        for (let i = 0; i < 8; i += 1) {
          const value = Buffer.alloc(5_000, name)
          await client.write(makeCell({ key: `${name}-${i}`, ms: 1_000 + i, value }))
        }
      }
      await writeAll('first')
      await client.store.flush()
      const { valueFiles } = await manifestOf(node)
      expect(valueFiles.map(({ file }) => segmentOf(file))).toEqual([1])
      const goOn = disk.hold()
      const cells: Buffer[] = []
      const scan = client.store.scan(0, PARTITIONS - 1, undefined, (cell, at) => {
        cells.push(copyCell(cell, at))
        return true
      })
      await sim.sleep(10)
      // The current state of the store does not need this segment any more, and the log removes it.
      await client.store.compact()
      await writeAll('second')
      await client.store.flush()
      await sim.sleep(1_000)
      expect(cells).toEqual([])
      goOn()
      await scan
      expect(cells).toHaveLength(8)
      await sim.sleep(1_000)
      expect(node.disk.paths()).not.toContain(logFile(1))
      await client.store.close()
    })
  })

  test('value files: keys without values: no value is read', async () => {
    await withStore(async ({ client, write }) => {
      for (let i = 0; i < 30; i += 1) await write(`large-${i}`, 5_000)
      await client.store.flush()
      const sizes: number[] = []
      const partitions = Array.from({ length: 16 }, (_, i) => i)
      await client.store.scanRange({ partitions, withoutValues: true }, (cell, at) => {
        sizes.push(cell.readUInt32BE(at))
        return 0
      })
      expect(sizes).toHaveLength(30)
      expect(Math.max(...sizes)).toBeLessThan(64)
    })
  })
})

describe('value files: damage', () => {
  const nameOf = (i: number) => `${String.fromCharCode(97 + i)}-large`
  const partitionOfKey = (key: string) => partitionOf(keyHash(Buffer.from(key), 0, key.length))

  /**
   * Creates a store with 30 large values, which are in the log or in a value file made by a merge.
   */
  async function filled(isMerged: boolean): Promise<{ sim: Simulation; node: SimProcess }> {
    return withStore(async ({ client, write }) => {
      for (let i = 0; i < 30; i += 1) await write(nameOf(i), 5_000)
      await client.store.flush()
      if (isMerged) await client.store.compact()
    })
  }

  for (const isMerged of [false, true]) {
    const where = isMerged ? 'a file of a merge' : 'the log'
    test(`value files: damage: a value in ${where}: its key fails, others do not; verify finds it`, async () => {
      const { sim, node } = await filled(isMerged)
      const path = node.disk.paths().find((each) => {
        const isThere = each.endsWith(isMerged ? '.values' : '.log')
        return isThere && node.disk.peek(each).includes('h-large')
      })!
      const at = node.disk.peek(path).indexOf('h-large') + 1_000
      node.disk.flipBit(path, at * 8)
      await sim.run(async () => {
        const damaged: number[] = []
        const onDamage = () => damaged.push(1)
        const client = await openClient(node.ports, { ...OPTIONS, onDamage })
        const corrupt = { code: 'CASSIO_CORRUPT' }
        for (let i = 0; i < 30; i += 1) {
          const read = client.readLater(nameOf(i))
          if (i === 7) await expect(read).rejects.toMatchObject(corrupt)
          else expect((await read)?.length).toBeGreaterThan(5_000)
        }
        expect(() => client.read('h-large')).toThrow('checksum')
        const partition = partitionOfKey('h-large')
        expect(await client.store.damagedPartitions()).toEqual([partition])
        expect(damaged).toHaveLength(1)
        await expect(client.scan(partition)).rejects.toMatchObject(corrupt)
        expect((await client.store.verify()).damages).toMatchObject([{ partition, bytes: 5_039 }])
        expect(client.store.stats().damages).toHaveLength(1)
        // Writes and merges of other values go on.
        await client.write(makeCell({ key: 'more', ms: 9_000, value: Buffer.alloc(5_000) }))
        await client.store.compact()
        expect((await client.readLater('i-large'))?.length).toBeGreaterThan(5_000)
        await client.store.drop([partition])
        expect(await client.store.damagedPartitions()).toEqual([])
        await client.store.compact()
        expect((await client.store.verify()).damages).toEqual([])
        await client.store.close()
      })
    })
  }

  test('value files: damage: damage to the log before a flush has read it: the value comes from memory', async () => {
    for (const fault of ['a bit', 'the file']) {
      const written = await withStore(
        async ({ node, client, write }) => {
          await write('large', 5_000)
          for (let i = 0; i < 200; i += 1) await write(`small-${i}`, 200)
          const path = logFile(1)
          if (fault === 'a bit')
            node.disk.flipBit(path, (node.disk.peek(path).indexOf('large') + 99) * 8)
          else await node.ports.disk.unlink(path)
          await client.store.flush()
          expect((await client.store.verify()).damages).toEqual([])
        },
        { ...OPTIONS, memtableBytes: 256 * KIB, segmentBytes: 256 * KIB },
      )
      expect(written.model.cells.size).toBe(201)
    }
  })

  test('value files: damage: an older manifest is put back: no file is removed, as with tables', async () => {
    const { sim, node } = await filled(true)
    const older = await sim.run(async () => {
      const client = await openClient(node.ports, OPTIONS)
      for (let i = 0; i < 200; i += 1) {
        const value = Buffer.alloc(i === 0 ? 5_000 : 200)
        await client.write(makeCell({ key: `other-${i}`, ms: 5_000, value }))
      }
      await client.store.flush()
      const manifest = node.disk.peek('/data/MANIFEST')
      // A merge moves all values to another file, including the one that the flush left in its
      // table.
      await sim.sleep(10_000)
      await client.store.close()
      return manifest
    })
    const newer = node.disk.peek('/data/MANIFEST')
    const inTables = () => node.disk.paths().filter((path) => path.startsWith('/data/tables'))
    const paths = inTables()
    expect(paths.filter((path) => path.endsWith('.values')).length).toBeGreaterThan(1)
    await plant(sim, node, '/data/MANIFEST', older)
    await sim.run(async () => {
      const client = await openClient(node.ports, OPTIONS)
      await expect(client.readLater(nameOf(1))).rejects.toMatchObject({ code: 'CASSIO_CORRUPT' })
      await client.store.close()
    })
    expect(inTables()).toEqual(paths)
    await plant(sim, node, '/data/MANIFEST', newer)
    await sim.run(async () => {
      const client = await openClient(node.ports, OPTIONS)
      expect(client.read('other-0')?.length).toBeGreaterThan(5_000)
      for (let i = 0; i < 30; i += 1) expect(client.read(nameOf(i))?.length).toBeGreaterThan(5_000)
      await client.store.close()
    })
  })

  test('value files: damage: a missing file: detected at the start, and the other files stay', async () => {
    const { sim, node } = await filled(true)
    await sim.run(async () => {
      const paths = node.disk.paths()
      await node.ports.disk.unlink(paths.find((each) => each.endsWith('.values'))!)
      const client = await openClient(node.ports, OPTIONS)
      expect((await client.store.damagedPartitions()).length).toBeGreaterThan(1)
      await expect(client.readLater('h-large')).rejects.toMatchObject({ code: 'CASSIO_CORRUPT' })
      await client.write(makeCell({ key: 'h-large', ms: 9_000, value: 'new' }))
      expect((await client.readLater('h-large'))?.toString()).toContain('new')
      await client.store.close()
    })
  })
})

/** A disk that can hold back reads of tables. */
class HeldDisk extends MeteredDisk {
  private held: Promise<void> | undefined

  /** Makes the next read wait until the returned function is called. */
  hold(): () => void {
    let goOn = () => {}
    this.held = new Promise((resolve) => {
      goOn = resolve
    })
    return goOn
  }

  override async open(path: string, mode: 'read' | 'append' | 'create'): Promise<DiskFile> {
    const file = await super.open(path, mode)
    const read = file.read.bind(file)
    file.read = async (target, offset) => {
      const { held } = this
      this.held = undefined
      await held
      return read(target, offset)
    }
    return file
  }
}

type Write = (key: string, bytes: number) => Promise<void>
