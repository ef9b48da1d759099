/** The remote clock's readings expire after one to two windows this long, as clocks drift. */
const WINDOW_MS = 5_000

/**
 * A lower bound for the monotonic clock of another process. Readings of that clock arrive in the
 * messages WELCOME and PONG. By the time a reading arrives, the clock has advanced by the travel
 * time. So deadlines computed from the reading are slightly too early, never too late. The other
 * process thus recognises every late request, wherever it was delayed.
 *
 * The reading with the shortest travel time is the most exact, so it is used. A reading that waited
 * in the socket of a stopped or busy process must not make every request seem late.
 */
export class RemoteClock {
  /** Remote minus local milliseconds, from the best reading of the last two windows. */
  private offsetMs = 0
  private recentMs = Number.NEGATIVE_INFINITY
  private earlierMs = Number.NEGATIVE_INFINITY
  private windowStartMs = Number.NEGATIVE_INFINITY

  /**
   * @param remoteMs The reading.
   * @param nowMs This process's monotonic clock when the reading arrived.
   */
  observe(remoteMs: number, nowMs: number): void {
    if (nowMs - this.windowStartMs >= WINDOW_MS) {
      this.windowStartMs = nowMs
      this.earlierMs = this.recentMs
      this.recentMs = Number.NEGATIVE_INFINITY
    }
    this.recentMs = Math.max(this.recentMs, remoteMs - nowMs)
    this.offsetMs = Math.max(this.recentMs, this.earlierMs)
  }

  /** Call this when the remote process may have been replaced by another with its own clock. */
  reset(): void {
    this.recentMs = Number.NEGATIVE_INFINITY
    this.earlierMs = Number.NEGATIVE_INFINITY
  }

  /** The lowest reading that the remote clock can have at this process's `localMs`. */
  at(localMs: number): number {
    return localMs + this.offsetMs
  }
}
