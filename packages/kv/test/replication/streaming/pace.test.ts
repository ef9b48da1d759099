import { Simulation, type Timers } from '@cassiopeia/env'
import { Pace } from '../../../src/replication/streaming/pace'

const RATE = 50 * 2 ** 20
const MIB = 2 ** 20
/** What a MiB costs while nothing else is to be done. */
const MIB_MS = 20

interface World {
  readonly pace: Pace
  /** How long some work is rested for. */
  restMs(work: () => Promise<void>): Promise<number>
}

async function withPace(
  isBusy: () => boolean,
  act: (world: World) => Promise<void>,
  lateMs = () => 0,
): Promise<void> {
  const simulation = new Simulation({ seed: 1 })
  const { clock, timers: punctual } = simulation.process('node').ports
  const timers: Timers = {
    after: (ms, run) => punctual.after(ms + lateMs(), run),
    soon: (run) => punctual.soon(run),
  }
  const pace = new Pace(RATE, isBusy, clock, timers)
  const restMs = async (work: () => Promise<void>) => {
    const fromMs = simulation.nowMs
    await work()
    return simulation.nowMs - fromMs
  }
  await simulation.run(() => act({ pace, restMs }))
}

test('moving: a busy node: a pause is proportional to the batch, however long that has waited', async () => {
  await withPace(
    () => true,
    async ({ pace, restMs }) => {
      const large = await restMs(() => pace.spend(MIB, MIB_MS, false))
      expect(large).toBeCloseTo(8 * MIB_MS, 0)
      const small = await restMs(() => pace.spend(MIB / 16, MIB_MS, false))
      expect(small).toBeLessThan(large / 14)
      const late = await restMs(() => pace.spend(MIB, 50 * MIB_MS, false))
      expect(late).toBeLessThan(large * 1.1)
      expect(await restMs(() => pace.spend(0, 500, false))).toBeLessThan(5)
    },
  )
})

test('moving: a busy node: comparing few keys is followed by a short pause', async () => {
  await withPace(
    () => true,
    async ({ pace, restMs }) => {
      const many = await restMs(() => pace.giveWay(10_000, 50, false))
      expect(many).toBeCloseTo(400, 0)
      expect(await restMs(() => pace.giveWay(100, 50, false))).toBeLessThan(many / 90)
    },
  )
})

test('moving: pauses shrink while clients are idle, and grow again', async () => {
  let isBusy = false
  await withPace(
    () => isBusy,
    async ({ pace, restMs }) => {
      const restAfterMany = async () => {
        let ms = 0
        for (let i = 0; i < 30; i += 1) ms = await restMs(() => pace.giveWay(10_000, 100, false))
        return ms
      }
      expect(await restAfterMany()).toBeLessThan(30)
      isBusy = true
      expect(await restAfterMany()).toBeCloseTo(800, 0)
    },
  )
})

test('moving: a node does not pause while a replica is down, or when it stops', async () => {
  await withPace(
    () => true,
    async ({ pace, restMs }) => {
      expect(await restMs(() => pace.giveWay(10_000, 100, true))).toBeLessThan(5)
      pace.close()
      expect(await restMs(() => pace.giveWay(10_000, 100, false))).toBe(0)
    },
  )
})

test('moving: an overloaded node, whose timers are late: data hardly moves until that is over', async () => {
  let lateMs = 100
  await withPace(
    () => true,
    async ({ pace, restMs }) => {
      const restAfterMany = async () => {
        let ms = 0
        for (let i = 0; i < 10; i += 1) ms = await restMs(() => pace.giveWay(10_000, 10, false))
        return ms
      }
      expect(await restAfterMany()).toBeCloseTo(640 + lateMs, 0)
      lateMs = 0
      await restAfterMany()
      expect(await restAfterMany()).toBeLessThanOrEqual(80)
    },
    () => lateMs,
  )
})
