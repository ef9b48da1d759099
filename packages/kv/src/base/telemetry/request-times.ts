import type { Clock } from '@cassiopeia/env'
import {
  CONSISTENCY_LEVELS,
  type ConsistencyCode,
  type ErrorCode,
  invariant,
} from '@cassiopeia/protocol'
import type { HotKeys } from './hot-keys'
import type { SlowRequests } from './slow-requests'
import { bucketOf, TIME_BUCKETS } from './time-buckets'

/** The kinds of requests. They are numbers, because they are used as indexes. */
export const Verb = Object.freeze({ read: 0, write: 1, scan: 2, atomic: 3, transaction: 4 })
export type Verb = (typeof Verb)[keyof typeof Verb]
export const VERBS = Object.freeze(Object.keys(Verb)) as readonly (keyof typeof Verb)[]

export const Outcome = Object.freeze({
  ok: 0,
  timeout: 1,
  /** Too few replicas are live. */
  unavailable: 2,
  /** A limit of this node or of a replica is reached. */
  overloaded: 3,
  /** The request is impossible as it is. The client has to change it. */
  refused: 4,
  /** Everything else: disk errors, nodes that stop, or too few replicas that accepted a write. */
  failed: 5,
})
export type Outcome = (typeof Outcome)[keyof typeof Outcome]
export const OUTCOMES = Object.freeze(Object.keys(Outcome)) as readonly (keyof typeof Outcome)[]

/** A consistency level, or 0 (`SERIAL`) for requests that a majority decides on. */
export type LevelCode = 0 | ConsistencyCode
export const SERIAL = 0
export const LEVELS: readonly string[] = Object.freeze(['SERIAL', ...CONSISTENCY_LEVELS])

/** The number of series. A series is a combination of verb, consistency level and outcome. */
const SERIES = VERBS.length * LEVELS.length * OUTCOMES.length
/** Ended requests are counted in batches. A batch has at most this many entries. */
const ENDED_MAX = 512
/** The round trip to another datacenter explains at most this share of a request's duration. */
const DISTANCE_SHARE_MAX = 0.99

const OUTCOME_OF: Readonly<Partial<Record<ErrorCode, Outcome>>> = Object.freeze({
  CASSIO_TIMEOUT: Outcome.timeout,
  CASSIO_UNAVAILABLE: Outcome.unavailable,
  CASSIO_CONNECTION: Outcome.unavailable,
  CASSIO_OVERLOADED: Outcome.overloaded,
  CASSIO_FAILED: Outcome.failed,
  CASSIO_CLOSED: Outcome.failed,
  CASSIO_STORAGE: Outcome.failed,
  CASSIO_DISK_FULL: Outcome.failed,
  CASSIO_CORRUPT: Outcome.failed,
  CASSIO_INTERNAL: Outcome.failed,
})

/** The outcome for an error. Errors about a command's arguments are refusals. */
export function outcomeOf(error: Error): Outcome {
  return OUTCOME_OF[(error as { readonly code?: ErrorCode }).code!] ?? Outcome.refused
}

/** The requests with the same verb, level and outcome. */
export interface RequestSeries {
  readonly verb: keyof typeof Verb
  readonly level: string
  readonly outcome: keyof typeof Outcome
  readonly count: number
  readonly sumMs: number
  /** A histogram of the durations. The array is valid until the next request. */
  readonly counts: Float64Array
}

/**
 * Counts the requests that this node has coordinated, and how long they took, from when the node
 * had read them until their answers were sent. To be cheap, ended requests are collected in arrays,
 * and the clock is read once for all requests that end in the same turn of the event loop.
 */
export class RequestTimes {
  /** The number of requests for which `begin` was called, but not yet `endLate`. */
  inProgress = 0
  /**
   * Called for `count` requests that began together, and have succeeded or timed out. `ended` is
   * the size of the whole batch in which they are counted.
   */
  onAnswered: (count: number, startedMs: number, nowMs: number, ended: number) => void = () => {}
  private readonly counts = new Float64Array(SERIES * TIME_BUCKETS)
  private settled = 0
  private readonly sumsMs = new Float64Array(SERIES)
  private readonly endedSeries = new Uint16Array(ENDED_MAX)
  private readonly endedStartsMs = new Float64Array(ENDED_MAX)
  private readonly endedDistancesMs = new Float64Array(ENDED_MAX)
  private readonly endedCounts = new Uint32Array(ENDED_MAX)
  private ended = 0

  constructor(
    private readonly clock: Pick<Clock, 'monotonicMs'>,
    private readonly slow: SlowRequests,
    private readonly hotKeys: HotKeys,
  ) {}

  /**
   * Counts a request that has ended. @param startedMs By the node's monotonic clock.
   * @param distanceMs The round trip to another datacenter that the request has waited for. It is
   * left out of the duration that `onAnswered` sees, where it would look like overload.
   */
  end(verb: Verb, level: LevelCode, outcome: Outcome, startedMs: number, distanceMs = 0): void {
    const { ended: at, endedSeries, endedStartsMs, endedCounts } = this
    const series = (verb * LEVELS.length + level) * OUTCOMES.length + outcome
    // The requests of a pipeline begin together and often end together. They then share an entry.
    if (at > 0 && endedSeries[at - 1] === series && endedStartsMs[at - 1] === startedMs) {
      endedCounts[at - 1] = endedCounts[at - 1]! + 1
      return
    }
    endedSeries[at] = series
    endedStartsMs[at] = startedMs
    this.endedDistancesMs[at] = distanceMs
    endedCounts[at] = 1
    this.ended = at + 1
    if (at === 0) void Promise.resolve().then(this.settle)
    else if (at === ENDED_MAX - 1) this.settle()
  }

  /** Runs `run`, and counts it as a request. Give `key` if the request has exactly one key. */
  watch<Result>(
    verb: Verb,
    level: LevelCode,
    key: Buffer | undefined,
    run: () => Promise<Result>,
  ): Promise<Result> {
    if (key !== undefined && this.hotKeys.isDue()) {
      this.hotKeys.add(key, 0, key.length, verb !== Verb.read)
    }
    const startedMs = this.clock.monotonicMs()
    const result = run()
    this.begin()
    result.then(
      () => this.endLate(verb, level, Outcome.ok, startedMs, key),
      (error: Error) => this.endLate(verb, level, outcomeOf(error), startedMs, key),
    )
    return result
  }

  /** Counts a request as in progress, until `endLate`. */
  begin(): void {
    this.inProgress += 1
  }

  /** Like `end`, for requests that have waited for other nodes and may have been slow. */
  endLate(
    verb: Verb,
    level: LevelCode,
    outcome: Outcome,
    startedMs: number,
    key?: Buffer,
    name?: string,
  ): void {
    invariant(this.inProgress > 0, 'a request ends once')
    this.inProgress -= 1
    this.end(verb, level, outcome, startedMs)
    this.judge(verb, level, outcome, this.clock.monotonicMs() - startedMs, key, name)
  }

  /** Records the request if it was slow. `SlowRequests.note` explains `key` and `name`. */
  judge(
    verb: Verb,
    level: LevelCode,
    outcome: Outcome,
    tookMs: number,
    key?: Buffer,
    name?: string,
  ): void {
    if (tookMs < this.slow.limitMs) return
    this.slow.note(VERBS[verb]!, LEVELS[level]!, OUTCOMES[outcome]!, tookMs, key, name)
  }

  /** The counts since the node started, without empty series. */
  series(): readonly RequestSeries[] {
    this.settle()
    return Array.from({ length: SERIES }, (_, series) => {
      const counts = this.countsOf(series)
      const level = Math.floor(series / OUTCOMES.length)
      return {
        verb: VERBS[Math.floor(level / LEVELS.length)]!,
        level: LEVELS[level % LEVELS.length]!,
        outcome: OUTCOMES[series % OUTCOMES.length]!,
        count: counts.reduce((sum, count) => sum + count, 0),
        sumMs: this.sumsMs[series]!,
        counts,
      }
    }).filter(({ count }) => count > 0)
  }

  /** A counter that rises whenever more requests have been counted. */
  get changes(): number {
    this.settle()
    return this.settled
  }

  /** Adds the durations of requests that succeeded or timed out to the histogram `sums`. */
  addWaits(verbs: readonly Verb[], sums: Float64Array): void {
    this.settle()
    for (const verb of verbs) {
      for (let level = 0; level < LEVELS.length; level += 1) {
        const series = (verb * LEVELS.length + level) * OUTCOMES.length
        for (const outcome of [Outcome.ok, Outcome.timeout]) {
          const counts = this.countsOf(series + outcome)
          for (let i = 0; i < TIME_BUCKETS; i += 1) sums[i] = sums[i]! + counts[i]!
        }
      }
    }
  }

  private countsOf(series: number): Float64Array {
    return this.counts.subarray(series * TIME_BUCKETS, (series + 1) * TIME_BUCKETS)
  }

  /** Counts the batch of ended requests. */
  private readonly settle = (): void => {
    if (this.ended === 0) return
    const { counts, sumsMs, endedSeries, endedStartsMs, endedCounts, ended } = this
    const nowMs = this.clock.monotonicMs()
    let all = 0
    for (let i = 0; i < ended; i += 1) all += endedCounts[i]!
    for (let i = 0; i < ended; i += 1) {
      const series = endedSeries[i]!
      const ms = nowMs - endedStartsMs[i]!
      const at = series * TIME_BUCKETS + bucketOf(ms)
      counts[at] = counts[at]! + endedCounts[i]!
      sumsMs[series] = sumsMs[series]! + endedCounts[i]! * ms
      if (series % OUTCOMES.length <= Outcome.timeout) {
        const distanceMs = Math.min(this.endedDistancesMs[i]!, ms * DISTANCE_SHARE_MAX)
        this.onAnswered(endedCounts[i]!, endedStartsMs[i]! + distanceMs, nowMs, all)
      }
    }
    this.ended = 0
    this.settled += 1
  }
}
