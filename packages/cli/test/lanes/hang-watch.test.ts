import { HangWatch, HEARTBEAT_MS, mainThreadState } from '../../src/lanes/hang-watch'

const USUAL = { isActive: false, share: 0, hasStarted: true, beatsEvery: Number.POSITIVE_INFINITY }

test.each([
  ['stopped or deadlocked', {}, 30],
  ['in an endless loop', { isActive: true, share: 1 }, 32],
  ['in a long turn, with a tenth of a processor', { isActive: true, share: 0.1 }, 302],
  ['waiting for a processor or the disk', { isActive: true }, undefined],
  ['busy, with a heartbeat every 20 s', { isActive: true, share: 1, beatsEvery: 10 }, undefined],
  ['in a long step of its start', { isActive: true, share: 1, hasStarted: false }, 602],
])('hang watch: a lane is %s: %j: it is killed after %s s', (_, changes, seconds) => {
  const { isActive, share, hasStarted, beatsEvery } = { ...USUAL, ...changes }
  let checks = 0
  const watch = new HangWatch(() => ({ isActive, processorMs: checks * HEARTBEAT_MS * share }))
  let killedAfter: number | undefined
  while (killedAfter === undefined && ++checks < 1_000) {
    if (checks % beatsEvery === 0) watch.onHeartbeat()
    if (watch.check(hasStarted)) killedAfter = (checks * HEARTBEAT_MS) / 1_000
  }
  expect(killedAfter).toBe(seconds)
})

const onLinux = process.platform === 'linux' ? test : test.skip

onLinux('hang watch: the thread that reads its own state: it is active, and has used time', () => {
  const { isActive, processorMs } = mainThreadState(process.pid)!
  expect([isActive, processorMs > 0]).toEqual([true, true])
})
