import { invariant } from '@cassiopeia/protocol'

/**
 * Adapts the limit on the requests that a node has in progress. Requests beyond the limit would
 * only wait in the sockets of the replicas or for the disk, and be served when their deadlines have
 * nearly passed. Pure.
 *
 * The *base time* is the latency while few requests are in progress. An answer is *quick* if it
 * takes at most twice the base time plus `QUEUE_MS`. So distant replicas and slow disks do not
 * count as overload.
 *
 * - Each quick answer raises the limit by one, so the limit doubles in a round trip, as in TCP.
 * - Each slow answer lowers the limit by 0.5, unless a quick answer has come lately. As in CoDel,
 *   overload means that all requests are delayed, and not just those that wait for one lock.
 * - While little of the limit is used, the limit returns to its initial value, `resting`.
 */

/** The tolerated queueing delay: well below the 250 ms that the SDK gives a write attempt. */
const QUEUE_MS = 50
/** The lowest limit. This many requests can still share system calls and disk syncs. */
const LIMIT_MIN = 16
/** An answer counts for the base time only if at most this many requests were in progress. */
const FEW = 32
/** The limit grows only while at least this share of it is used. */
const USED_SHARE = 1 / 4
/** The weight of the newest answer in the moving averages. */
const NEWEST_SHARE = 1 / 8

export class AdaptiveLimit {
  value: number
  /** The average time from the beginning of a request to its answer. */
  usualMs = 0
  private baseMs = 0
  private quickAtMs = Number.NEGATIVE_INFINITY
  private crowdedAtMs = Number.NEGATIVE_INFINITY

  /** @param resting The limit of a node with little to do. */
  constructor(private readonly resting: number) {
    this.value = resting
  }

  /** The longest time of a quick answer. */
  get quickMs(): number {
    return QUEUE_MS + 2 * this.baseMs
  }

  /**
   * Call it for `count` requests that began together and have ended now.
   * @param inProgress How many requests were in progress, including these.
   */
  onAnswered(count: number, startedMs: number, nowMs: number, inProgress: number): void {
    const tookMs = nowMs - startedMs
    invariant(this.value >= 1, 'some request may always begin')
    const share = Math.min(1, count * NEWEST_SHARE)
    this.usualMs += share * (tookMs - this.usualMs)
    if (inProgress > FEW) this.crowdedAtMs = nowMs
    if (tookMs < this.baseMs) this.baseMs += share * (tookMs - this.baseMs)
    else if (startedMs > this.crowdedAtMs) {
      // After an overload, few requests may still queue behind those of other nodes. Tolerating
      // twice that time would slow those nodes down in turn, so it counts half.
      const seenMs = this.value < this.resting ? Math.max(this.baseMs, tookMs / 2) : tookMs
      this.baseMs += share * (seenMs - this.baseMs)
    }
    if (tookMs <= this.quickMs) {
      this.quickAtMs = nowMs
      if (inProgress >= this.value * USED_SHARE) this.value += count
      else if (this.value < this.resting) this.value = Math.min(this.resting, this.value + count)
      else this.value = Math.max(this.resting, this.value - count)
    } else if (nowMs - this.quickAtMs > QUEUE_MS) {
      this.value = Math.max(Math.min(LIMIT_MIN, this.resting), this.value - count / 2)
    }
  }

  /**
   * Raises the limit a little. Called when no request is answered at all, because the requests in
   * progress may be stuck on something that new requests do not need.
   */
  probe(inProgress: number): void {
    this.value = Math.max(this.value, inProgress + LIMIT_MIN)
  }
}
