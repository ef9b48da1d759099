import { Simulation } from '@cassiopeia/env'
import { type CassioError, compareStamps, STAMP_BYTES, stampMs } from '@cassiopeia/protocol'
import { ClockWatch } from '../../../src/base/clock/clock-watch'
import { Stamper } from '../../../src/base/clock/stamper'

const TOLERANCE_MS = 10_000
const YEAR_MS = 365 * 24 * 3_600_000

class World {
  readonly simulation: Simulation
  readonly process
  readonly fatal: CassioError[] = []
  /** The highest repair cutoff. */
  closedMs = 0
  watch!: ClockWatch
  stamper!: Stamper
  private last = Buffer.alloc(STAMP_BYTES)

  constructor(
    seed: number,
    private readonly peers: number,
  ) {
    this.simulation = new Simulation({ seed })
    this.process = this.simulation.process('node')
  }

  async open(newestMs = 0, restAfterMs?: number): Promise<void> {
    const { simulation, process, peers, fatal } = this
    const { ports } = process
    this.watch = new ClockWatch(peers, TOLERANCE_MS)
    const options = {
      tag: Buffer.alloc(8, 1),
      reserveAheadMs: 1_000,
      restAfterMs,
      clockAheadMaxMs: TOLERANCE_MS,
      clockWatch: this.watch,
      newestMs,
      closedMs: () => this.closedMs,
    }
    await simulation.run(ports.disk.makeDirectory('/data'))
    const opening = Stamper.open('/data/clock', options, ports, (error) => fatal.push(error))
    this.stamper = await simulation.run(opening)
  }

  /** The peers' clocks are right, and off from this node's by `ms`. */
  hear(ms = 0): void {
    const wallMs = this.wallMs + ms
    for (let i = 0; i < this.peers; i += 1) {
      this.stamper.onPeerClocks(`peer-${i}`, { wallMs, stampTimeMs: wallMs })
    }
  }

  get wallMs(): number {
    return this.process.ports.clock.wallMs()
  }

  get code(): string | undefined {
    return this.stamper.refusal()?.code
  }

  /** Gives a stamp, which must be above all before it. @returns by how much it is ahead of the wall clock. */
  stamp(): number {
    const stamp = Buffer.alloc(STAMP_BYTES)
    expect(this.code).toBeUndefined()
    expect(this.stamper.stamp(stamp, 0)).toBe(true)
    expect(compareStamps(stamp, 0, this.last, 0)).toBeGreaterThan(0)
    this.last = stamp
    return stampMs(stamp, 0) - this.wallMs
  }
}

async function opened(seed: number, peers = 0): Promise<World> {
  const world = new World(seed, peers)
  await world.open()
  return world
}

describe('stamper', () => {
  test('stamper: its clock alone jumps ahead: stamps follow gradually', async () => {
    const world = await opened(1, 2)
    world.process.skewClock(3_000)
    world.hear(-3_000)
    await world.simulation.advance(1_000)
    expect(world.stamp()).toBeCloseTo(-2_850, -1)
    expect(world.stamper.hybridMs - world.wallMs).toBeCloseTo(-2_850, -1)
    await world.simulation.advance(29_000)
    expect(world.stamp()).toBe(0)
  })

  test('stamper: two of five clocks jump far ahead, and two are silent: no stamps', async () => {
    const world = await opened(1, 4)
    world.process.skewClock(60_000)
    for (const wallMs of [world.wallMs, world.wallMs - 60_000]) {
      world.stamper.onPeerClocks(`peer-${wallMs}`, { wallMs, stampTimeMs: wallMs })
    }
    expect(world.code).toBe('CASSIO_STAMP_AHEAD')
  })

  test('stamper: its clock jumps far ahead, and most of the way back: the rest is slewed', async () => {
    const world = await opened(1, 2)
    world.process.skewClock(60_000)
    world.hear(-60_000)
    world.process.skewClock(-57_000)
    world.hear(-3_000)
    await world.simulation.advance(1_000)
    expect(world.stamp()).toBeCloseTo(-2_850, -1)
  })

  test.each([0, 2])('stamper: %d peers, none behind after a jump: no slewing', async (peers) => {
    const world = await opened(1, peers)
    world.process.skewClock(3_000)
    world.hear()
    await world.simulation.advance(500)
    expect(world.stamp()).toBe(0)
  })

  test('stamper: a reservation from before a sleep is granted after it: the stamp is not that old', async () => {
    const world = new World(1, 0)
    await world.open(0, 5_000)
    const { simulation, stamper } = world
    const { reserved } = stamper as unknown as { reserved: { extend(): Promise<void> } }
    let endSync = () => {}
    jest.spyOn(reserved, 'extend').mockReturnValueOnce(new Promise((done) => (endSync = done)))
    await simulation.advance(60_000)
    const stamp = Buffer.alloc(STAMP_BYTES)
    const write = (): unknown => stamper.stamp(stamp, 0) || stamper.whenReady(write)
    const wokenMs = world.wallMs
    write()
    endSync()
    await simulation.advance(500)
    expect(stampMs(stamp, 0)).toBeGreaterThanOrEqual(Math.floor(wokenMs))
  })

  test.each([0, 250])(
    'stamper: %d ms after a sleep: the stamp is not as old as the sleep',
    async (ms) => {
      const world = await opened(1)
      const { simulation, stamper, process } = world
      await simulation.advance(1_000)
      const { reserved } = stamper as unknown as { reserved: { extend(): Promise<void> } }
      let endSync = () => {}
      jest.spyOn(reserved, 'extend').mockReturnValueOnce(new Promise((done) => (endSync = done)))
      const wallMs = process.ports.clock.wallMs.bind(process.ports.clock)
      jest.spyOn(process.ports.clock, 'wallMs').mockImplementation(() => wallMs() + 480_000)
      const wokenMs = world.wallMs
      await simulation.advance(ms)
      const stamp = Buffer.alloc(STAMP_BYTES)
      const write = (): unknown => stamper.stamp(stamp, 0) || stamper.whenReady(write)
      write()
      endSync()
      await simulation.advance(500)
      expect(stampMs(stamp, 0)).toBeGreaterThanOrEqual(Math.floor(wokenMs))
    },
  )

  test('stamper: a script has run for two seconds: its stamp need not wait', async () => {
    const world = await opened(1)
    const { clock } = world.process.ports
    await world.simulation.advance(1_000)
    jest.spyOn(clock, 'wallMs').mockReturnValue(clock.wallMs() + 2_000)
    expect(world.stamper.stamp(Buffer.alloc(STAMP_BYTES), 0)).toBe(true)
  })

  test('stamper: the disk is full: it refuses, and resumes once there is space', async () => {
    const world = await opened(1)
    const { simulation, process } = world
    await simulation.advance(1_000)
    process.disk.faults.quotaBytes = 0
    await simulation.advance(3_000)
    // There is room for some minutes.
    world.stamp()
    await simulation.advance(300_000)
    expect(world.code).toBe('CASSIO_DISK_FULL')
    process.disk.faults.quotaBytes = Number.POSITIVE_INFINITY
    await simulation.advance(1_000)
    expect([world.code, world.fatal]).toEqual([undefined, []])
    world.stamp()
  })

  test('stamper: its user has used up a quota: the same as a full disk', async () => {
    const { simulation, process, fatal, stamper } = await opened(1)
    const open = jest.spyOn(process.ports.disk, 'open')
    open.mockRejectedValue(Object.assign(new Error('EDQUOT'), { code: 'EDQUOT' }))
    await simulation.advance(300_000)
    expect([stamper.refusal()?.code, fatal]).toEqual(['CASSIO_DISK_FULL', []])
  })

  test('stamper: any other failure of the disk is final', async () => {
    const { simulation, process, fatal } = await opened(2)
    process.disk.faults.syncFailProbability = 1
    await simulation.advance(3_000)
    expect(fatal.map(({ code }) => code)).toEqual(['CASSIO_STORAGE'])
  })

  test.each([38_000, -38_000])(
    'stamper: its clock jumps by %d ms: no stamps until it is corrected and peers confirm it',
    async (ms) => {
      const world = await opened(3, 2)
      world.hear()
      expect(world.code).toBeUndefined()
      world.process.skewClock(ms)
      expect(world.code).toBe('CASSIO_STAMP_AHEAD')
      await world.simulation.advance(20_000)
      expect(world.code).toBe('CASSIO_STAMP_AHEAD')
      world.hear(-ms)
      expect(world.code).toBe('CASSIO_STAMP_AHEAD')
      expect(world.stamper.clockProblem).toMatchObject({ aheadMs: ms, refuses: 'all' })
      world.process.skewClock(-ms)
      expect(world.code).toBe('CASSIO_STAMP_AHEAD')
      world.hear()
      expect([world.code, world.stamper.clockProblem]).toEqual([undefined, undefined])
    },
  )

  test('stamper: a clock that is ahead or unconfirmed: does not advance the time', async () => {
    const world = await opened(4, 2)
    const { stamper, process, simulation } = world
    expect(stamper.passedMs).toBe(0)
    world.hear()
    expect(stamper.passedMs).toBe(world.wallMs)
    process.skewClock(YEAR_MS)
    await simulation.advance(5_000)
    expect(stamper.passedMs).toBeLessThanOrEqual(world.wallMs - YEAR_MS)
    expect(stamper.passedMs).toBeGreaterThan(world.wallMs - YEAR_MS - 100)
    world.hear(-YEAR_MS)
    expect(stamper.passedMs).toBeLessThanOrEqual(world.wallMs - YEAR_MS)
    process.skewClock(-YEAR_MS - 3_600_000)
    world.hear(3_600_000)
    expect(stamper.passedMs).toBe(world.wallMs)
  })

  test("stamper: just started: waits for peers' clocks, unless none answers for a long time", async () => {
    const world = await opened(5, 2)
    expect(world.code).toBe('CASSIO_STAMP_AHEAD')
    await world.simulation.advance(10_200)
    world.stamp()
  })

  // All writes were refused until real time had caught up.
  test.each([3_600_000, 13 * YEAR_MS])(
    "stamper: a single node's clock was %d ms ahead and is corrected: continues, after a crash too",
    async (ms) => {
      const world = await opened(6)
      world.process.skewClock(ms)
      await world.simulation.advance(1_000)
      world.stamp()
      world.process.skewClock(-ms)
      expect(world.stamp()).toBeGreaterThan(ms - 2_000)
      await world.simulation.advance(10_000)
      // It moves, so that what is a while old can be told from what is new; and lets real time catch up.
      expect(world.stamp()).toBeLessThan(ms - 3_000)
      world.process.kill()
      world.process.restart()
      await world.open()
      expect(world.stamp()).toBeGreaterThan(ms - 10_000)
      await world.simulation.run(world.stamper.close())
    },
  )

  test('stamper: its clock was ahead and is set right: it waits until the others follow', async () => {
    const world = await opened(7, 2)
    const { stamper, process, simulation } = world
    const aheadMs = 3_600_000
    process.skewClock(aheadMs)
    // As its own are: they were on one machine.
    world.hear()
    await simulation.advance(1_000)
    world.stamp()
    process.skewClock(-aheadMs)
    world.hear()
    expect(world.code).toBe('CASSIO_STAMP_AHEAD')
    const followers = new World(8, 2)
    await followers.open()
    const { wallMs } = followers
    followers.hear()
    followers.stamper.onPeerClocks('peer-0', { wallMs, stampTimeMs: wallMs + aheadMs })
    const followed = followers.stamper.reading
    expect(followed.stampTimeMs - followed.wallMs).toBe(aheadMs)
    for (const peer of ['peer-0', 'peer-1']) {
      stamper.onPeerClocks(peer, { wallMs: world.wallMs, stampTimeMs: world.wallMs + aheadMs })
    }
    expect(world.stamp()).toBeGreaterThan(aheadMs - 2_000)
  })

  test('stamper: a clock that is wrong at the start: nothing of it is kept', async () => {
    const world = new World(9, 2)
    world.process.skewClock(13 * YEAR_MS)
    await world.open()
    await world.simulation.advance(1_000)
    world.hear(-13 * YEAR_MS)
    await world.simulation.advance(20_000)
    expect(world.code).toBe('CASSIO_STAMP_AHEAD')
    world.process.kill()
    world.process.restart()
    world.process.skewClock(-13 * YEAR_MS)
    await world.open()
    world.hear()
    await world.simulation.advance(200)
    expect(world.stamp()).toBeLessThan(2_000)
  })

  test('stamper: killed again and again: a start waits out one reservation at most, and no stamp comes twice', async () => {
    const world = new World(10, 0)
    for (let i = 0; i < 30; i += 1) {
      const startedMs = world.simulation.nowMs
      await world.open()
      expect(world.simulation.nowMs - startedMs).toBeLessThan(1_100)
      world.stamp()
      world.process.kill()
      world.process.restart()
    }
  })

  test('stamper: a repair cutoff lies ahead of the clock: stamps continue above it', async () => {
    const world = await opened(12)
    world.stamp()
    world.closedMs = world.wallMs + YEAR_MS
    await world.simulation.advance(1_000)
    expect(world.stamp()).toBeGreaterThanOrEqual(YEAR_MS - 1_000)
  })

  test('stamper: the store holds stamps above the reserved time: new stamps are above them', async () => {
    const world = new World(11, 0)
    const newestMs = world.wallMs + YEAR_MS
    await world.open(newestMs)
    expect(world.stamp()).toBeGreaterThanOrEqual(YEAR_MS - 1_000)
    const foreign = Buffer.alloc(STAMP_BYTES)
    foreign.writeUIntBE(newestMs + 5_000, 0, 6)
    expect(world.stamper.isTooFarAhead(foreign, 0)).toBe(false)
    foreign.writeUIntBE(newestMs + 15_000, 0, 6)
    expect(world.stamper.isTooFarAhead(foreign, 0)).toBe(true)
  })
})
