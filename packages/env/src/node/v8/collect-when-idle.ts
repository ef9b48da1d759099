import { performance } from 'node:perf_hooks'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

/** How often to check whether the process is idle. */
const CHECK_EVERY_MS = 1_000
/**
 * The process counts as idle if its event loop was busy for at most this share of the time. That
 * includes waiting for a processor on a busy machine.
 */
const ACTIVE_MAX = 0.2

/**
 * Collects garbage once, after the first second in which the event loop had little to do. V8
 * collects only while a program allocates, so an idle process would keep its startup garbage. The
 * pause of about 20 ms then affects few requests.
 * @param collect Replaced in tests, like `checkEveryMs`.
 */
export function collectWhenIdle(collect = collectGarbage, checkEveryMs = CHECK_EVERY_MS): void {
  let last = performance.eventLoopUtilization()
  const timer = setInterval(() => {
    const now = performance.eventLoopUtilization()
    const { utilization } = performance.eventLoopUtilization(now, last)
    last = now
    if (utilization > ACTIVE_MAX) return
    clearInterval(timer)
    collect()
  }, checkEveryMs)
  timer.unref()
}

/**
 * Options for a collection that also returns to the system the memory that V8 keeps for new
 * objects. Node.js 20 ignores the options, and so frees little.
 */
const FULL_COLLECTION = { type: 'major', execution: 'sync', flavor: 'last-resort' }

function collectGarbage(): void {
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc') as (options?: typeof FULL_COLLECTION) => void
  // V8 rejects bytecode that was compiled under other flags, and Node.js loads some of its modules
  // later. So the flag is reset.
  setFlagsFromString('--no-expose-gc')
  collect()
  // The second collection runs in a later turn, because each one pauses the event loop.
  setImmediate(() => collect(FULL_COLLECTION)).unref()
}
