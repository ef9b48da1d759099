import { Simulation } from '@cassiopeia/env'
import { LoopTime } from '../../../src/base/transport/loop-time'
import { TimeSlices, WAKES_MAX } from '../../../src/base/transport/time-slices'
import { SLICE_MS, TurnClock } from '../../../src/base/transport/turn-clock'

/** Work takes no simulated time, so the slices get a clock that only work advances. */
function start() {
  const simulation = new Simulation({ seed: 1 })
  let workedMs = 0
  const time = new LoopTime({ monotonicMs: () => workedMs, wallMs: () => 0 })
  const { timers } = simulation.process('node').ports
  const clock = new TurnClock(timers, time)
  const slices = new TimeSlices(timers, time, clock)
  const otherSlices = new TimeSlices(timers, time, clock)
  const turns = new Map<number, unknown[]>()
  const work = (name: unknown, ms: number) => {
    workedMs += ms
    turns.set(simulation.nowMs, [...(turns.get(simulation.nowMs) ?? []), name])
  }
  const workByTurn = async () => {
    await simulation.advance(1_000)
    return [...turns.values()]
  }
  return { slices, otherSlices, clock, time, work, workByTurn }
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
    for (const name of names) void slices.wait(slices.newJob()).then(() => work(name, ms))
    const turns = await workByTurn()
    expect(turns.map(({ length }) => length)).toEqual(sizes)
    expect(turns.flat()).toEqual(names)
  },
)

test('time slices: long jobs: the oldest uses whole slices, and ends first', async () => {
  const { slices, work, workByTurn } = start()
  const run = async (name: string) => {
    const job = slices.newJob()
    for (let step = 0; step < 5; step += 1) {
      if (slices.mustWait(job)) await slices.wait(job)
      work(name, SLICE_MS / 2)
    }
  }
  for (const name of 'ab') void run(name)
  expect((await workByTurn()).map((names) => names.join('')).join(' ')).toBe('aa aa ab bb bb')
})

test('time slices: a running job: gives way to an older waiter only', () => {
  const { slices } = start()
  const [older, waiter, younger] = [slices.newJob(), slices.newJob(), slices.newJob()]
  void slices.wait(waiter)
  expect([slices.mustWait(older), slices.mustWait(younger)]).toEqual([false, true])
})

test('time slices: two queues: the later one gets a quarter of a slice in each turn', async () => {
  const { slices, otherSlices, work, workByTurn } = start()
  const run = async (queue: TimeSlices, name: string) => {
    const job = queue.newJob()
    for (let step = 0; step < 9; step += 1) {
      if (queue.mustWait(job)) await queue.wait(job)
      work(name, SLICE_MS / 4)
    }
  }
  void slices.wait(0).then(() => run(slices, 'a'))
  void otherSlices.wait(0).then(() => run(otherSlices, 'b'))
  expect((await workByTurn()).map((names) => names.join('')).join(' ')).toBe(
    'aaaab aaaab abbbb bbb',
  )
})

test('turn clock: a slice is used up: only the rest of that turn has short slices', async () => {
  const { clock, time, work, workByTurn } = start()
  const endMs = clock.endOfSlice(time.refresh())
  work('round', SLICE_MS - 1)
  expect([clock.isOver(endMs), clock.endOfSlice(0)]).toEqual([false, SLICE_MS])
  work('round', 1)
  expect([clock.isOver(endMs), clock.endOfSlice(0)]).toEqual([true, SLICE_MS / 4])
  await workByTurn()
  expect(clock.endOfSlice(0)).toBe(SLICE_MS)
})
