/** The lowest limit on calls in flight. A node that refuses so few is busy with other clients. */
const LIMIT_MIN = 16
/** An answer within this time has hardly queued. Nodes refuse calls only after twice this wait. */
const QUICK_MS = 250
/** How much one answer raises the limit. One round trip of quick answers doubles the limit. */
const GROWTH = { quick: 1, slow: 1 / 16 }
/** The limit is lifted when it has held no call back for this long. */
const LIMIT_MS = 1_000

/**
 * Limits this client's calls in flight to an overloaded node. A refusal sets the limit to the
 * number then in flight, and answers raise it. The client holds further calls back, because even
 * refusals cost the node time. Pure.
 */
export class NodeCapacity {
  private limit = Number.POSITIVE_INFINITY
  private reachedAtMs = 0
  private isQuick = true

  /** @param inFlight The calls still in flight to the node. */
  onRefused(inFlight: number, nowMs: number): void {
    this.limit = Math.max(LIMIT_MIN, inFlight)
    this.reachedAtMs = nowMs
  }

  onAnswered(tookMs: number): void {
    this.isQuick = tookMs < QUICK_MS
    this.limit += this.isQuick ? GROWTH.quick : GROWTH.slow
  }

  /** Whether a further call must be held back. */
  isReached(inFlight: number, nowMs: number): boolean {
    if (inFlight < this.limit) return false
    if (nowMs - this.reachedAtMs > LIMIT_MS) {
      this.limit = Number.POSITIVE_INFINITY
      return false
    }
    this.reachedAtMs = nowMs
    return true
  }

  /**
   * Whether the node can take over another node's calls. False for a slow node that has no limit
   * yet: it may be overloaded too, and merely has not refused a call so far.
   */
  hasSpare(inFlight: number, nowMs: number): boolean {
    if (this.isReached(inFlight, nowMs)) return false
    return this.isQuick || this.limit < Number.POSITIVE_INFINITY
  }
}
