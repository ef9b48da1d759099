/** An idle link waits this many of the usual ping intervals between two pings. */
const IDLE_INTERVALS = 5
/** A slower pong gives only a rough reading of the peer's clock, so pings then stay frequent. */
const PROMPT_MS = 250

/**
 * Decides when a link pings: once in each interval, but less often while it carries no requests and
 * its pings are answered promptly. Times are by the monotonic clock. Pure.
 */
export class PingPace {
  /** Whether an idle link may ping less often. A small cluster would save little by that. */
  maySlowDown = false
  private isSlow = false
  private isUsed = false
  private pingedMs = 0
  private isAnswered = false
  private isPrompt = false
  /** Silence before this time does not count, because the peer had no ping to answer. */
  private excusedMs = Number.NEGATIVE_INFINITY

  constructor(private readonly intervalMs: number) {}

  /** Call it for each new connection. */
  reset(): void {
    this.isSlow = false
    this.isPrompt = false
  }

  /** Notes a request. @returns whether the link was pinging slowly, and must ping now. */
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
