import type { Clock } from '@cassiopeia/env'

/**
 * Checks normally come every second. A gap longer than this counts as a sleep. The client
 * estimates the nodes' clocks from its last readings, and adds possible drift for the gap. After a
 * long gap, the drift would put the ids of atomic operations ahead of the nodes' clocks.
 */
const GAP_MAX_MS = 10_000
/** If the wall clock gains more than this on the monotonic clock, the process has slept. */
const UNCOUNTED_MAX_MS = 1_000

/**
 * Notices that this process has slept, so that its readings of the nodes' clocks are outdated.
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
   * @param nowMs The monotonic clock. Further calls with the same time read no clock.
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
