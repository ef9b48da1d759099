/** The weight of the newest answer in the moving average, as in TCP. */
const NEWEST_SHARE = 1 / 8
/** An answer is late if it takes this many times the usual time. */
const LATE_FACTOR = 4
/** A request without an answer for this long will not get one. */
const SILENCE_MS = 10_000

/**
 * Estimates the time that another process usually takes to answer.
 *
 * One request is timed at a time, until its answer comes, even if the answer is no longer needed.
 * If only needed answers counted, a process so slow that another process always answers first would
 * never be measured, and would seem the fastest. Pure.
 */
export class LatencyEstimate {
  /** In milliseconds; 0 until the first answer. */
  usualMs = 0
  private requestId: number | undefined
  private sentAtMs = 0
  private ignoredLast = false

  /** How long the timed request has been waiting; 0 if there is none. */
  waitedMs(nowMs: number): number {
    return this.requestId === undefined ? 0 : nowMs - this.sentAtMs
  }

  onAsked(requestId: number, nowMs: number): void {
    if (this.requestId !== undefined && nowMs - this.sentAtMs < SILENCE_MS) return
    this.requestId = requestId
    this.sentAtMs = nowMs
  }

  /**
   * A single late answer is ignored, because the process may have been stopped for a while. If the
   * next one is late as well, it counts.
   * @returns how long the answer has taken; undefined if its request was not timed.
   */
  onAnswer(requestId: number, nowMs: number): number | undefined {
    if (requestId !== this.requestId) return undefined
    this.requestId = undefined
    const tookMs = nowMs - this.sentAtMs
    const isLate = this.usualMs > 0 && tookMs > LATE_FACTOR * this.usualMs
    this.ignoredLast = isLate && !this.ignoredLast
    if (this.ignoredLast) return tookMs
    this.usualMs += (tookMs - this.usualMs) * (this.usualMs === 0 ? 1 : NEWEST_SHARE)
    return tookMs
  }

  /** Stops timing a request whose answer would not show the usual time. */
  forget(requestId: number): void {
    if (requestId === this.requestId) this.requestId = undefined
  }
}
