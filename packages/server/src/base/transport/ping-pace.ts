/** An idle link waits this many intervals between pings. */
const IDLE_INTERVALS = 5
/** A pong that takes longer is a poor reading of the peer's clock, so the next one is needed soon. */
const PROMPT_MS = 250

/**
 * Decides when a link pings: once in each interval, but less often while it carries no requests and
 * its pings are answered promptly. Times are by the monotonic clock. Pure.
 */
export class PingPace {
  /** Whether the link may ping less often. In a small cluster that would save little. */
  maySlowDown = false
  private isSlow = false
  private isUsed = false
  private pingedMs = 0
  /** Whether the latest ping was answered, and whether promptly. */
  private isAnswered = false
  private isPrompt = false
  /** Until then the peer had nothing to answer. */
  private excusedMs = Number.NEGATIVE_INFINITY

  constructor(private readonly intervalMs: number) {}

  /** Call it for each new connection. */
  reset(): void {
    this.isSlow = false
    this.isPrompt = false
  }

  /** Notes a request. @returns whether a long pause ends with it, so that a ping is due now. */
  onUse(): boolean {
    this.isUsed = true
    return this.isSlow
  }

  /** @returns the milliseconds until the next ping. */
  onPing(nowMs: number): number {
    this.excuse(nowMs)
    this.isSlow = this.maySlowDown && this.isPrompt && !this.isUsed
    this.isUsed = false
    this.isAnswered = false
    this.isPrompt = false
    this.pingedMs = nowMs
    return this.isSlow ? this.intervalMs * IDLE_INTERVALS : this.intervalMs
  }

  onPong(sentMs: number, nowMs: number): void {
    this.isAnswered = sentMs === this.pingedMs
    this.isPrompt = this.isAnswered && nowMs - sentMs <= PROMPT_MS
  }

  /** How long the peer has been silent. A long pause between pings counts as one interval. */
  silenceMs(receivedMs: number, nowMs: number): number {
    this.excuse(nowMs)
    return nowMs - Math.max(receivedMs, this.excusedMs)
  }

  private excuse(nowMs: number): void {
    if (this.isSlow && this.isAnswered) this.excusedMs = nowMs - this.intervalMs
  }
}
