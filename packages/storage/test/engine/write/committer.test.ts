import { openStore } from '../../../src'
import { LOG_DIRECTORY, openClient, recordingDisk, simulate } from '../../support'

const directory = '/data'

test.each(['periodic', 'none'] as const)(
  'committer: a flush makes the store fail: acknowledged writes are still synced (%s)',
  async (sync) => {
    const { sim, node } = simulate(1)
    const plain = recordingDisk(node.ports.disk, [])
    const disk = { ...plain }
    await sim.run(async () => {
      const store = await openStore({ directory, sync }, { ...node.ports, disk })
      await store.set('before', 'a')
      disk.rename = () => sim.sleep(300).then(() => Promise.reject(new Error('no rename')))
      const flushed = store.flush().catch((error: unknown) => error)
      await sim.sleep(100)
      await store.set('during', 'b')
      expect(await flushed).toMatchObject({ code: 'CASSIO_STORAGE' })
      await store.close()
    })
    node.powerCut('drop')
    node.restart()
    await sim.run(async () => {
      const store = await openStore({ directory }, node.ports)
      expect((await store.getMany(['before', 'during'])).join()).toBe('a,b')
      await store.close()
    })
  },
)

test('committer: the last sync of a failed store fails too: close rejects, and unlocks', async () => {
  const { sim, node } = simulate(1)
  const plain = recordingDisk(node.ports.disk, [])
  let isBroken = false
  const open: typeof plain.open = async (path, mode) => {
    const file = await plain.open(path, mode)
    return { ...file, sync: () => (isBroken ? Promise.reject(new Error('no sync')) : file.sync()) }
  }
  const disk = { ...plain, open }
  await sim.run(async () => {
    const store = await openStore({ directory, sync: 'none' }, { ...node.ports, disk })
    await store.set('before', 'a')
    disk.rename = () => sim.sleep(300).then(() => Promise.reject(new Error('no rename')))
    const flushed = store.flush().catch(() => {})
    await sim.sleep(100)
    await store.set('during', 'b')
    isBroken = true
    await flushed
    await expect(store.close()).rejects.toMatchObject({
      code: 'CASSIO_STORAGE',
      message: expect.stringContaining('no sync'),
    })
    await (await openStore({ directory }, node.ports)).close()
  })
})

test('committer: a quota refuses the first batch again and again: one segment is made', async () => {
  const { sim, node } = simulate(1)
  const plain = recordingDisk(node.ports.disk, [])
  let isOverQuota = true
  const quota = Object.assign(new Error('quota exceeded'), { code: 'EDQUOT' })
  const open: typeof plain.open = async (path, mode) => {
    const file = await plain.open(path, mode)
    const append: typeof file.append = (buffers) =>
      isOverQuota && buffers.some(({ length }) => length > 5_000)
        ? Promise.reject(quota)
        : file.append(buffers)
    return { ...file, append }
  }
  await sim.run(async () => {
    const store = await openStore({ directory }, { ...node.ports, disk: { ...plain, open } })
    for (let i = 0; i < 5; i += 1) {
      const written = store.set('refused', Buffer.alloc(5_000))
      await expect(written).rejects.toMatchObject({ code: 'CASSIO_DISK_FULL' })
      await sim.sleep(1_100)
    }
    expect(await plain.list(LOG_DIRECTORY)).toHaveLength(1)
    isOverQuota = false
    await store.set('later', 'value')
  })
  node.powerCut('drop')
  node.restart()
  await sim.run(async () => {
    const store = await openStore({ directory }, node.ports)
    expect((await store.getMany(['refused', 'later'])).join()).toBe(',value')
    await store.close()
  })
})

test('committer: a lone writer sends a large value during a rewrite: it is not refused', async () => {
  const { sim, node } = simulate(1)
  const plain = recordingDisk(node.ports.disk, [])
  const open: typeof plain.open = async (path, mode) => {
    const file = await plain.open(path, mode)
    return { ...file, sync: () => sim.sleep(10).then(file.sync) }
  }
  await sim.run(async () => {
    const options = { directory, memtableBytes: 262_144, pendingBytesMax: 16_384 }
    const store = await openStore(options, { ...node.ports, disk: { ...plain, open } })
    await store.set('lasting', 'value')
    for (let i = 0; i < 60; i += 1) {
      await store.set('hot', Buffer.alloc(20_000))
      await sim.sleep(5)
    }
    await store.close()
  })
})

test('committer: small writes are always pending: a large write is accepted beside them', async () => {
  const { sim, node } = simulate(1)
  await sim.run(async () => {
    const store = await openStore({ directory, pendingBytesMax: 16_384 }, node.ports)
    const large = Buffer.alloc(20_000)
    const accepted = [store.set('small', 'value'), store.set('first', large)]
    await expect(store.set('second', large)).rejects.toMatchObject({ code: 'CASSIO_OVERLOADED' })
    await Promise.all(accepted)
    await store.close()
  })
})

test('committer: a batch of 2 GiB: it is refused before it reaches the log', async () => {
  const { sim, node } = simulate(1)
  await sim.run(async () => {
    const { store } = await openClient(node.ports)
    const give = jest.fn()
    expect(store.group(2 ** 31, give)).toMatchObject({ code: 'CASSIO_VALUE_TOO_LARGE' })
    expect(give).not.toHaveBeenCalled()
    await store.close()
  })
})
