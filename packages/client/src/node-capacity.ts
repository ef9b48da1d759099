/** The lowest limit. Refusals of a few calls have other causes than their number. */
const LIMIT_MIN = 16
/** Each answer raises the limit by this much, so that it follows a node that gets faster. */
const GROWTH = 1 / 16
/** The limit is lifted when it has held no call back for this long. */
const LIMIT_MS = 1_000

/**
 * How many calls an overloaded node takes from this client: as many as it kept when it refused one.
 * Further calls are refused here, because even refusals cost the node time. Pure.
 */
export class NodeCapacity {
  private limit = Number.POSITIVE_INFINITY
  private reachedMs = 0

  /** @param inFlight The calls that the node still has. */
  onRefused(inFlight: number, nowMs: number): void {
    this.limit = Math.max(LIMIT_MIN, inFlight)
    this.reachedMs = nowMs
  }

  onAnswered(): void {
    this.limit += GROWTH
  }

  /** Whether a further call must be held back. */
  isReached(inFlight: number, nowMs: number): boolean {
    if (inFlight < this.limit) return false
    if (nowMs - this.reachedMs > LIMIT_MS) {
      this.limit = Number.POSITIVE_INFINITY
      return false
    }
    this.reachedMs = nowMs
    return true
  }
}
