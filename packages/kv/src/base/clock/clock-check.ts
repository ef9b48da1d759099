import type { Clock } from '@cassiopeia/env'
import { CassioError, formatDuration } from '@cassiopeia/protocol'
import type { ClockWatch } from './clock-watch'

export interface ClockProblem {
  /** The clock shows a time before this program was built, as after a boot without a battery. */
  readonly isUnset: boolean
  /**
   * Milliseconds by which this node's clock is ahead of most other clocks; negative if behind. If
   * the clock was never set and no other node has reported yet, it is compared with the earliest
   * time that can be right.
   */
  readonly aheadMs: number
  /** When the problem began, by the monotonic clock. */
  readonly sinceMs: number
  /**
   * With 'all', the node serves nothing. With 'writes', it still serves reads: as many clocks agree
   * with this node's as disagree, so it is uncertain which are right.
   */
  readonly refuses: 'all' | 'writes'
}

const YEAR_MS = 365.2425 * 24 * 3_600_000

export const CLOCK_ADVICE =
  'Set the clock of its machine, best by NTP (timedatectl set-ntp true). The node then serves again without a restart.'

/**
 * Checks whether the wall clock can be right. Expiry depends on that clock: a node with a wrong
 * clock would return expired values, and write values that are already expired for all other nodes.
 *
 * A clock is wrong if it shows a time before this program was built, or if most clocks of the
 * cluster show another time. Newer data on the node's own disk proves nothing: it may be from a
 * time when the clock was ahead.
 */
export class ClockCheck {
  private found: ClockProblem | undefined

  constructor(
    private readonly watch: ClockWatch,
    private readonly clock: Clock,
  ) {}

  /** The result of the last `update`. */
  get problem(): ClockProblem | undefined {
    return this.found
  }

  update(wallMs: number, monotonicMs: number): void {
    const { verdict } = this.watch
    const earliestMs = this.clock.earliestMs ?? Number.NEGATIVE_INFINITY
    const isUnset = wallMs < earliestMs
    if (!isUnset && verdict === undefined) {
      this.found = undefined
      return
    }
    const aheadMs = Math.round(verdict?.aheadMs ?? wallMs - earliestMs)
    const refuses = isUnset || verdict?.isCertain === true ? 'all' : 'writes'
    const sinceMs = this.found?.sinceMs ?? monotonicMs
    this.found = { isUnset, aheadMs, sinceMs, refuses }
  }
}

export function describeClock({ isUnset, aheadMs, refuses }: ClockProblem, wallMs: number): string {
  if (isUnset) {
    const year = 1970 + Math.floor(wallMs / YEAR_MS)
    return `this node's clock shows the year ${year} and has to be set: until then it serves nothing`
  }
  const by = formatDuration(Math.abs(aheadMs))
  if (refuses === 'writes') {
    return `this node's clock is ${by} ahead of half of all clocks: it takes no writes`
  }
  const side = aheadMs > 0 ? 'ahead of' : 'behind'
  return `this node's clock is ${by} ${side} most others: it serves nothing until that is set right`
}

export function clockError(problem: ClockProblem, wallMs: number): CassioError {
  const message = describeClock(problem, wallMs)
  return new CassioError('CASSIO_STAMP_AHEAD', message, { advice: CLOCK_ADVICE })
}
