import { RECURRING } from './faults'
import { percentile } from './load'
import type { Result, Scene } from './world'

/** No call may take longer. A fault that recurs lasts for up to 1.5 s each time. */
const BOUND_MS = { steady: 500, recurring: 2_000 }
/** The p99 that is allowed through a node whose own disk has the fault. */
const THROUGH_VICTIM_MS = 100

/** A healthy set at ONE waits for the first of up to five disks. One disk has five times its p99. */
const ONE_DISK_FACTOR = 5

/**
 * Judges calls whose consistency level the healthy replicas can meet.
 * @returns the broken rules, each with its evidence.
 */
export function judge({ fault, harmed }: Scene, results: readonly Result[]): string[] {
  const boundMs = RECURRING.includes(fault) ? BOUND_MS.recurring : BOUND_MS.steady
  return results.flatMap(({ name, factor, healthy, faulty }) => {
    const { timesMs, errors } = faulty
    const times = harmed === 'all but one' ? ONE_DISK_FACTOR : factor
    const limitMs = harmed === 'coordinator' ? THROUGH_VICTIM_MS : times * percentile(healthy, 0.99)
    const late = timesMs.filter((ms) => ms > limitMs).length
    const longestMs = percentile(faulty, 1)
    return [
      errors.length > 0 && `needless-failure: ${name}: ${errors.length} times, as ${errors[0]}`,
      longestMs > boundMs && `late-call: ${name}: ${longestMs.toFixed()} ms`,
      late > lateMax(timesMs.length) &&
        `slow-node-felt: ${name}: ${late} of ${timesMs.length} took over ${limitMs.toFixed(1)} ms`,
    ].filter((each) => each !== false)
  })
}

/** One call in a hundred may exceed a p99. Chance adds up to four standard deviations. */
function lateMax(calls: number): number {
  return calls / 100 + 4 * Math.sqrt(calls / 100)
}
