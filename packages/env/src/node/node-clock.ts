import type { Clock } from '../ports/clock'
import { realTime } from '../real-time'

/**
 * If the wall clock shows a time before this date, the clock has not been set yet. Machines without
 * a battery start in 1970, or another past year, until NTP runs. Raise this date now and then, but
 * never beyond the date of a release.
 */
const EARLIEST_MS = Date.UTC(2025, 0, 1)

export class NodeClock implements Clock {
  readonly earliestMs = EARLIEST_MS

  monotonicMs(): number {
    return realTime.monotonicMs()
  }

  wallMs(): number {
    return realTime.wallMs()
  }
}
