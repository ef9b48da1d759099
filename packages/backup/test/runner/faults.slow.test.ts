import { CassioError } from '@cassiopeia/protocol'
import { testSeeds } from '../../../../test/seed'
import { byTier, deepTest } from '../../../../test/tiers'
import type { SavedBackup } from '../../src/runner/runner'
import { runSchedule } from '../../src/runner/schedule'
import { HOUR_MS, World } from './world'

test('runner: killed at every request: listed points are complete, and the next run tidies up', async () => {
  let kills = 0
  for (let isDone = false; !isDone; kills += byTier(3, 1)) {
    const world = new World()
    const { cluster, s3, simulation } = world
    const options = { keepMs: HOUR_MS, isFull: true, packBytes: 4_000 }
    const old = world.putFile()
    for (const isFull of [true, false, true]) {
      world.change(3)
      await world.backUp({ ...options, isFull })
      if (!isFull) cluster.deleteFile(old)
    }
    await simulation.advance(2 * HOUR_MS)
    world.putFile()
    const { process, runner } = world.start(options)
    let requests = 0
    s3.onRequest = () => {
      if (requests++ === kills) process.kill()
    }
    await world.run(async () => {
      void runner.backUp(options).then(() => (isDone = true))
      await simulation.sleep(60_000)
    })
    await world.expectAllRestore()
    cluster.expireLock()
    const copied = world.names(/uploads\//).length === 2 || cluster.snapshots.size > 4
    const readBefore = cluster.fileBytesRead
    await world.backUp(options)
    if (copied) expect(cluster.fileBytesRead).toBe(readBefore)
    await simulation.advance(2 * HOUR_MS)
    await world.backUp(options)
    const points = await world.expectAllRestore()
    const others = world.names(/^/).filter((name) => !points.some((p) => name.startsWith(p.name)))
    expect([kills, points.length, others.length, world.overwritten]).toEqual([kills, 2, 1, []])
  }
  expect(kills).toBeGreaterThan(20)
})

deepTest(
  'runner: paused for hours at every request, while another one goes on: it does no harm',
  async () => {
    let pauses = 0
    for (let wasPaused = true; wasPaused; pauses += byTier(3, 1)) {
      const world = new World()
      const { cluster, s3, simulation } = world
      const options = { keepMs: 1, isFull: pauses % 2 === 0, packBytes: 4_000 }
      world.putFile()
      world.change(3)
      await world.backUp(options)
      world.putFile()
      world.change(3)
      const { process, runner } = world.start(options)
      let requests = 0
      let resume = () => {}
      s3.onRequest = () => {
        if (requests++ !== pauses >> 1) return undefined
        process.pause()
        return new Promise((resolve) => (resume = resolve))
      }
      let stale: Promise<unknown>
      await world.run(async () => {
        stale = runner.backUp(options).catch((error: CassioError) => error.code)
        await simulation.sleep(60_000)
      })
      wasPaused = process.paused || pauses % 2 === 1
      s3.onRequest = undefined
      cluster.expireLock()
      let latest: SavedBackup
      for (const isFull of [true, true, false]) {
        world.putFile()
        latest = await world.backUp({ ...options, isFull })
        await simulation.advance(2 * HOUR_MS)
      }
      await world.run(() => {
        resume()
        if (process.paused) process.resume()
        return stale
      })
      expect((await world.expectAllRestore()).at(-1)).toEqual(latest!.point)
    }
    expect(pauses).toBeGreaterThan(20)
  },
)

/** Runs schedules in several processes while the data changes. @returns what they have logged. */
async function schedules(world: World, runners: number, minutes: number, each = (_: number) => {}) {
  const stop = new AbortController()
  const log: string[] = []
  await world.run(async () => {
    const schedule = () => {
      const { runner, ports } = world.start({ everyMs: 60_000, packBytes: 4_000 })
      return runSchedule(runner, ports, {
        everyMs: 60_000,
        signal: stop.signal,
        onSaved: () => void log.push('saved'),
        onSkipped: () => {},
        onFailure: ({ code }) => void log.push(code),
      })
    }
    const changing = async () => {
      for (let minute = 0; minute < minutes; minute++) {
        each(minute)
        world.change(3)
        if (minute % 4 === 0) world.putFile()
        await world.simulation.sleep(59_900)
      }
      stop.abort()
    }
    await Promise.all([changing(), ...Array.from({ length: runners }, schedule)])
  })
  return log
}

test('schedule: two runners: take one point at each interval between them', async () => {
  const world = new World()
  world.s3.faults.delayMsMax = 50
  expect(await schedules(world, 2, 10)).toEqual(Array(10).fill('saved'))
  expect((await world.expectAllRestore()).map(({ number }) => number)).toEqual([
    ...Array(10).keys(),
  ])
  expect(world.cluster.reports[0]).toEqual({ to: 's3://acme', everyMs: 60_000 })
})

testSeeds(
  'schedule: a faulty bucket, an absent cluster, lost locks: it goes on',
  byTier(1, 3),
  async (seed) => {
    const world = new World(seed)
    const { cluster, s3 } = world
    const faults = { errors: 0.05, lostAnswers: 0.05, wrongWrites: 0.02, wrongReads: 0.02 }
    const log = await schedules(world, 2, 24, (minute) => {
      s3.faults = minute >= 20 ? {} : { ...faults, delayMsMax: 2_000, isDown: minute >> 2 === 2 }
      cluster.failure = minute === 0 ? new CassioError('CASSIO_CONNECTION', 'not yet') : undefined
      if (minute % 3 === 0) cluster.expireLock({ isNoticed: minute % 2 === 0 })
    })
    expect(log).toEqual(expect.arrayContaining(['CASSIO_CONNECTION', 'CASSIO_BUCKET_UNAVAILABLE']))
    expect(log.slice(-2)).toEqual(['saved', 'saved'])
    await world.expectAllRestore()
    expect(cluster.openCuts).toBe(0)
  },
)

test('schedule: refused credentials: end it at the start, but not after it has worked', async () => {
  const world = new World()
  const expire = () => (world.s3.faults = { expiredKeys: ['simulated'] })
  const log = await schedules(world, 1, 3, (minute) => minute === 1 && expire())
  expect(new Set(log)).toEqual(new Set(['saved', 'CASSIO_BUCKET_REFUSED']))
  await expect(schedules(world, 1, 3)).rejects.toMatchObject({ code: 'CASSIO_BUCKET_REFUSED' })
})

test('schedule: the machine sleeps past the next backup: takes it soon after waking', async () => {
  const world = new World()
  const { simulation, cluster } = world
  const { runner, ports, process } = world.start()
  const [stop, ignore] = [new AbortController(), () => {}]
  const events = { onSaved: ignore, onSkipped: ignore, onFailure: ignore }
  await world.run(async () => {
    void runSchedule(runner, ports, { everyMs: 12 * HOUR_MS, signal: stop.signal, ...events })
    await simulation.sleep(HOUR_MS)
    process.suspend('wall')
    await simulation.sleep(30 * HOUR_MS)
    process.wake()
    await simulation.sleep(HOUR_MS / 10)
    stop.abort()
  })
  expect(cluster.snapshots.size).toBe(2)
})
