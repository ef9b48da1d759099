import type { Clock, Timer, Timers } from '@cassiopeia/env'

/** The current rate is the average over this time. */
const WINDOW_MS = 5_000
/**
 * Streaming pauses after each batch, for the batch's cost in milliseconds times the pause factor.
 * These are the factors for an idle node and for a busy node.
 */
const PAUSE_FACTOR_MIN = 0.25
const PAUSE_FACTOR_MAX = 8
/** While client requests wait for the processor, the pause factor may grow to this. */
const PAUSE_FACTOR_OVERLOADED = 64
/** After each batch, the pause factor is multiplied by one of these three. */
const FACTOR_FALL = 0.8
const FACTOR_RISE = 1.5
const FACTOR_RISE_OVERLOADED = 2
/** No pause is longer, not even after a batch of one huge value. */
const PAUSE_MS_MAX = 3_000
/** A timer that fires later than this had to wait for other work of the node. */
const LATE_MS = 2
/** A timer that fires later than this shows that the node, or its machine, is overloaded. */
const OVERLOADED_MS = 40
/**
 * A batch that takes this many times as long as usual has waited for other nodes, or for a
 * processor.
 */
const SLOW_FACTOR = 4
/** The shortest pause. Pauses also measure how late timers fire, which needs this much time. */
const PAUSE_MS_MIN = 1
/**
 * A batch from another datacenter spends most of its time on the link, so its duration does not
 * show its cost. The cost is estimated instead: per byte that is copied, and per key that is
 * compared.
 */
const REMOTE_BYTE_MS = 10 / 2 ** 20
const REMOTE_KEY_MS = 0.001

/**
 * Limits how fast partitions are streamed: by a rate in bytes per second, and by a pause after each
 * batch. The pause is the batch's cost in milliseconds times a factor. The factor rises while
 * clients keep this node or the sender busy. It rises further while this node is overloaded, and
 * falls again afterwards. While no clients use the cluster, only the rate applies.
 */
export class Pace {
  bytes = 0
  /** The bytes moved so far use up the allowed rate until this time. */
  private paidUntilMs = 0
  private lateMs = 0
  private factor = PAUSE_FACTOR_MAX
  private readonly copying = new BatchCost()
  private readonly comparing = new BatchCost()
  private closed = false
  private readonly rests = new Set<() => void>()
  private readonly recent: { readonly atMs: number; readonly bytes: number }[] = []

  constructor(
    private readonly bytesPerSecondMax: number,
    private readonly isBusy: () => boolean,
    private readonly clock: Clock,
    private readonly timers: Timers,
    private readonly isIdle: () => boolean = () => false,
  ) {}

  get bytesPerSecond(): number {
    this.forgetOld()
    const bytes = this.recent.reduce((sum, each) => sum + each.bytes, 0)
    return Math.round((bytes * 1_000) / WINDOW_MS)
  }

  /** Counts moved bytes without charging them to the rate limit. */
  count(bytes: number): void {
    this.bytes += bytes
    this.recent.push({ atMs: this.clock.monotonicMs(), bytes })
    this.forgetOld()
  }

  /**
   * Resolves when the next batch may begin.
   * @param tookMs How long it took to move these bytes.
   * @param isUrgent The batch does not wait until the node is less busy.
   * @param isRemote The batch has crossed the link between datacenters.
   */
  async spend(bytes: number, tookMs: number, isUrgent: boolean, isRemote = false): Promise<void> {
    const nowMs = this.clock.monotonicMs()
    this.count(bytes)
    const costMs = (bytes * 1_000) / this.bytesPerSecondMax
    this.paidUntilMs = Math.max(this.paidUntilMs, nowMs - tookMs) + costMs
    const pauseMs = isRemote
      ? this.pauseMs(bytes * REMOTE_BYTE_MS, 0, isUrgent)
      : this.pauseMs(this.copying.of(bytes, tookMs), tookMs, isUrgent)
    await this.rest(Math.max(pauseMs, this.paidUntilMs - nowMs))
  }

  /** Like `spend`, after a comparison. @param keys The number of keys that were compared. */
  async giveWay(keys: number, tookMs: number, isUrgent: boolean, isRemote = false): Promise<void> {
    const costMs = isRemote ? keys * REMOTE_KEY_MS : this.comparing.of(keys, tookMs)
    await this.rest(this.pauseMs(costMs, isRemote ? 0 : tookMs, isUrgent))
  }

  private pauseMs(costMs: number, tookMs: number, isUrgent: boolean): number {
    const isSlow = costMs > 0 && tookMs > costMs * SLOW_FACTOR
    const isCrowded = isSlow || this.isBusy() || this.lateMs > LATE_MS
    const { factor } = this
    if (this.lateMs > OVERLOADED_MS) {
      this.factor = Math.min(PAUSE_FACTOR_OVERLOADED, factor * FACTOR_RISE_OVERLOADED)
    } else if (!isCrowded || factor > PAUSE_FACTOR_MAX) {
      this.factor = Math.max(PAUSE_FACTOR_MIN, factor * FACTOR_FALL)
    } else this.factor = Math.min(PAUSE_FACTOR_MAX, factor * FACTOR_RISE)
    if (isUrgent || this.isIdle()) return PAUSE_MS_MIN
    return Math.min(PAUSE_MS_MAX, Math.max(PAUSE_MS_MIN, costMs * this.factor))
  }

  /** Ends all pauses immediately. */
  close(): void {
    this.closed = true
    for (const end of [...this.rests]) end()
  }

  private rest(ms: number): Promise<void> {
    if (this.closed) return Promise.resolve()
    const dueMs = this.clock.monotonicMs() + ms
    return new Promise((resolve) => {
      const end = (): void => {
        timer.cancel()
        this.rests.delete(end)
        resolve()
      }
      const timer: Timer = this.timers.after(ms, () => {
        this.lateMs = this.clock.monotonicMs() - dueMs
        end()
      })
      this.rests.add(end)
    })
  }

  private forgetOld(): void {
    const fromMs = this.clock.monotonicMs() - WINDOW_MS
    while (this.recent.length > 0 && this.recent[0]!.atMs < fromMs) this.recent.shift()
  }
}

/** The cost estimate grows by this factor per batch, to adapt to slower machines and other data. */
const COST_RISE = 1.02

/**
 * Estimates the work that a batch of a given size costs. The quickest recent batches set the
 * estimate: a slower batch has waited for a processor or for another node, and waiting is no work.
 */
class BatchCost {
  private msPerUnit = Number.POSITIVE_INFINITY

  /**
   * Adds a batch to the estimate. @returns how many milliseconds of work the batch has cost, at
   * most `tookMs`.
   */
  of(units: number, tookMs: number): number {
    if (units <= 0) return 0
    this.msPerUnit = Math.min(this.msPerUnit * COST_RISE, tookMs / units)
    return this.msPerUnit * units
  }
}
