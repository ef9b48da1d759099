import type { Clock } from '@cassiopeia/env'

/**
 * A gap longer than this between two calls of `hasSlept` counts as a sleep; a second is normal. The
 * client estimates the nodes' clocks from its last readings, plus possible drift. After a long gap,
 * the drift would put the times in the ids of atomic operations ahead of the nodes' clocks.
 */
const GAP_MAX_MS = 10_000
/** If the wall clock gains more than this on the monotonic clock, the process has slept. */
const UNCOUNTED_MAX_MS = 1_000

/**
 * Notices that this process has slept, which makes its readings of the nodes' clocks outdated.
 *
 * On macOS and Windows, and at a breakpoint, the monotonic clock counts the sleep. The client then
 * overestimates the nodes' time, and nodes refuse such times. While Linux sleeps, only the wall
 * clock advances. The client then underestimates the nodes' time, so a repeated write could get a
 * lower stamp than its first attempt.
 */
export class WakeDetector {
  private monotonicMs: number
  private wallMs: number

  constructor(private readonly clock: Clock) {
    this.monotonicMs = clock.monotonicMs()
    this.wallMs = clock.wallMs()
  }

  /**
   * Whether the process has slept since the last call.
   * @param nowMs The monotonic time. If it has not advanced, the wall clock is not read.
   */
  hasSlept(nowMs: number): boolean {
    if (nowMs <= this.monotonicMs) return false
    const wallMs = this.clock.wallMs()
    const gapMs = nowMs - this.monotonicMs
    const uncountedMs = wallMs - this.wallMs - gapMs
    this.monotonicMs = nowMs
    this.wallMs = wallMs
    return gapMs > GAP_MAX_MS || uncountedMs > UNCOUNTED_MAX_MS
  }
}
