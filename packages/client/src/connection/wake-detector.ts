import type { Clock } from '@cassiopeia/env'

/**
 * The pool checks every second, so a longer gap counts as a sleep. `stampFloor` adds clock drift
 * over the gap, which would soon put the ids of atomic operations ahead of the nodes' clocks.
 */
const GAP_MAX_MS = 10_000
/** How much further than the monotonic clock the wall clock may advance between two checks. */
const UNCOUNTED_MAX_MS = 1_000

/**
 * Notices that this process has slept, so that its readings of the nodes' clocks are outdated.
 *
 * On macOS and Windows, and at a breakpoint, the monotonic clock counts the sleep. The readings
 * then give too high a time, which nodes refuse. While Linux sleeps only the wall clock advances.
 * The readings then give too low a time, so a repeated write could lose to its first attempt.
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
