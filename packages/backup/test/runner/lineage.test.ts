import { choosePoint, type SavedBackup } from '../../src'
import { isInOwnPast } from '../../src/runner/lineage'
import type { ModelCluster } from './model-cluster'
import { DAY_MS, HOUR_MS, World } from './world'

/** A cluster with one point, and its twin from that time. */
async function twins(): Promise<[World, ModelCluster, ModelCluster]> {
  const world = new World()
  world.change(3)
  world.putFile()
  await world.backUp()
  return [world, world.cluster, world.cluster.twin()]
}

function saveOf(world: World, cluster: ModelCluster, options = {}): Promise<SavedBackup> {
  world.cluster = cluster
  world.change(3)
  return world.backUp(options)
}

async function expectOwnPoints(world: World, { point }: SavedBackup, cluster: ModelCluster) {
  for (const each of await world.repository.points(point.line)) {
    await world.run(() => world.expectRestores(each, cluster))
  }
}

test('lineage: a stale twin with a short --keep: gets a line of its own, and deletes only there', async () => {
  const [world, survivor, stale] = await twins()
  const own = await saveOf(world, survivor)
  const before = world.names(/^/)
  const first = await saveOf(world, stale, { keepMs: 1 })
  expect(first).toMatchObject({ point: { line: `${stale.id}.2`, number: 0 }, twin: own.point })
  for (let day = 0; day < 2; day++) {
    await world.simulation.advance(DAY_MS)
    expect(await saveOf(world, stale, { keepMs: 1 })).toMatchObject({ twin: undefined })
  }
  expect(world.names(/^[^/.]+\//)).toEqual(before)
  expect(await world.repository.points(first.point.line)).toHaveLength(2)
  expect((await saveOf(world, survivor)).point.line).toBe(survivor.id)
  await expectOwnPoints(world, own, survivor)
  await expectOwnPoints(world, first, stale)

  const { repository } = world
  await expect(choosePoint(repository, { cluster: 'c1' })).rejects.toThrow(/c1\.1 \(until.*c1\.2 /)
  expect((await choosePoint(repository, { cluster: 'c1.1' })).line).toBe(survivor.id)
  expect((await choosePoint(repository, { cluster: 'c1.2' })).line).toBe(first.point.line)
})

test("lineage: a twin's recent point: does not count for the schedule", async () => {
  const [world, original, clone] = await twins()
  await saveOf(world, clone)
  world.cluster = original
  const done = await world.run(() => world.start().runner.backUp({ unlessWithinMs: HOUR_MS }))
  expect(done).toMatchObject({ point: { line: `${original.id}.2` } })
})

test('lineage: a twin saves a point during any request of a run: no line has points of both', async () => {
  for (let at = 0, isMet = true; isMet; at += 2) {
    const [world, original, clone] = await twins()
    const { runner } = world.start({ packBytes: 4_000 })
    world.change(3)
    let [requests, other] = [0, undefined as Promise<SavedBackup> | undefined]
    world.s3.onRequest = async () => {
      if (requests++ !== at) return
      world.cluster = clone
      world.change(3)
      other = world.start({ packBytes: 4_000 }).runner.backUp()
      await other
    }
    await expectOwnPoints(world, await world.run(() => runner.backUp()), original)
    isMet = other !== undefined
    if (other !== undefined) await expectOwnPoints(world, await other, clone)
    else expect(at).toBeGreaterThan(10)
  }
})

test('lineage: points without a report, as while the voters are away: the chain goes on', async () => {
  const [world, cluster] = await twins()
  cluster.report = async () => {}
  for (const number of [1, 2]) {
    expect((await saveOf(world, cluster)).point).toMatchObject({ line: cluster.id, number })
  }
})

test('lineage: points that could not be noted, as those of 0.4.0: the chain goes on', async () => {
  const world = new World()
  for (const [number, keepsHistory] of [false, true, false, true].entries()) {
    world.cluster.keepsHistory = keepsHistory
    const { point, manifest } = await saveOf(world, world.cluster)
    expect([point.number, manifest.lineage !== undefined]).toEqual([number, keepsHistory])
  }
})

test('lineage: the survivor cannot note its points, as with full disks: a twin leaves them alone', async () => {
  const [world, survivor, stale] = await twins()
  await saveOf(world, survivor)
  survivor.keepsHistory = false
  for (const isFull of [true, true, false]) await saveOf(world, survivor, { isFull })
  expect((await saveOf(world, stale, { keepMs: 1 })).point.line).toBe(`${stale.id}.2`)
  survivor.keepsHistory = true
  expect((await saveOf(world, survivor)).point).toMatchObject({ line: survivor.id, number: 2 })
})

test('lineage: a twin with another key: is refused, and with --full gets its own line', async () => {
  const [world, original, clone] = await twins()
  await saveOf(world, original)
  world.key = Buffer.from('the key of the staging cluster')
  await expect(saveOf(world, clone)).rejects.toThrow(/the key is wrong/)
  expect((await saveOf(world, clone, { isFull: true })).point.line).toBe(`${clone.id}.2`)
})

test.each([
  [{ manifest: {}, followsUnknown: true, isReported: false }, false],
  [{ manifest: { lineage: { nodes: [], members: [] } }, isReported: true }, false],
  [{ manifest: {}, isReported: false }, true],
  [{ manifest: undefined, isReported: true }, true],
  [{ manifest: undefined, isReported: false }, false],
])('lineage: a point that was not noted, with %j: is in the own past: %s', (evidence, isOwn) => {
  expect(isInOwnPast(evidence)).toBe(isOwn)
})

test('runner: the volume is not mounted: it writes nothing, unless it is to start over', async () => {
  const [world] = await twins()
  const mounted = new Map(world.s3.objects)
  world.s3.objects.clear()
  for (const isFull of [false, true]) {
    await expect(world.backUp({ isFull })).rejects.toMatchObject({
      message: expect.stringMatching(/has no backups of this cluster, but one was saved/),
      advice: expect.stringMatching(/mounted.*--start-over/),
    })
  }
  expect(world.names(/^/)).toEqual([])
  const { point } = await world.backUp({ startsOver: true })
  world.s3.objects.clear()
  for (const [name, bytes] of mounted) world.s3.objects.set(name, bytes)
  expect((await world.backUp()).vanishedAtMs).toBe(point.takenAtMs)
})
