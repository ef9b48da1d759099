import { encodeFile, fileKey } from '@cassiopeia/files'
import { pack } from '@cassiopeia/protocol'
import { DAY_MS, HOUR_MS, World } from './world'

const MIB = 2 ** 20

test('runner: a full backup and increments: each restores its cut, and says why it is full', async () => {
  const world = new World()
  const { cluster, simulation } = world
  const { runner } = world.start()
  const reasons: (string | undefined)[] = []
  const step = async (isFull = false) => {
    world.change()
    world.putFile()
    const { point, fullBecause } = await world.run(() => runner.backUp({ isFull }))
    expect(point.number === 0).toBe(fullBecause !== undefined)
    reasons.push(fullBecause)
  }
  await step()
  await step()
  cluster.fullBecause = 'a loss was accepted'
  await step()
  cluster.fullBecause = undefined
  await simulation.advance(DAY_MS - HOUR_MS)
  await step()
  await simulation.advance(HOUR_MS)
  await step()
  await step(true)
  // The numbers of chains order them, and not their times.
  cluster.skewMs = -HOUR_MS
  await step(true)
  await step()
  expect(reasons).toEqual([
    'it is the first of this cluster at this address',
    undefined,
    'a loss was accepted',
    undefined,
    expect.stringMatching(/from 2025-01-01T00:00:0\dZ, and a chain lasts a day/),
    'it was asked for',
    'it was asked for',
    undefined,
  ])
  const points = await world.expectAllRestore()
  expect(points.map(({ takenAtMs }) => takenAtMs)).toEqual([...cluster.snapshots.keys()])
  expect(cluster.reports.map(({ takenAtMs }) => takenAtMs)).toEqual([...cluster.snapshots.keys()])
  expect([cluster.fileBytesRead, cluster.openCuts, world.overwritten]).toEqual([8 * 5_000, 0, []])
  expect(Buffer.concat([...world.s3.objects.values()]).includes('secret')).toBe(false)
})

test('runner: interrupted in a large file: the next run copies only the other segments', async () => {
  const world = new World()
  const { cluster, s3 } = world
  cluster.putFile(Buffer.alloc(17 * MIB, 'large'))
  world.change()
  const stop = new AbortController()
  s3.onRequest = ({ key }) => {
    if (/uploads\/.*\/000001/.test(key)) stop.abort()
  }
  const first = world.run(() => world.start().runner.backUp({ signal: stop.signal }))
  await expect(first).rejects.toMatchObject({ code: 'CASSIO_ABORTED' })
  expect(world.names(/cells|manifest/)).toEqual([])
  expect((await world.backUp()).copiedFileBytes).toBe(MIB)
  await world.expectAllRestore()
})

test('runner: files that are deleted, uploaded again or damaged after the cut: the point has them', async () => {
  const world = new World()
  const { cluster } = world
  const [deleted, replaced, lost] = [world.putFile(), world.putFile(), world.putFile()]
  cluster.afterCut = () => {
    cluster.deleteFile(deleted)
    cluster.putFile(replaced.content)
    cluster.damagedFiles.add(lost.sha256.toString('hex'))
  }
  expect((await world.backUp()).leftOut).toEqual({ inBucket: [], damaged: [] })
  await world.expectAllRestore()
})

test('runner: files whose chunks are neither in the cut nor readable: the point says which, and the chain goes on', async () => {
  const world = new World()
  const { cluster } = world
  const [moved, lost] = [world.putFile(), world.putFile()]
  const [first, last] = [moved, lost].map(({ sha256 }) => sha256.toString('hex'))
  cluster.setCopy(moved, 'stored')
  cluster.withoutChunks.add(first!).add(last!)
  cluster.damagedFiles.add(last!)
  cluster.afterCut = () => cluster.deleteFile(moved)
  const { point, leftOut } = await world.backUp()
  expect(leftOut).toEqual({ inBucket: [first], damaged: [last] })
  const saved = await world.open(point)
  const places = [moved, lost].map(({ upload }) => [saved.hasFile(upload), saved.isInPlace(upload)])
  expect(places.flat()).toEqual([false, true, false, false])
  expect((await world.verify()).map(({ problem }) => problem)).toEqual([undefined])
  cluster.setCopy(moved, 'retired')
  expect(await world.backUp()).toMatchObject({ point: { number: 1 }, leftOut: { inBucket: [] } })
})

test('runner: hours of work, while a runner with another lock deletes its packs: no point is listed', async () => {
  const world = new World()
  const { cluster, s3, simulation } = world
  world.change()
  world.putFile()
  const readFile = cluster.readFile.bind(cluster)
  cluster.readFile = async (...call) => {
    await simulation.sleep(2 * HOUR_MS)
    s3.objects.delete(world.names(/cells-000000/)[0]!)
    return readFile(...call)
  }
  await expect(world.backUp()).rejects.toThrow(/was withdrawn: .*cells-000000 is missing/)
  expect(world.names(/manifest/)).toEqual([])
})

test('runner: an upload id that is used again for another file: each point has its own content', async () => {
  const world = new World()
  const first = world.putFile()
  await world.backUp()
  world.cluster.deleteFile(first)
  world.cluster.putFile(Buffer.alloc(5_000, 'other'), first.upload)
  await world.backUp()
  await world.backUp({ isFull: true })
  await world.expectAllRestore()
})

test('runner: a file that only the record of a transaction names: is copied', async () => {
  const world = new World()
  const { cluster } = world
  const { upload, sha256, content } = world.putFile()
  cluster.set(fileKey(sha256), undefined)
  const about = { sha1: Buffer.alloc(20), references: 1, type: '', name: '', storedAtMs: 0 }
  const layout = { size: content.length, chunkBytes: 512 * 1024, upload, pieces: Buffer.alloc(32) }
  const writes = [[fileKey(sha256), [encodeFile({ ...layout, ...about }), 0, 0]]]
  cluster.set(Buffer.from('\xff\0cassiopeia-transactions\0node', 'latin1'), pack(['', '', writes]))
  await world.expectRestores((await world.backUp()).point)
})

test('runner: files in place: are not copied until they leave the bucket, or the option is dropped', async () => {
  const world = new World()
  const { cluster } = world
  const [staying, leaving, local] = [world.putFile(), world.putFile(), world.putFile()]
  cluster.setCopy(staying, 'stored')
  cluster.setCopy(leaving, 'stored')
  cluster.setCopy(local, 'copying')
  const places = async (leavesFilesInPlace: boolean) => {
    const { point } = await world.backUp({ leavesFilesInPlace })
    const saved = await world.open(point)
    const files = [staying, leaving, local]
    expect(files.every(({ upload }) => saved.hasFile(upload) !== saved.isInPlace(upload))).toBe(
      true,
    )
    return [point.number, ...files.map(({ upload }) => saved.isInPlace(upload))]
  }
  expect(await places(true)).toEqual([0, true, true, false])
  cluster.setCopy(leaving, 'retired')
  expect(await places(true)).toEqual([1, true, false, false])
  expect(await places(false)).toEqual([0, false, false, false])
})

test('runner: a bucket that stores a wrong byte, in any object: the run fails, and lists nothing', async () => {
  for (const object of [/cells-000000/, /uploads\//, /uploads-/, /manifest/]) {
    const world = new World()
    world.change()
    world.putFile()
    world.s3.onRequest = ({ key, method }) => {
      world.s3.faults.wrongWrites = Number(method === 'PUT' && object.test(key))
    }
    await expect(world.backUp()).rejects.toThrow(/does not return the bytes that it was given/)
    expect([world.names(/manifest/), world.cluster.openCuts]).toEqual([[], 0])
    world.s3.onRequest = undefined
    world.s3.faults = {}
    await world.expectRestores((await world.backUp()).point)
  }
})

test('runner: a damaged chain, or a damaged copy of a file: the next point does not need them', async () => {
  const world = new World()
  world.change()
  world.putFile()
  await world.backUp()
  world.s3.objects.delete(world.names(/cells-000000/)[0]!)
  world.s3.objects.get(world.names(/uploads\//)[0]!)![99]! ^= 1
  const { point, fullBecause } = await world.backUp()
  expect(fullBecause).toMatch(/damaged: .*cells-000000 is missing/)
  await world.expectRestores(point)
  expect(world.overwritten).toEqual([])
})

test('runner: another key, or none: is refused, unless a new chain is asked for', async () => {
  const world = new World()
  world.putFile()
  await world.backUp()
  world.key = null
  await expect(world.backUp()).rejects.toThrow(/is encrypted, and no key was given/)
  world.key = Buffer.from('another key')
  await expect(world.backUp()).rejects.toThrow(/the key is wrong/)
  const { point, deleted } = await world.backUp({ isFull: true, keepMs: DAY_MS })
  await world.expectRestores(point)
  expect(deleted?.problem?.message).toMatch(/an older restore point may need the copies of files/)
  expect(world.names(/uploads\//)).toHaveLength(2)
})

test('runner: a full restore that has begun, before or after the cut: no point is saved', async () => {
  const world = new World()
  world.cluster.afterCut = () => (world.cluster.isBeingRestored = true)
  await expect(world.backUp()).rejects.toThrow(/is being restored/)
  await expect(world.backUp()).rejects.toThrow(/is being restored/)
  const { snapshots, openCuts } = world.cluster
  expect([world.names(/^/), snapshots.size, openCuts]).toEqual([[], 1, 0])
})
