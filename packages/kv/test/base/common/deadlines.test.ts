import { KeyedRandom, Simulation } from '@cassiopeia/env'
import { testSeeds } from '../../../../../test/seed'
import { Deadlines, type Due } from '../../../src/base/common/deadlines'
import { LoopTime } from '../../../src/base/transport/loop-time'

testSeeds('deadlines: work is due once, at its time, unless it was removed', 3, async (seed) => {
  const simulation = new Simulation({ seed, epochMs: 0 })
  const { timers, clock } = simulation.process('node').ports
  const [time, random] = [new LoopTime(clock), new KeyedRandom(seed, 'deadlines')]
  const deadlines = new Deadlines(timers, time)
  const waiting = new Set<Due>()
  const lateMs: number[] = []
  const add = () => {
    const dueMs = time.refresh() + random.below(100)
    const work: Due = {
      dueMs,
      dueIndex: -1,
      onDue() {
        lateMs.push(waiting.delete(work) ? clock.monotonicMs() - dueMs : Number.NaN)
        if (random.chance(0.3)) add()
      },
    }
    waiting.add(work)
    deadlines.add(work)
  }
  await simulation.run(async () => {
    for (let i = 0; i < 500; i += 1) {
      add()
      const work = [...waiting][random.below(2 * waiting.size)]
      if (work !== undefined && waiting.delete(work)) deadlines.remove(work)
      expect(deadlines.size).toBe(waiting.size)
      if (random.chance(0.3)) await simulation.sleep(random.below(5))
    }
    deadlines.close()
    await simulation.sleep(2_000)
  })
  expect([waiting.size, lateMs.filter((ms) => !(ms > -0.001 && ms < 2))]).toEqual([0, []])
  expect(lateMs.length).toBeGreaterThan(100)
})
