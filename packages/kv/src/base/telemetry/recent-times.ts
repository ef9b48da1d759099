import type { Percentiles } from '@cassiopeia/protocol'
import type { RequestTimes, Verb } from './request-times'
import { percentileMs, TIME_BUCKETS } from './time-buckets'

const EVERY_MS = 2_000
/** The request histogram is copied every `EVERY_MS`. This many copies are kept: ten seconds. */
const KEPT = 5

/** How long requests of the given kinds (`verbs`) have taken in the last ten seconds. */
export class RecentTimes {
  /** Earlier copies of the histogram of request durations, the oldest first. */
  private readonly earlier: Float64Array[] = [new Float64Array(TIME_BUCKETS)]
  private takenMs = Number.NEGATIVE_INFINITY
  private changes = 0

  constructor(
    private readonly times: Pick<RequestTimes, 'addWaits' | 'changes'>,
    private readonly verbs: readonly Verb[],
  ) {}

  /** Call this every second, or more often. */
  tick(nowMs: number): void {
    if (nowMs < this.takenMs + EVERY_MS) return
    this.takenMs = nowMs
    // Reuse the array of the oldest copy, which is dropped now.
    const sums =
      this.earlier.length === KEPT ? this.earlier.shift()! : new Float64Array(TIME_BUCKETS)
    const { changes } = this.times
    if (changes === this.changes) {
      // Without new requests the sums would be the same.
      sums.set(this.earlier.at(-1)!)
    } else {
      sums.fill(0)
      this.times.addWaits(this.verbs, sums)
    }
    this.changes = changes
    this.earlier.push(sums)
  }

  get percentiles(): Percentiles {
    const counts = new Float64Array(TIME_BUCKETS)
    this.times.addWaits(this.verbs, counts)
    const [oldest] = this.earlier
    for (let i = 0; i < TIME_BUCKETS; i += 1) counts[i] = counts[i]! - oldest![i]!
    return { p50: rounded(percentileMs(counts, 0.5)), p99: rounded(percentileMs(counts, 0.99)) }
  }
}

function rounded(ms: number | null): number | null {
  return ms === null ? null : Math.round(ms * 1000) / 1000
}
