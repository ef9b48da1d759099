import { type KeyValueStore, openStore } from '../../src'
import { MemoryDisk, memoryPorts } from '../memory-disk'
import { all, failureOf, NOW_MS } from './support'

const keysOf = (prefix: string): string[] =>
  Array.from({ length: 200 }, (_, i) => prefix + (100 + i))

/** Opens a store with one table for each prefix. The block that holds `damagedKey` is damaged. */
async function damaged(prefixes: readonly string[], damagedKey: string): Promise<KeyValueStore> {
  const disk = new MemoryDisk()
  const options = { directory: '/data', sync: 'none' } as const
  const store = await openStore(options, memoryPorts(disk, NOW_MS))
  for (const prefix of prefixes) {
    await Promise.all(keysOf(prefix).map((key) => store.set(key, Buffer.alloc(200, `<${key}>`))))
    await store.flush()
  }
  await store.close()
  for (const [path, bytes] of disk.files) {
    const at = bytes.indexOf(`<${damagedKey}>`)
    if (at >= 0) disk.flipBit(path, at * 8)
  }
  return openStore(options, memoryPorts(disk, NOW_MS))
}

test('entries: a table beyond the range is damaged: the whole range is returned', async () => {
  const store = await damaged(['a', 'z'], 'z100')
  for (const range of [{ prefix: 'a' }, { lt: 'z100' }, { prefix: 'a', reverse: true }]) {
    expect(await all(store.entries(range))).toHaveLength(200)
  }
  await expect(all(store.entries({ lte: 'z100' }))).rejects.toThrow('damaged')
  await store.close()
})

test('keys: a block is damaged: all keys before it are returned, in both directions', async () => {
  const store = await damaged(['a'], 'a200')
  const readable: string[] = []
  for (const key of keysOf('a')) {
    if (await store.has(key).catch(() => false)) readable.push(key)
  }
  const returned: string[] = []
  for (const reverse of [false, true]) {
    const iterate = async (): Promise<void> => {
      for await (const key of store.keys({ reverse })) returned.push(String(key))
    }
    expect(await failureOf(iterate())).toMatchObject({ code: 'CASSIO_CORRUPT' })
  }
  expect(returned.sort()).toEqual(readable)
  await store.close()
})

test('entries: the range ends with the block before a damaged one: it is returned', async () => {
  const store = await damaged(['a'], 'a200')
  const keys = keysOf('a')
  let readable = 0
  while (await store.has(keys[readable]!).catch(() => false)) readable += 1
  expect(await all(store.entries({ lte: keys[readable - 1] }))).toHaveLength(readable)
  await store.close()
})

test('stats: a read misses the cache and fails: the count of hits does not fall', async () => {
  const store = await damaged(['a'], 'a200')
  const { blockHits } = store.stats()
  await expect(store.get('a200')).rejects.toThrow('damaged')
  expect(store.stats().blockHits).toBe(blockHits)
  await store.close()
})
