import { openBucket } from '@cassiopeia/bucket'
import { CassioError } from '@cassiopeia/protocol'
import { checkPoints, choosePoint, Repository, RepositorySource, Runner } from '../../src'
import { EPOCH_MS, ModelCluster } from '../runner/model-cluster'
import { all, DAY_MS, HOUR_MS, KEY, World } from '../runner/world'

const keepMs = 3 * DAY_MS

/** Saves two points on each day. Each day has a file of its own. */
async function days(world: World, count: number): Promise<void> {
  for (let day = 0; day < count; day++) {
    const file = world.putFile()
    for (let half = 0; half < 2; half++) {
      world.change(3)
      await world.backUp({ keepMs })
      await world.simulation.advance(DAY_MS / 2)
    }
    world.cluster.deleteFile(file)
  }
}

async function daysKept(world: World, cluster = world.cluster): Promise<number[]> {
  const points = await world.expectAllRestore(cluster)
  return points.map(({ takenAtMs }) => Math.round((2 * (takenAtMs - EPOCH_MS)) / DAY_MS) / 2)
}

test('retention: daily chains: whole ones go with their files, and each time within --keep has a point', async () => {
  const world = new World()
  world.putFile()
  await days(world, 6)
  expect(await daysKept(world)).toEqual([2, 2.5, 3, 3.5, 4, 4.5, 5, 5.5])
  expect(world.names(/uploads\//)).toHaveLength(5)
})

test('retention: a month without backups: the last chain before stays', async () => {
  const world = new World()
  await days(world, 2)
  await world.simulation.advance(30 * DAY_MS)
  await days(world, 1)
  expect(await daysKept(world)).toEqual([1, 1.5, 32, 32.5])
})

test("retention: the cluster's clock jumps ahead, and then far back: no point is deleted or hidden", async () => {
  const world = new World()
  await days(world, 3)
  const points = await world.repository.points(world.cluster.id)
  for (const days of [100, 100, -100]) {
    world.cluster.skewMs = days * DAY_MS
    const { point, clockAheadMs } = await world.backUp({ keepMs, isFull: true })
    expect(Math.round(clockAheadMs / DAY_MS)).toBe(days)
    points.push(point)
  }
  expect(await world.expectAllRestore()).toEqual(points)
  for (const point of points) {
    expect(await choosePoint(world.repository, { atMs: point.takenAtMs })).toEqual(point)
  }
  expect(await choosePoint(world.repository)).toEqual(points.at(-1))
})

test("--at: a single node's clock was behind: the plan proposes a point that both clocks put before", async () => {
  const world = new World()
  const { point: good } = await world.backUp()
  await world.simulation.advance(2 * HOUR_MS)
  world.cluster.skewMs = -HOUR_MS
  const { point: late } = await world.backUp()
  const open = async (atMs: number) => {
    const source = new RepositorySource(world.repository, {
      ...{ ports: world.start().ports, scratch: world.scratch, choice: '', atMs, isReadOnly: true },
      chooseLine: () => Promise.reject(new Error('there is only one')),
    })
    return [(await source.open(undefined)).name, ...source.proposals.map(({ about }) => about)]
  }
  expect(await open(late.takenAtMs + HOUR_MS / 2)).toEqual([good.name, 'time'])
  for (const ms of [0, 2 * HOUR_MS]) expect(await open(late.takenAtMs + ms)).toEqual([late.name])
})

test('retention: a listing that lacks the new point, or a parent: their files stay', async () => {
  for (const hidden of [/\/000002-[^/]+\/000000-/, /\/000001-[^/]+\/000001-/]) {
    const world = new World()
    const { cluster, s3 } = world
    await world.backUp()
    const file = world.putFile()
    await world.backUp()
    cluster.deleteFile(file)
    await world.backUp()
    // A run that fails has copied a file, which only the new point will name.
    world.putFile()
    cluster.afterCut = () => cluster.expireLock()
    await expect(world.backUp()).rejects.toThrow(/lost its lock/)
    cluster.afterCut = undefined
    const objects = new Map<string, Buffer>()
    s3.onRequest = ({ key }) => {
      if (key !== '' || world.names(/manifest/).length < 4) return
      for (const name of world.names(hidden)) {
        objects.set(name, s3.objects.get(name)!)
        s3.objects.delete(name)
      }
    }
    const { deleted } = await world.backUp({ keepMs, isFull: true })
    for (const [name, bytes] of objects) s3.objects.set(name, bytes)
    expect(await world.expectAllRestore()).toHaveLength(4)
    expect(deleted).toMatchObject({ objects: 0, problem: expect.any(Error) })
  }
})

test('retention: a new, empty cluster after a disaster: the old backups stay, and restore asks', async () => {
  const world = new World()
  const old = world.cluster
  await days(world, 2)
  world.s3.objects.set('notes/read-me.txt', Buffer.of(1)).set(`${old.id}/mine`, Buffer.of(1))
  const before = world.names(/^/)
  world.cluster = new ModelCluster(world.simulation, 'd2'.repeat(16))
  await days(world, 6)
  expect(world.names(/^(?!d2)/)).toEqual(before)
  expect(await daysKept(world, old)).toEqual([0, 0.5, 1, 1.5])
  const { repository } = world
  await expect(choosePoint(repository)).rejects.toThrow(/cluster c1.* \(until .*\) and cluster d2/)
  await expect(choosePoint(repository, { cluster: 'e' })).rejects.toThrow(/no backup of cluster e/)
  const points = await repository.points(old.id)
  const at = (atMs?: number) => choosePoint(repository, { cluster: 'C1', atMs })
  expect(await at()).toEqual(points[3])
  expect(await at(points[2]!.takenAtMs)).toEqual(points[2])
  expect(await at(points[2]!.takenAtMs - 1)).toEqual(points[1])
  await expect(at(EPOCH_MS - 1)).rejects.toThrow(/the oldest is from 2025-01-01T00:00:00Z/)
  expect(await choosePoint(repository, { name: points[1]!.name })).toEqual(points[1])
  await expect(choosePoint(repository, { name: '../x' })).rejects.toThrow(/has no restore point/)
})

test('retention: a bucket that refuses deletes: backups go on, and a later one catches up', async () => {
  const world = new World()
  world.s3.faults.refusesDeletes = true
  await days(world, 5)
  const { deleted } = await world.backUp({ keepMs })
  expect(deleted).toMatchObject({ objects: 0, problem: { code: 'CASSIO_BUCKET_REFUSED' } })
  expect(await daysKept(world)).toHaveLength(11)
  world.s3.faults = {}
  await world.simulation.advance(HOUR_MS)
  expect((await world.backUp({ keepMs, isFull: true })).deleted).toMatchObject({ chains: 2 })
})

test('retention: a full backup that cannot be read back, or no --keep: nothing is deleted', async () => {
  const world = new World()
  await days(world, 3)
  await world.simulation.advance(10 * DAY_MS)
  const before = world.names(/^/)
  world.s3.faults.wrongWrites = 1
  await expect(world.backUp({ keepMs })).rejects.toMatchObject({ code: 'CASSIO_CORRUPT' })
  world.s3.faults = {}
  await world.backUp()
  expect(world.names(/^/)).toEqual(expect.arrayContaining(before))
})

test('retention: a full disk and a shorter --keep: expired chains and their files go, and the run ends', async () => {
  const world = new World()
  const { cluster, simulation } = world
  const { ports, disk } = simulation.process('cron')
  const repository = new Repository(openBucket('/backup', ports), ports.random)
  const night = async (keepMs: number) => {
    await simulation.advance(DAY_MS)
    for (const file of cluster.files.values()) cluster.deleteFile(file)
    world.putFile(20_000)
    return world.run(() => new Runner(cluster, repository, ports, { keepMs }).backUp())
  }
  disk.faults.quotaBytes = 95_000
  for (let i = 0; i < 4; i++) await night(14 * DAY_MS)
  await expect(night(14 * DAY_MS)).rejects.toMatchObject({
    advice: expect.stringContaining('a shorter --keep'),
  })
  expect(await world.run(() => repository.points(cluster.id))).toHaveLength(4)

  expect((await night(DAY_MS)).deleted).toMatchObject({ chains: 3 })

  const checked = await world.run(() =>
    all(checkPoints(repository, cluster.id, { readsAll: true })),
  )
  expect(checked.map(({ problem }) => problem)).toEqual([undefined, undefined])
})

test('retention: a write fails while the newest chain is damaged: the older ones stay', async () => {
  const world = new World()
  await days(world, 3)
  world.s3.objects.delete(world.names(/\/000003-[^/]+\/000000-.*cells-000000/)[0]!)
  const before = world.names(/^/)
  const { ports } = world.simulation.process('full')
  const bucket = openBucket('s3://acme', ports, world.s3)
  bucket.put = () => Promise.reject(new CassioError('CASSIO_BUCKET_REFUSED', 'over its quota'))
  const repository = new Repository(bucket, ports.random, { key: KEY })
  const runner = new Runner(world.cluster, repository, ports, { keepMs: 1 })
  await expect(world.run(() => runner.backUp())).rejects.toThrow('over its quota')
  expect(world.names(/^/)).toEqual(before)
})

test('retention: a point that is being restored: stays for days, and a day after an interruption', async () => {
  const world = new World()
  await days(world, 1)
  const { ports } = world.simulation.process('restore')
  const source = new RepositorySource(world.repository, {
    ...{ ports, scratch: world.scratch, choice: '' },
    chooseLine: () => Promise.reject(new Error('there is only one')),
  })
  await world.run(() => source.open(undefined))
  await days(world, 5)
  expect((await daysKept(world)).slice(0, 3)).toEqual([0, 0.5, 2])
  await source.close(true)
  await days(world, 1)
  expect((await daysKept(world))[0]).toBe(0)
  await days(world, 1)
  expect([(await daysKept(world))[0], world.names(/reading/)]).toEqual([4, []])
})

test('retention: a restore begins during a backup that takes two days: its point stays', async () => {
  const world = new World()
  await days(world, 2)
  const { ports } = world.simulation.process('restore')
  const source = new RepositorySource(world.repository, {
    ...{ ports, scratch: world.scratch, choice: '', atMs: EPOCH_MS + HOUR_MS },
    chooseLine: () => Promise.reject(new Error('there is only one')),
  })
  const note = world.cluster.note.bind(world.cluster)
  world.cluster.note = async (point) => {
    await world.simulation.sleep(2 * DAY_MS)
    await source.open(undefined)
    return note(point)
  }
  await world.backUp({ keepMs: HOUR_MS })
  expect([(await daysKept(world))[0], world.names(/reading/).length]).toEqual([0, 1])
  await source.close()
})

test('retention: later points lack a keyspace: its last chain stays until it is saved again', async () => {
  const world = new World()
  const { cluster } = world
  const cache = [{ name: 'cache', id: 257, replicationFactor: 1 }]
  cluster.keyspaces = cache
  await days(world, 2)
  Object.assign(cluster, { keyspaces: [], lacking: cache })
  await days(world, 6)
  expect((await daysKept(world)).slice(0, 3)).toEqual([1, 1.5, 4])
  Object.assign(cluster, { keyspaces: cache, lacking: undefined })
  await days(world, 4)
  expect((await daysKept(world))[0]).toBe(8)
})

test.each([true, false])(
  'retention: all objects are archived: backups go on, and the old chains expire (full: %s)',
  async (isFull) => {
    const world = new World()
    await days(world, 2)
    const archived = world.names(/^/)
    for (const name of archived) world.s3.archived.add(name)
    const { point, fullBecause } = await world.backUp({ keepMs, isFull })
    expect(fullBecause).toMatch(isFull ? /asked/ : /InvalidObjectState/)
    expect(point.line).toBe(world.cluster.id)
    await world.run(() => world.expectRestores(point))
    await days(world, 5)
    expect(world.names(/^/).filter((name) => archived.includes(name))).toEqual([])
    await world.expectAllRestore()
  },
)

test.each(['damaged', 'under a former key'])(
  'retention: later points lack a keyspace, and a manifest is %s: its last chain stays',
  async (fault) => {
    const world = new World()
    const cache = [{ name: 'cache', id: 257, replicationFactor: 1 }]
    world.cluster.keyspaces = cache
    const { point } = await world.backUp()
    Object.assign(world.cluster, { keyspaces: [], lacking: cache })
    if (fault !== 'damaged') world.key = Buffer.alloc(64, 'new')
    for (let day = 1; day <= 5; day++) {
      await world.simulation.advance(DAY_MS)
      const { name } = (await world.backUp({ keepMs, isFull: true })).point
      if (fault === 'damaged' && day === 1) world.s3.objects.set(`${name}/manifest`, Buffer.of(1))
    }
    world.key = KEY
    await world.run(() => world.expectRestores(point))
  },
)
