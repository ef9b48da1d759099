import { performance } from 'node:perf_hooks'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

/** How often to check whether the process is idle. */
const CHECK_EVERY_MS = 1_000
/**
 * The process counts as idle if its event loop was busy for at most this share of the time. Time
 * spent waiting for a processor counts as busy.
 */
const ACTIVE_MAX = 0.2
/** After this many busy checks, V8 has collected by itself, and a pause would only delay clients. */
const CHECKS_MAX = 15

/**
 * Collects garbage once, after the first second in which the event loop had little to do. V8
 * collects only while a program allocates, so an idle process would keep its startup garbage. The
 * collection takes about 20 ms, which delays few requests at such a time.
 * @param collect Replaced in tests, like `checkEveryMs`.
 */
export function collectWhenIdle(collect = collectGarbage, checkEveryMs = CHECK_EVERY_MS): void {
  let last = performance.eventLoopUtilization()
  let checks = 0
  const timer = setInterval(() => {
    const now = performance.eventLoopUtilization()
    const { utilization } = performance.eventLoopUtilization(now, last)
    last = now
    checks += 1
    const isIdle = utilization <= ACTIVE_MAX
    if (isIdle || checks === CHECKS_MAX) clearInterval(timer)
    if (isIdle) collect()
  }, checkEveryMs)
  timer.unref()
}

/**
 * Options for a collection that also gives the young generation's spare memory back to the
 * operating system. Node.js 20 ignores the options, and so frees little.
 */
const FULL_COLLECTION = { type: 'major', execution: 'sync', flavor: 'last-resort' }

export type Collect = (options?: { readonly type: string }) => void

/** All threads share V8's flags, so another thread may reset the flag too early. */
const ATTEMPTS_MAX = 5

/** Returns V8's function that collects garbage. Each call creates a context, so keep the result. */
export function collectorOfV8(): Collect {
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
    setFlagsFromString('--expose-gc')
    const collect = runInNewContext('globalThis.gc') as Collect | undefined
    // Reset the flag: Node.js loads some of its modules later, and V8 would reject their cached
    // bytecode under changed flags.
    setFlagsFromString('--no-expose-gc')
    if (collect !== undefined) return collect
  }
  return () => {}
}

function collectGarbage(): void {
  const collect = collectorOfV8()
  collect()
  // The second collection runs in a later turn, because each one pauses the event loop.
  setImmediate(() => collect(FULL_COLLECTION)).unref()
}
