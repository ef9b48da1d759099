import { type KeyValueStore, openStore } from '../../src'
import { MemoryDisk, memoryPorts } from '../memory-disk'
import { all, NOW_MS } from './support'

const KEYS = Array.from({ length: 60 }, (_, i) => `key-${100 + i}`)

/** Fills a store with values that lie outside its tables, and opens it again 10 ms later. */
async function filled(
  valueBytes: number,
  damagedKey?: string,
  disk = new MemoryDisk(),
): Promise<KeyValueStore> {
  const options = { directory: '/data', sync: 'none' } as const
  const store = await openStore(options, memoryPorts(disk, NOW_MS))
  await Promise.all(KEYS.map((key) => store.set(key, Buffer.alloc(valueBytes, `<${key}>`))))
  await store.set('key-expired', Buffer.alloc(valueBytes, '<key-expired>'), { ttlMs: 5 })
  await store.flush()
  await store.close()
  for (const [path, bytes] of damagedKey === undefined ? [] : disk.files) {
    const at = bytes.indexOf(`<${damagedKey}>`)
    if (at >= 0) disk.flipBit(path, at * 8)
  }
  return openStore(options, memoryPorts(disk, NOW_MS + 10))
}

test('entries: a large value is damaged: only an iteration that returns it fails', async () => {
  const store = await filled(5_000, KEYS[40])
  expect((await all(store.keys())).map(String)).toEqual(KEYS)
  expect(await all(store.entries({ lt: KEYS[40] }))).toHaveLength(40)
  expect(await all(store.entries({ gt: KEYS[40] }))).toHaveLength(19)
  await expect(all(store.entries())).rejects.toMatchObject({ code: 'CASSIO_CORRUPT' })
  await store.close()
})

test('entries: a large value has expired: it is not read, so its damage does no harm', async () => {
  const store = await filled(5_000, 'key-expired')
  expect(await all(store.entries())).toHaveLength(KEYS.length)
  expect(store.stats().damages).toEqual([])
  await store.close()
})

test('get: a value file was missing and is back: its values can be read again', async () => {
  const disk = new MemoryDisk()
  const store = await filled(5_000, undefined, disk)
  const key = KEYS[0]!
  const [path] = [...disk.files].find(([, bytes]) => bytes.includes(`<${key}>`))!
  await disk.rename(path, '/data/away')
  await expect(store.get(key)).rejects.toThrow('the value file is missing')
  await expect(all(store.entries())).rejects.toThrow('the value file is missing')
  await disk.rename('/data/away', path)
  expect(await store.get(key)).toHaveLength(5_000)
  expect(await all(store.entries())).toHaveLength(KEYS.length)
  await store.close()
})

test('get: a value file was read while half copied back: it can be read once whole', async () => {
  const disk = new MemoryDisk()
  const store = await filled(5_000, undefined, disk)
  const key = KEYS[30]!
  const [path, whole] = [...disk.files].find(([, bytes]) => bytes.includes(`<${key}>`))!
  disk.files.set(path, whole.subarray(0, whole.indexOf(`<${key}>`)))
  await expect(store.get(key)).rejects.toThrow('the value file ends early')
  disk.files.set(path, whole)
  expect(await store.get(key)).toHaveLength(5_000)
  await store.close()
})

test('entries: a long iteration never waits for the disk: other work still runs', async () => {
  const store = await filled(50_000)
  let seen = 0
  let seenAtTurn = KEYS.length
  for await (const _ of store.values()) {
    seen += 1
    if (seen === 2) setImmediate(() => (seenAtTurn = seen))
  }
  expect(seenAtTurn).toBeLessThan(KEYS.length)
  await store.close()
})

test('getMany: a long list never waits for the disk: other work still runs', async () => {
  const store = await filled(10)
  await store.getMany(KEYS)
  const keys = Array.from({ length: 9_000 }, (_, i) => KEYS[i % KEYS.length]!)
  let hasTurned = false
  setImmediate(() => (hasTurned = true))
  const values = await store.getMany(keys)
  expect(hasTurned).toBe(true)
  expect(values.map((value) => value!.toString('latin1', 1, 8))).toEqual(keys)
  await store.close()
})
