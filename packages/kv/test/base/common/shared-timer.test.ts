import { Simulation } from '@cassiopeia/env'
import { SharedTimer } from '../../../src/base/common/shared-timer'

test('shared timer: deferrable work: runs with other due work, and by its deadline', async () => {
  const simulation = new Simulation({ seed: 'shared timer' })
  const { timers, clock } = simulation.process('node').ports
  const beganMs = clock.monotonicMs()
  const wakes = jest.spyOn(timers, 'after')
  const shared = new SharedTimer(timers, () => clock.monotonicMs())
  const runs: string[] = []
  const add = (name: string, intervalMs: number, toleranceMs: number) =>
    shared.add({
      intervalMs: () => intervalMs,
      toleranceMs,
      run: () => runs.push(`${name} ${Math.round(clock.monotonicMs() - beganMs)}`),
    })
  const exact = add('exact', 1_000, 0)
  const patient = add('patient', 500, 500)
  await simulation.advance(2_100)
  expect(runs).toEqual(['exact 1000', 'patient 1000', 'exact 2000', 'patient 2000'])
  // The first three calls arm it for the two, and after its first run.
  expect(wakes.mock.calls.length).toBeLessThanOrEqual(4)
  exact.cancel()
  await simulation.advance(1_000)
  expect(runs.at(-1)).toBe('patient 3000')
  patient.cancel()
  await simulation.advance(5_000)
  expect(runs).toHaveLength(5)
})

test('shared timer: the only work is replaced at the same moment: the new work runs', async () => {
  const simulation = new Simulation({ seed: 'shared timer' })
  let nowMs = 0
  const shared = new SharedTimer(simulation.process('node').ports.timers, () => nowMs)
  const work = { intervalMs: () => 1_000, toleranceMs: 0, run: jest.fn() }
  shared.add(work).cancel()
  shared.add(work)
  nowMs = 1_000
  await simulation.advance(1_100)
  expect(work.run).toHaveBeenCalledTimes(1)
})

test('shared timer: work that runs once joins the wake-up of regular work', async () => {
  const simulation = new Simulation({ seed: 1 })
  const { timers, clock } = simulation.process('node').ports
  const shared = new SharedTimer(timers, () => clock.monotonicMs())
  const beats: number[] = []
  const pings: number[] = []
  shared.add({ intervalMs: () => 200, toleranceMs: 0, run: () => beats.push(clock.monotonicMs()) })
  shared.after(300, 200, () => pings.push(clock.monotonicMs()))
  await simulation.run(() => simulation.sleep(2_000))
  expect(pings).toEqual([beats[1]])
})
