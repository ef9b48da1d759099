/**
 * The year 6429. A later wall clock is capped at this. A stamp can hold times up to the year 10889,
 * so stamps never run out.
 */
export const STAMP_TIME_MS_MAX: number = 2 ** 47
/** While the stamp time is ahead of the wall clock, it runs at this speed until they meet. */
const SPEED = 0.5

/**
 * The time by which a node issues stamps, and checks those of others. Usually this is the wall
 * clock's time. But stamps never go back. If the clock was ahead and has been corrected, or if data
 * is newer than the clock, the stamp time continues from the newest stamp.
 *
 * The stamp time must not stand still until the wall clock catches up, because repair compares only
 * cells that are some seconds old by this time. It runs at half speed instead. So an hour's lead is
 * gone after two hours, and no deadline that is measured in stamp time comes too early. Pure.
 */
export class StampTime {
  private fromMs = 0
  private sinceMs = 0
  /** Whether the stamp time may be ahead of the wall clock. Then `at` needs both clocks. */
  isAhead = false

  /** Returns the stamp time. `monotonicMs` is used only if `isAhead` is set. */
  at(wallMs: number, monotonicMs: number): number {
    const ownMs = this.isAhead ? this.fromMs + (monotonicMs - this.sinceMs) * SPEED : 0
    return Math.floor(Math.min(Math.max(wallMs, ownMs), STAMP_TIME_MS_MAX))
  }

  /** Continues from `ms`, unless the stamp time is later already. */
  advance(ms: number, wallMs: number, monotonicMs: number): void {
    if (ms <= this.at(wallMs, monotonicMs)) return
    this.fromMs = ms
    this.sinceMs = monotonicMs
    this.isAhead = true
  }

  /** Follows the wall clock again once that has caught up. */
  rejoin(wallMs: number, monotonicMs: number): void {
    if (this.isAhead && this.at(wallMs, monotonicMs) <= wallMs) this.isAhead = false
  }
}
