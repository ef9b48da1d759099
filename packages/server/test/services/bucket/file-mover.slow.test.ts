import { chunkKey, decodeCopy, encodeCopy, linkFile } from '@cassiopeia/files'
import { CassioError } from '@cassiopeia/protocol'
import { A, B, beforeEachCall, KEEP_MS, LOCAL, MoverWorld } from './mover-world'

const ID = Buffer.alloc(16, 0xaa)
const NOTHING = { chunks: 0, a: 0, b: 0, copies: 0 }
const KILLED = new Error('killed')

async function expectWhole(world: MoverWorld, bytes: Buffer): Promise<void> {
  expect((await world.get(bytes)).equals(bytes)).toBe(true)
}

/** A file of five chunks that is about to move from one place to another. */
async function worldWithFile(from: string, to: string) {
  const world = new MoverWorld()
  const bytes = await world.put(5, 1, ID)
  await world.moveTo(from)
  world.setting = { ...world.setting, address: to }
  return { world, bytes }
}

const WAYS = [
  [LOCAL, A, { ...NOTHING, a: 1, copies: 1 }],
  [A, LOCAL, { ...NOTHING, chunks: 5 }],
] as const

describe('file mover', () => {
  test('file mover: out, to another bucket and back: nothing is left behind', async () => {
    const world = new MoverWorld()
    const [large, small] = [await world.put(70, 1), await world.put(1, 2)]
    const { counts } = await world.pass()
    expect(counts).toMatchObject({ files: 1, bytes: large.length, waitingFiles: 0 })
    expect(world.inventory).toEqual({ chunks: 1, a: 3, b: 0, copies: 1 })
    const { objects } = world.buckets[A]!
    expect([...objects.keys()].at(-1)).toMatch(/^own\/[\da-f]{32}-[\da-f]{16}\/2$/)
    expect(Buffer.concat([...objects.values()]).equals(large)).toBe(true)
    expect((await world.find(large))!.record.inBucket).toBe(true)
    await expectWhole(world, large)
    await world.moveTo(B)
    expect(world.inventory).toEqual({ chunks: 1, a: 0, b: 3, copies: 1 })
    await world.moveTo(LOCAL)
    expect(world.inventory).toEqual({ ...NOTHING, chunks: 71 })
    expect((await world.find(large))!.record.inBucket).toBeUndefined()
    await expectWhole(world, large)
    await expectWhole(world, small)
    expect(world.failures).toEqual([])
  })

  test('file mover: members have two servers: objects in a former bucket stay too', async () => {
    const { world } = await worldWithFile(A, B)
    await world.pass()
    world.isShared = false
    await world.moveTo(B)
    expect(world.inventory).toEqual({ chunks: 0, a: 1, b: 1, copies: 2 })
    world.isShared = true
    await world.pass()
    expect(world.inventory).toEqual({ chunks: 0, a: 0, b: 1, copies: 1 })
  })

  test.each(WAYS)('file mover: from %s to %s, killed at each call', async (from, to, end) => {
    const runs = await beforeEachCall(async (interrupt) => {
      const { world, bytes } = await worldWithFile(from, to)
      const kill = interrupt(() => Promise.reject(KILLED))
      await world.pass(kill).catch((error) => expect(error).toBe(KILLED))
      await expectWhole(world, bytes)
      await world.moveTo(to)
      expect(world.inventory).toEqual(end)
    })
    expect(runs).toBeGreaterThan(20)
  })

  test.each(WAYS)(
    'file mover: from %s to %s, overtaken by another mover',
    async (from, to, end) => {
      await beforeEachCall(async (interrupt) => {
        const { world, bytes } = await worldWithFile(from, to)
        await world.pass(interrupt(() => world.moveTo(to)))
        await world.moveTo(to)
        await expectWhole(world, bytes)
        expect([world.inventory, world.failures]).toEqual([end, []])
      })
    },
  )

  test.each(WAYS)('file mover: from %s to %s, wakes after all was undone', async (from, to) => {
    await beforeEachCall(async (interrupt) => {
      const { world, bytes } = await worldWithFile(from, to)
      await world.pass(interrupt(() => world.moveTo(to).then(() => world.moveTo(from))))
      await expectWhole(world, bytes)
    })
  })

  test('file mover: wakes in a deletion after the file has moved out again', async () => {
    await beforeEachCall(async (interrupt) => {
      const { world, bytes } = await worldWithFile(A, LOCAL)
      await world.pass()
      world.store.nowMs += KEEP_MS
      await world.pass(interrupt(() => world.moveTo(LOCAL).then(() => world.moveTo(A))))
      await expectWhole(world, bytes)
    })
  })

  test.each(WAYS)('file mover: from %s to %s, the file is deleted', async (from, to) => {
    await beforeEachCall(async (interrupt) => {
      const { world, bytes } = await worldWithFile(from, to)
      await world.pass(interrupt(() => world.remove(bytes)))
      await world.remove(bytes)
      await world.moveTo(to)
      expect([world.inventory, world.failures]).toEqual([NOTHING, []])
    })
  })

  describe.each([
    ['is uploaded again', false, 1, undefined],
    ['is deleted and uploaded under the same id', true, 1, ID],
    ['is deleted, and another one takes its id', true, 2, ID],
  ])('the file %s', (_, isDeleted, seed, id) => {
    test.each(WAYS)('file mover: from %s to %s: the new one is whole', async (from, to, end) => {
      await beforeEachCall(async (interrupt) => {
        const { world, bytes } = await worldWithFile(from, to)
        let latest = bytes
        const replace = async () => {
          if (isDeleted) await world.remove(bytes)
          world.store.nowMs += 1
          latest = await world.put(5, seed, id)
        }
        await world.pass(interrupt(replace))
        await expectWhole(world, latest)
        await world.moveTo(to)
        await expectWhole(world, latest)
        expect(world.inventory).toEqual(end)
      })
    })
  })

  test.each(WAYS)('file mover: from %s to %s during a read: it is whole', async (from, to) => {
    await beforeEachCall(async (interrupt) => {
      const { world, bytes } = await worldWithFile(from, to)
      const found = await world.get(
        bytes,
        interrupt(() => world.moveTo(to)),
      )
      expect(found.equals(bytes)).toBe(true)
    })
  })

  // With a node down, a reader's only reliable attempt is the one at QUORUM.
  test.each(WAYS)('file mover: from %s to %s: a chunk is found in each scope', async (from, to) => {
    await beforeEachCall(async (interrupt) => {
      const { world, bytes } = await worldWithFile(from, to)
      const store = world.storeWithBucket(interrupt(() => world.moveTo(to)))
      const found = await store.read(chunkKey(ID, 0), 'most').catch(() => 'failed')
      // The objects may be gone by then, but an error is not taken for a lost chunk.
      if (found !== 'failed') expect(found).toEqual(bytes.subarray(0, 4_096))
    })
  })

  test('file mover: the bucket stores wrong bytes: the chunks stay', async () => {
    const { world, bytes } = await worldWithFile(LOCAL, A)
    const bucket = world.buckets[A]!
    const put = bucket.put.bind(bucket)
    bucket.put = (name, given) => put(name, Buffer.from(given).fill(7, given.length - 1))
    const { counts } = await world.pass()
    expect(world.failures).toEqual([expect.stringMatching(/returns other bytes for own\//)])
    expect([world.inventory.chunks, counts.waitingBytes]).toEqual([5, bytes.length])
    bucket.put = put
    await world.pass()
    await expectWhole(world, bytes)
    expect(world.inventory.chunks).toBe(0)
  })

  test('file mover: an object is damaged later: a clear error, and an upload mends it', async () => {
    const { world, bytes } = await worldWithFile(A, LOCAL)
    const { objects } = world.buckets[A]!
    for (const object of objects.values()) object[5_000]! ^= 1
    await expect(world.get(bytes)).rejects.toThrow(/s3:\/\/a\/files\/own\/.*\/0 has wrong bytes/)
    await world.moveTo(LOCAL)
    expect(world.inventory).toMatchObject({ chunks: 0, a: 1 })
    objects.clear()
    await expect(world.get(bytes)).rejects.toThrow(/is missing/)
    await world.put(5, 1)
    await expectWhole(world, bytes)
  })

  test('file mover: one bucket is down: it is tried three times, and other files move', async () => {
    const world = new MoverWorld()
    for (let seed = 1; seed <= 6; seed += 1) await world.put(3, seed)
    await world.moveTo(A)
    const later = await world.put(3, 7)
    world.buckets[A]!.get = () => Promise.reject(new CassioError('CASSIO_BUCKET_REFUSED', 'no'))
    world.setting = { ...world.setting, address: B }
    await world.pass()
    expect(world.failures).toEqual(Array(3).fill('the bucket of this file fails: no'))
    expect(await world.placeOf(later)).toMatchObject({ chunks: 0, copy: { address: B } })
  })

  test('file mover: a deleted file: is unreadable immediately, and its objects stay for a time', async () => {
    const { world, bytes } = await worldWithFile(A, A)
    await world.remove(bytes)
    expect(await world.storeWithBucket(() => {}).read(chunkKey(ID, 4), 'most')).toBeUndefined()
    expect((await world.pass()).counts.keptBytes).toBe(bytes.length)
    world.store.nowMs += KEEP_MS - 1
    await world.pass()
    expect(world.inventory.a).toBe(1)
    world.store.nowMs += 1
    await world.pass()
    expect(world.inventory).toEqual(NOTHING)
  })

  test('file mover: restored in place under another id: read, and never deleted', async () => {
    const { world, bytes } = await worldWithFile(A, A)
    const { sha256, record } = (await world.find(bytes))!
    const { copy } = await world.placeOf(bytes)
    const trial = new MoverWorld('trial', world.buckets)
    const link = () => linkFile(trial.store, 'trial', sha256, record, copy!)
    expect([await link(), await link()]).toEqual(['linked', 'exists'])
    await trial.moveTo(A)
    await expectWhole(trial, bytes)
    await trial.moveTo(LOCAL)
    expect(trial.inventory).toEqual({ ...NOTHING, chunks: 5, a: 1 })
    await expectWhole(world, bytes)
  })

  test('file mover: restored in place while its objects are deleted: whole, or refused', async () => {
    const outcomes = new Set<string>()
    await beforeEachCall(async (interrupt) => {
      const { world, bytes } = await worldWithFile(A, A)
      const { sha256, record } = (await world.find(bytes))!
      const { copy } = await world.placeOf(bytes)
      await world.remove(bytes)
      await world.pass()
      world.store.nowMs += KEEP_MS
      const link = async () =>
        void outcomes.add(await linkFile(world.store, 'own', sha256, record, copy!))
      await world.pass(interrupt(link))
      await world.moveTo(A)
      if ((await world.find(bytes)) !== undefined) await expectWhole(world, bytes)
    })
    expect([...outcomes]).toEqual(['linked', 'gone'])
  })

  test.each([
    ['a directory', { address: '/etc' }],
    ['a path as the cluster', { clusterId: '../other' }],
    ['no chunks', { chunkBytes: 0 }],
    ['a position after the end', { next: 6 }],
    ['a position within an object', { phase: 'copying', next: 3 } as const],
  ])('file mover: a record with %s: refused', async (_, change) => {
    const { world, bytes } = await worldWithFile(A, A)
    const { copy } = await world.placeOf(bytes)
    expect(decodeCopy(encodeCopy(copy!))).toEqual(copy)
    expect(() => decodeCopy(encodeCopy({ ...copy!, ...change }))).toThrow(/damaged/)
  })
})
