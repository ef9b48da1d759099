/** The slewed time runs at most this many times as fast as the monotonic clock. */
const RATE_MAX = 1.1
/** A lead up to this is not slewed. It covers the error of reading two clocks in turn. */
const SLACK_MS = 50

/**
 * Spreads a forward jump of the wall clock over ten times its length. Pure.
 *
 * A client reads the nodes' clocks once a second, and computes from these readings a time above the
 * first attempt of a write that it repeats. If stamps followed a jump immediately, that attempt
 * could lie above the repeat, and win against later writes. With slewing, the stamps gain at most
 * 150 ms between two readings, and the client waits for longer than that before it repeats.
 *
 * Rejected: to refuse writes until the clients have read the clock again. Clients that use only
 * this node would get errors for seconds.
 */
export class ClockSlew {
  /** The wall clock has jumped too far for slewing. The node must issue no stamps meanwhile. */
  isFarBehind = false
  private slewedMs = Number.POSITIVE_INFINITY
  private updatedMs = 0

  /** The highest wall time that may go into a stamp until the next `update`. */
  get limitMs(): number {
    return this.slewedMs + SLACK_MS
  }

  /** @param lagMaxMs A wall clock that is further ahead than this sets `isFarBehind`. */
  update(wallMs: number, monotonicMs: number, lagMaxMs: number): void {
    const ms = this.slewedMs + (monotonicMs - this.updatedMs) * RATE_MAX
    this.slewedMs = Math.min(wallMs, ms)
    this.isFarBehind = wallMs - ms > lagMaxMs
    this.updatedMs = monotonicMs
  }

  /** Skips to a time that most clocks have reached, as when a slow clock is corrected. */
  skipTo(ms: number): void {
    this.slewedMs = Math.max(this.slewedMs, ms)
  }
}
