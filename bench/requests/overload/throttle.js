/**
 * Lets processes run for only a share of the time, as a CPU limit does. A generator on the same
 * cores can then offer many times what they take.
 */
const { Worker, isMainThread, workerData } = require('node:worker_threads')

const PERIOD_MS = 20

/**
 * With `inTurns`, one process runs at a time, so each gets its share however few the cores are.
 * @returns an async function after which the processes run freely again.
 */
function throttle(pids, share, { inTurns = false } = {}) {
  if (share >= 1) return async () => {}
  const isOver = new Int32Array(new SharedArrayBuffer(4))
  // A thread of its own keeps the period while the generator is busy.
  const worker = new Worker(__filename, { workerData: { pids, share, inTurns, isOver } })
  const ended = new Promise((resolve) => worker.once('exit', resolve))
  return async () => {
    Atomics.store(isOver, 0, 1)
    await ended
  }
}

function run({ pids, share, inTurns, isOver }) {
  const groups = inTurns ? pids.map((pid) => [pid]) : [pids]
  for (const pid of pids) process.kill(pid, 'SIGSTOP')
  while (Atomics.load(isOver, 0) === 0) {
    // One pause ends the period, so the delays of timers do not add up with the number of groups.
    const endMs = performance.now() + PERIOD_MS
    for (const group of groups) {
      for (const pid of group) process.kill(pid, 'SIGCONT')
      Atomics.wait(isOver, 0, 0, PERIOD_MS * share)
      for (const pid of group) process.kill(pid, 'SIGSTOP')
    }
    Atomics.wait(isOver, 0, 0, inTurns ? endMs - performance.now() : PERIOD_MS * (1 - share))
  }
  for (const pid of pids) process.kill(pid, 'SIGCONT')
}

if (!isMainThread) run(workerData)

module.exports = { throttle }
