/**
 * Node's own timers and clocks, which real ports use even while a test has replaced the global
 * ones. A timer that was given to a fake may never fire, and its client would then wait for ever.
 */
import { performance } from 'node:perf_hooks'
import * as timers from 'node:timers'

/** The fake timers of Jest, Vitest and Sinon keep the originals in their `clock`. */
function unfaked<Found extends object>(found: Found, name: string): Found {
  return (found as { clock?: Record<string, Found> }).clock?.[`_${name}`] ?? found
}

/** Taken when this package is loaded, so that later fakes have no effect. */
export const realTime = Object.freeze({
  setTimeout: unfaked(timers.setTimeout, 'setTimeout'),
  clearTimeout: unfaked(timers.clearTimeout, 'clearTimeout'),
  setImmediate: unfaked(timers.setImmediate, 'setImmediate'),
  nextTick: unfaked(process.nextTick, 'nextTick'),
  monotonicMs: performance.now.bind(performance),
  wallMs: unfaked(Date, 'Date').now,
})
