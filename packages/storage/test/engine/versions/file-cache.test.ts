import { type Disk, type DiskFile, sleep } from '@cassiopeia/env'
import { FileCache, REOPENING_MAX } from '../../../src/engine/versions/file-cache'
import { MemoryDisk } from '../../memory-disk'
import { makeCell, openClient, recordingDisk, simulate } from '../../support'

/** Counts the files that are open for reading. */
function counting(inner: Disk): { disk: Disk; counts: { open: number; most: number } } {
  const counts = { open: 0, most: 0 }
  const disk = recordingDisk(inner, [])
  const count = (file: DiskFile): DiskFile => {
    counts.open += 1
    counts.most = Math.max(counts.most, counts.open)
    const close = () => {
      counts.open -= 1
      return file.close()
    }
    return { ...file, close }
  }
  const open: Disk['open'] = async (path, mode) => {
    const file = await disk.open(path, mode)
    return mode === 'read' ? count(file) : file
  }
  return { disk: { ...disk, open, openSync: (path) => count(disk.openSync(path)) }, counts }
}

async function filesOf(count: number, openMax: number) {
  const numbers = Array.from({ length: count }, (_, i) => i)
  const memory = new MemoryDisk(new Map(numbers.map((i) => [`/data/${i}`, Buffer.of(i)])))
  const { disk, counts } = counting(memory)
  const cache = new FileCache(disk, openMax)
  const files: DiskFile[] = []
  for (const i of numbers) files.push(await cache.open(`/data/${i}`, 'read'))
  return { numbers, memory, counts, files }
}

async function firstByte(file: DiskFile): Promise<number> {
  const byte = Buffer.alloc(1)
  await file.read(byte, 0)
  return byte[0]!
}

describe('file cache', () => {
  test('file cache: all files read together, and closed meanwhile: few are open', async () => {
    const { numbers, counts, files } = await filesOf(250, 4)
    expect(counts.open).toBe(4)
    const reading = Promise.all([...files, ...files].map(firstByte))
    await Promise.all(files.map((file) => file.close()))
    expect(await reading).toEqual([...numbers, ...numbers])
    expect(counts.most).toBeLessThanOrEqual(4 + REOPENING_MAX)
    expect(counts.open).toBe(0)
  })

  test('file cache: a file that is read often stays open; a lost one fails alone', async () => {
    const { memory, counts, files } = await filesOf(10, 2)
    const opened = jest.spyOn(memory, 'openSync')
    const byte = Buffer.alloc(1)
    for (const file of files.slice(1, 6))
      for (const each of [files[0]!, file]) each.readSync(byte, 0)
    expect(opened.mock.calls.map(([path]) => path.at(-1)).join('')).toBe('012345')
    await memory.unlink('/data/1')
    await expect(firstByte(files[1]!)).rejects.toMatchObject({ code: 'ENOENT' })
    expect([await firstByte(files[2]!), counts.open]).toEqual([2, 2])
  })

  test('file cache: a store with more tables and value files than it keeps open: all is read', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const { disk, counts } = counting(node.ports.disk)
      const sizes = { tableBytes: 4_096, memtableBytes: 16_384, valueFileBytesMin: 300 }
      const options = { ...sizes, openFilesMax: 3, compressBottomRun: false }
      const keys = Array.from({ length: 600 }, (_, i) => `key-${i}`)
      const cells = keys.map((key, i) => makeCell({ key, ms: 1, value: 'v'.repeat(i) }))
      const writer = await openClient(node.ports, options)
      await Promise.all(cells.map((cell) => writer.write(cell)))
      await writer.store.compact()
      await writer.store.close()
      const reader = await openClient({ ...node.ports, disk }, options)
      const { tables, valueFiles } = reader.store.stats()
      expect([tables > 10, valueFiles > 5, counts.open]).toEqual([true, true, 3])
      const found = await Promise.all(keys.map((key) => reader.readLater(key)))
      expect(found.every((cell, i) => cell?.equals(cells[i]!))).toBe(true)
      expect(counts.open).toBe(3)
      await reader.store.close()
      expect(counts.open).toBe(0)
    })
  })

  test('file cache: a scan waits for the disk: the store is closed only after it', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const { disk, counts } = counting(node.ports.disk)
      const client = await openClient({ ...node.ports, disk }, { readInPlace: false })
      await client.write(makeCell({ key: 'key', ms: 1, value: 'value' }))
      await client.store.flush()
      node.disk.faults.readDelayMs = 1_000
      const scan = client.store.scan(0, 16, undefined, () => true).catch(() => {})
      await sleep(node.ports.timers, 10)
      await client.store.close()
      expect(counts.open).toBe(0)
      await scan
    })
  })

  test('file cache: descriptors close slowly: the store is closed only after them', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const { disk, counts } = counting(node.ports.disk)
      const open: Disk['open'] = async (path, mode) => {
        const file = await disk.open(path, mode)
        const close = () => sleep(node.ports.timers, 1_000).then(() => file.close())
        return mode === 'read' ? { ...file, close } : file
      }
      const client = await openClient({ ...node.ports, disk: { ...disk, open } })
      await client.write(makeCell({ key: 'key', ms: 1, value: 'value' }))
      await client.store.flush()
      expect(counts.open).toBe(1)
      await client.store.close()
      expect(counts.open).toBe(0)
    })
  })
})
