import { Simulation } from '@cassiopeia/env'
import { LoopTime } from '../../../src/base/transport/loop-time'
import { SLICE_MS, TimeSlices, WAKES_MAX } from '../../../src/base/transport/time-slices'

/** Work takes no simulated time, so the slices get a clock that only work advances. */
function start() {
  const simulation = new Simulation({ seed: 1 })
  let workedMs = 0
  const time = new LoopTime({ monotonicMs: () => workedMs, wallMs: () => 0 })
  const slices = new TimeSlices(simulation.process('node').ports.timers, time)
  const turns = new Map<number, unknown[]>()
  const work = (name: unknown, ms: number) => {
    workedMs += ms
    turns.set(simulation.nowMs, [...(turns.get(simulation.nowMs) ?? []), name])
  }
  const workByTurn = async () => {
    await simulation.advance(1_000)
    return [...turns.values()]
  }
  return { slices, work, workByTurn }
}

test.each([
  [0, 2 * WAKES_MAX + 1, [WAKES_MAX, WAKES_MAX, 1]],
  [SLICE_MS / 4, 9, [4, 4, 1]],
  [SLICE_MS * 5, WAKES_MAX + 2, Array(WAKES_MAX + 2).fill(1)],
])(
  'time slices: steps of %i ms by %i waiters: in order, one slice a turn',
  async (ms, count, sizes) => {
    const { slices, work, workByTurn } = start()
    const names = Array.from({ length: count }, (_, i) => i)
    for (const name of names) void slices.wait().then(() => work(name, ms))
    const turns = await workByTurn()
    expect(turns.map(({ length }) => length)).toEqual(sizes)
    expect(turns.flat()).toEqual(names)
  },
)

test('time slices: running work: continues until the slice is used up', () => {
  const { slices, work } = start()
  const answers = [1, 2, 3].map((step) => {
    work(step, SLICE_MS / 2)
    return slices.mustWait()
  })
  expect(answers).toEqual([false, false, true])
})

test('time slices: running work: does not overtake a waiter', () => {
  const { slices } = start()
  void slices.wait()
  expect(slices.mustWait()).toBe(true)
})
