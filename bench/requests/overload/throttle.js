/**
 * Lets processes run for only a share of the time, as a CPU limit does. A generator on the same
 * cores can then offer many times what they take.
 */
const { readFileSync } = require('node:fs')
const { Worker, isMainThread, workerData } = require('node:worker_threads')

/** @typedef {{ pids: number[], share: number, isOver: Int32Array }} Settings */

const PERIOD_MS = 20
const CHECK_EVERY_MS = 5

/**
 * With `countsUsage`, a process is stopped while its event loop has used more than its share of a
 * core. Waiting for a core or the disk then costs it nothing, so few and many processes get the same.
 * @param {number[]} pids
 * @param {number} share
 * @param {{ countsUsage?: boolean }} [options]
 * @returns {() => Promise<void>} a function after which the processes run freely again.
 */
function throttle(pids, share, { countsUsage = false } = {}) {
  if (share >= 1) return async () => {}
  const isOver = new Int32Array(new SharedArrayBuffer(4))
  // A thread of its own keeps the period while the generator is busy.
  const worker = new Worker(__filename, { workerData: { pids, share, countsUsage, isOver } })
  const ended = new Promise((resolve) => worker.once('exit', resolve))
  return async () => {
    Atomics.store(isOver, 0, 1)
    await ended
  }
}

/** @param {Settings} settings */
function byTime({ pids, share, isOver }) {
  while (Atomics.load(isOver, 0) === 0) {
    for (const pid of pids) process.kill(pid, 'SIGSTOP')
    Atomics.wait(isOver, 0, 0, PERIOD_MS * (1 - share))
    for (const pid of pids) process.kill(pid, 'SIGCONT')
    Atomics.wait(isOver, 0, 0, PERIOD_MS * share)
  }
}

/** @param {Settings} settings */
function byUsage({ pids, share, isOver }) {
  /** @param {number} pid */
  const usedMs = (pid) =>
    Number.parseInt(readFileSync(`/proc/${pid}/schedstat`, 'latin1'), 10) / 1e6
  const startMs = performance.now()
  const accounts = pids.map((pid) => ({ pid, beforeMs: usedMs(pid), isStopped: false }))
  while (Atomics.wait(isOver, 0, 0, CHECK_EVERY_MS) === 'timed-out') {
    const allowedMs = share * (performance.now() - startMs)
    for (const account of accounts) {
      const mustStop = usedMs(account.pid) - account.beforeMs > allowedMs
      if (mustStop !== account.isStopped)
        process.kill(account.pid, mustStop ? 'SIGSTOP' : 'SIGCONT')
      account.isStopped = mustStop
    }
  }
  for (const pid of pids) process.kill(pid, 'SIGCONT')
}

if (!isMainThread) (workerData.countsUsage ? byUsage : byTime)(workerData)

module.exports = { throttle }
