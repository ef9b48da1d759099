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
