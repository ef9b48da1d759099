import type { RepairState } from '@cassiopeia/kv'

export interface ScheduleTimes {
  readonly monotonicMs: number
  /** The proof that a comparison would reach if it began now. */
  readonly reachableMs: number
  readonly intervalMs: number
}

const NEVER_SWEPT = -1

/**
 * Decides which partitions of one keyspace need a pass of the sweep, or a new proof. Pure.
 *
 * A pass leaves nothing to do under its proof. So the next pass needs a later proof, and a reason:
 * cells have arrived, or the proof has reached the time that the last pass has noted. Repair
 * compares a partition by itself only after writes. For a partition that only waits for a time, the
 * sweep asks for a comparison, at most once in each interval of repair.
 *
 * The schedule is only in memory. After a start, each partition gets one pass.
 */
export class SweepSchedule {
  /** By partition, of its last pass: the proof, and how many cells had arrived before it. */
  private readonly sweptMs: Float64Array
  private readonly arrivals: Uint32Array
  /** 1 if the last pass has found cells of tables. */
  private readonly hasTables: Uint8Array
  /**
   * The lowest proof under which a pass may find something; Infinity if only a write can cause
   * that.
   */
  private readonly dueMs: Float64Array
  /** By the monotonic clock: since when a pass is wanted, and when a proof was last asked for. */
  private readonly wantedMs: Float64Array
  private readonly askedMs: Float64Array
  /** The latest proof that was seen, and since when it is known, by the monotonic clock. */
  private readonly seenMs: Float64Array
  private readonly seenSinceMs: Float64Array

  /** @param first The number of the keyspace's first partition. */
  constructor(
    private readonly first: number,
    private readonly state: Pick<RepairState, 'cutoffs' | 'isFullDue'>,
  ) {
    const filled = (value: number) => new Float64Array(state.cutoffs.blockSize).fill(value)
    this.sweptMs = filled(NEVER_SWEPT)
    this.arrivals = new Uint32Array(state.cutoffs.blockSize)
    this.hasTables = new Uint8Array(state.cutoffs.blockSize)
    this.dueMs = filled(Number.POSITIVE_INFINITY)
    this.wantedMs = filled(Number.POSITIVE_INFINITY)
    this.askedMs = filled(Number.NEGATIVE_INFINITY)
    this.seenMs = filled(NEVER_SWEPT)
    this.seenSinceMs = filled(0)
  }

  /** Returns a time by which this node had the partition's present proof. */
  provenSinceMs(partition: number, nowMs: number): number {
    const at = partition - this.first
    const proofMs = this.state.cutoffs.provenOf(partition)
    if (proofMs !== this.seenMs[at]) {
      this.seenMs[at] = proofMs
      this.seenSinceMs[at] = nowMs
    }
    return this.seenSinceMs[at]!
  }

  /** Call it after new proofs, so that `provenSinceMs` is early when their passes begin. */
  noteProofs(nowMs: number): void {
    for (let at = 0; at < this.seenMs.length; at += 1) this.provenSinceMs(this.first + at, nowMs)
  }

  /**
   * Returns what a partition needs now. After 'proof', the caller asks for a comparison.
   * @param isProvable Whether a comparison could prove the partition.
   */
  needOf(
    partition: number,
    times: ScheduleTimes,
    isProvable: boolean,
  ): 'pass' | 'proof' | undefined {
    const at = partition - this.first
    const isDue = this.isDue(partition)
    if (!isDue && !this.hasWorkUnder(partition, times.reachableMs)) return undefined
    this.wantedMs[at] = Math.min(this.wantedMs[at]!, times.monotonicMs)
    if (isDue) return 'pass'
    if (this.dueMs[at]! > times.reachableMs) return undefined
    const isRecent =
      times.reachableMs < this.state.cutoffs.provenOf(partition) + times.intervalMs ||
      times.monotonicMs < this.askedMs[at]! + times.intervalMs
    if (isRecent || !isProvable) return undefined
    this.askedMs[at] = times.monotonicMs
    return 'proof'
  }

  /** Returns those of the consecutive partitions that may need something, or wait already. */
  candidates(from: number, count: number, reachableMs: number): number[] {
    const partitions: number[] = []
    for (let at = from; at < Math.min(from + count, this.sweptMs.length); at += 1) {
      const partition = this.first + at
      const isWaiting = this.wantedMs[at]! < Number.POSITIVE_INFINITY
      if (isWaiting || this.hasWorkUnder(partition, reachableMs) || this.isDue(partition))
        partitions.push(partition)
    }
    return partitions
  }

  isDue(partition: number): boolean {
    const { cutoffs } = this.state
    const at = partition - this.first
    if (this.sweptMs[at] === NEVER_SWEPT) return true
    const proofMs = cutoffs.provenOf(partition)
    if (proofMs <= this.sweptMs[at]! || !mayJudge(this.state, partition)) return false
    return this.hasWorkUnder(partition, proofMs)
  }

  /** Whether a pass under this proof may find something that the last pass has not. */
  hasWorkUnder(partition: number, proofMs: number): boolean {
    const at = partition - this.first
    const hasArrivals = this.state.cutoffs.arrivals[partition] !== this.arrivals[at]
    return hasArrivals || proofMs >= this.dueMs[at]!
  }

  /** Since when the partition has waited, by the monotonic clock; Infinity if it does not wait. */
  wantedMsOf(partition: number): number {
    return this.wantedMs[partition - this.first]!
  }

  /** Records a pass. If it has failed, the partition is still wanted, under the next proof. */
  notePass(partition: number, pass: PassRecord): void {
    const at = partition - this.first
    this.sweptMs[at] = pass.proofMs
    this.arrivals[at] = pass.arrivals
    this.hasTables[at] = Number(pass.hasTables)
    this.dueMs[at] = pass.hasFailed ? 0 : pass.dueMs
    if (!pass.hasFailed) this.wantedMs[at] = Number.POSITIVE_INFINITY
  }

  /** Gives the chosen partitions a pass as soon as this node leads them, even without a proof. */
  forgetPasses(isChosen: (partition: number) => boolean): void {
    this.sweptMs.forEach((sweptMs, at) => {
      if (sweptMs !== NEVER_SWEPT && isChosen(this.first + at)) this.sweptMs[at] = NEVER_SWEPT
    })
  }

  /** Gives the partitions with tables a pass under their next proof, for a new schema. */
  reconsider(): void {
    this.hasTables.forEach((hasTables, at) => {
      if (hasTables === 1) this.dueMs[at] = 0
    })
  }
}

export interface PassRecord {
  /** 0 if the pass has judged nothing. */
  readonly proofMs: number
  readonly arrivals: number
  readonly dueMs: number
  readonly hasTables: boolean
  readonly hasFailed: boolean
}

/**
 * Whether this replica may judge the partition's cells now. It must have all proven cells. And its
 * repair cutoff must accept the lowest stamp above the proof, which it does not during a
 * comparison, or after one that has broken off.
 */
export function mayJudge(
  state: Pick<RepairState, 'cutoffs' | 'isFullDue'>,
  partition: number,
): boolean {
  const { cutoffs } = state
  return !state.isFullDue(partition) && cutoffs.cutoffOf(partition) === cutoffs.provenOf(partition)
}
