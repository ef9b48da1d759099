/** Relaying delays a heartbeat by at most this many intervals. Later ones were sent late. */
const DELAY_MAX_INTERVALS = 5
/** The gap between a peer's heartbeats may grow by this factor from one heartbeat to the next. */
const SLOWING = 1.05

/**
 * Measures how suspicious a peer's silence is, from the gaps between its heartbeats:
 *
 * phi = silence / (mean gap · ln 10)
 *
 * A live peer reaches phi 1 about once in 10 gaps, and phi 8 once in 10⁸.
 *
 * @see Hayashibara et al., "The φ Accrual Failure Detector", SRDS 2004. Like Cassandra, this class
 * assumes exponentially distributed gaps, so the mean is the only parameter.
 */
export class PhiAccrual {
  private readonly gaps: Float64Array
  private count = 0
  private next = 0
  private sum = 0
  private lastMs = Number.NaN

  /**
   * @param windowSize How many gaps count, 1 to 10,000. @throws RangeError outside these limits.
   * @param gapMaxMs Longer gaps are outages, and do not count.
   * @param gapMinMs The interval of heartbeats. A shorter mean comes from heartbeats that were
   * delayed and arrived together, and would make any silence suspicious.
   */
  constructor(
    windowSize: number,
    private readonly gapMaxMs: number,
    private readonly gapMinMs = 1,
  ) {
    if (!Number.isInteger(windowSize) || windowSize < 1 || windowSize > 10_000) {
      throw new RangeError(`windowSize must be 1 to 10,000, not ${windowSize}`)
    }
    this.gaps = new Float64Array(windowSize)
  }

  /**
   * @param nowMs Monotonic milliseconds, never less than in an earlier call.
   * @param beats How many heartbeats the peer has made since the last one that was noted.
   */
  heartbeat(nowMs: number, beats = 1): void {
    const gap = (nowMs - this.lastMs) / beats
    this.lastMs = nowMs
    if (!(gap <= this.gapMaxMs)) return
    if (this.count === this.gaps.length) this.sum -= this.gaps[this.next]!
    else this.count += 1
    this.gaps[this.next] = gap
    this.sum += gap
    this.next = (this.next + 1) % this.gaps.length
  }

  /**
   * Notes a heartbeat that other nodes have relayed. Relaying adds a random delay of up to a few
   * intervals, so the heartbeat is dated back to when it was due. Otherwise each node would notice
   * a dead peer at a different time, and the larger the cluster, the later.
   *
   * @see Chen et al., "On the Quality of Service of Failure Detectors", IEEE Transactions on
   * Computers 51(5), 2002, which also estimates arrivals from the sequence numbers of heartbeats.
   */
  relayed(nowMs: number, beats: number): void {
    const dueMs = this.lastMs + beats * this.meanMs * SLOWING
    const isDelayed = dueMs < nowMs && nowMs - dueMs <= DELAY_MAX_INTERVALS * this.gapMinMs
    this.heartbeat(isDelayed ? dueMs : nowMs, beats)
  }

  /** @returns phi, 0 or more; 0 until a heartbeat has arrived. */
  phi(nowMs: number): number {
    if (!this.hasHeartbeat) return 0
    return Math.max(0, nowMs - this.lastMs) / (this.meanMs * Math.LN10)
  }

  private get meanMs(): number {
    // A single heartbeat has no gap yet, but long silence after it must still become suspicious.
    const usual = this.count === 0 ? this.gapMaxMs / 2 : this.sum / this.count
    return Math.max(this.gapMinMs, usual)
  }

  get hasHeartbeat(): boolean {
    return !Number.isNaN(this.lastMs)
  }
}
