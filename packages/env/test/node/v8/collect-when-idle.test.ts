/** @jest-sandbox */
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

test('startup garbage: a node has long been busy: it does not pause when its load falls', () => {
  const load = { idle: 0, active: 0, utilization: 1 }
  const spy = jest.spyOn(performance, 'eventLoopUtilization').mockReturnValue(load)
  const collect = jest.fn()
  jest.useFakeTimers()
  collectWhenIdle(collect)
  jest.advanceTimersByTime(60_000)
  load.utilization = 0.1
  jest.advanceTimersByTime(60_000)
  jest.useRealTimers()
  spy.mockRestore()
  expect(collect).not.toHaveBeenCalled()
})
