import { performance } from 'node:perf_hooks'
import { collectWhenIdle } from '../../../src/node/v8/collect-when-idle'

const LOOK_EVERY_MS = 20

test('startup garbage: a busy node does not collect it, and an idle one does so once', async () => {
  let turns = 0
  let collectedAfter: number[] = []
  const idle = new Promise<void>((resolve) => {
    collectWhenIdle(() => {
      collectedAfter = [...collectedAfter, turns]
      resolve()
    }, LOOK_EVERY_MS)
  })
  await new Promise<void>((resolve) => {
    const work = () => {
      const untilMs = performance.now() + LOOK_EVERY_MS
      while (performance.now() < untilMs);
      turns += 1
      if (turns < 10) setImmediate(work)
      else resolve()
    }
    work()
  })
  // The looks alone do not keep a process alive.
  const alive = setInterval(() => {}, LOOK_EVERY_MS)
  await idle
  clearInterval(alive)
  expect(collectedAfter).toEqual([10])
})

test('startup garbage: a node has long been busy: it does not pause when its load falls', async () => {
  const load = { idle: 0, active: 0, utilization: 1 }
  const spy = jest.spyOn(performance, 'eventLoopUtilization').mockReturnValue(load)
  const collect = jest.fn()
  const timers = jest.spyOn(globalThis, 'setInterval')
  collectWhenIdle(collect, 1)
  const check = timers.mock.calls[0]![0] as () => void
  timers.mockRestore()
  for (let i = 0; i < 60; i += 1) check()
  load.utilization = 0.1
  // A timer of the same length fires after the check, if that is still armed.
  await new Promise((resolve) => setTimeout(resolve, 1))
  spy.mockRestore()
  expect(collect).not.toHaveBeenCalled()
})
