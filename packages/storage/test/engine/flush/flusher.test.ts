import { openStore } from '../../../src'
import { LOG_DIRECTORY, recordingDisk, simulate } from '../../support'

const OPTIONS = { directory: '/data', memoryBytesMax: 4 * 1024 * 1024, memtableBytes: 8_192 }

test('flush: writes outrun the flushes: it does not wait for later memtables', async () => {
  const { sim, node } = simulate(1)
  const plain = recordingDisk(node.ports.disk, [])
  const rename = (from: string, to: string) => sim.sleep(500).then(() => plain.rename(from, to))
  await sim.run(async () => {
    const store = await openStore(OPTIONS, { ...node.ports, disk: { ...plain, rename } })
    let isFlushed = false
    for (let i = 0; i < 60 && !isFlushed; i += 1) {
      await store.set(`key-${i}`, Buffer.alloc(3_000))
      if (i === 10) void store.flush().then(() => (isFlushed = true))
    }
    expect(isFlushed).toBe(true)
    await store.close()
  })
})

test('flush: no write follows: the log is removed, and later writes survive', async () => {
  const { sim, node } = simulate(1)
  await sim.run(async () => {
    const store = await openStore(OPTIONS, node.ports)
    await store.set('before', 'a')
    await store.flush()
    expect(await node.ports.disk.list(LOG_DIRECTORY)).toEqual([])
    await store.set('after', 'b')
  })
  node.powerCut('drop')
  node.restart()
  await sim.run(async () => {
    const store = await openStore(OPTIONS, node.ports)
    expect((await store.getMany(['before', 'after'])).join()).toBe('a,b')
    await store.close()
  })
})

test('flush: a store is opened for one write, again and again: the log has few files', async () => {
  const { sim, node } = simulate(1)
  await sim.run(async () => {
    const keys = Array.from({ length: 36 }, (_, i) => `key-${i}`)
    for (const key of keys) {
      const store = await openStore(OPTIONS, node.ports)
      await store.set(key, key)
      await store.close()
    }
    const store = await openStore(OPTIONS, node.ports)
    expect(store.stats().logSegments).toBeLessThan(10)
    expect((await store.getMany(keys)).map(String)).toEqual(keys)
    await store.close()
  })
})

test('flush: a store is opened with less memory than its log needs: the memory is freed', async () => {
  const { sim, node } = simulate(1)
  await sim.run(async () => {
    const large = await openStore({ directory: OPTIONS.directory }, node.ports)
    await large.set('key', Buffer.alloc(OPTIONS.memoryBytesMax + 1))
    await large.close()
    const store = await openStore(OPTIONS, node.ports)
    expect(store.stats().memory.memtables).toBeLessThan(OPTIONS.memoryBytesMax)
    expect(await store.has('key')).toBe(true)
    await store.close()
  })
})

test.each(['set', 'del'] as const)(
  'flush: a quota refuses only tables: %s does not fill the memory',
  async (call) => {
    const { sim, node } = simulate(1)
    const plain = recordingDisk(node.ports.disk, [])
    let isOverQuota = false
    const open: typeof plain.open = async (path, mode) => {
      if (isOverQuota && mode === 'create' && !path.startsWith(LOG_DIRECTORY)) {
        await sim.sleep(300)
        throw Object.assign(new Error('quota exceeded'), { code: 'EDQUOT' })
      }
      return plain.open(path, mode)
    }
    await sim.run(async () => {
      const store = await openStore(OPTIONS, { ...node.ports, disk: { ...plain, open } })
      isOverQuota = true
      for (let i = 0; i < 100; i += 1) {
        await store[call](`key-${i}`.padEnd(10_000), '').catch(() => {})
        await sim.sleep(200)
      }
      expect(store.stats().writes).toBeLessThanOrEqual(4)
      isOverQuota = false
      await sim.sleep(3_000)
      await store.set('later', 'value')
      await store.close()
    })
  },
)
