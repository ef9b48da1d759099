import { CassioError, invariant } from '@cassiopeia/protocol'
import type { Participant } from './repair-calls'
import { DEFAULT_LIMITS, type RepairLimits } from './repair-limits'
import type { PartitionOutcome, SessionPlan, SessionWatch } from './session-plan'

/** The state of one partition in a repair session. */
export interface Work {
  readonly partition: number
  readonly others: readonly Participant[]
  /** The proof: the highest stamp up to which some replica knows that all replicas agree. */
  provenMs: number
  /** Whether the cells up to the proof are compared too. */
  isFull: boolean
  /** Whether differences were copied since the partition's digests were taken. */
  isCopied: boolean
  hasDiffered: boolean
  /** The replica that is damaged, and takes part anyway: see `salvage.ts`. */
  salvaged?: Participant
}

export const DAMAGED = 'a damaged block lies in the partition'

/**
 * The state that the steps of a repair session share: the plan, the replicas, and each partition's
 * outcome. A partition is *blocked* once a step has failed for it; later steps skip it.
 */
export class RepairContext {
  /** The repair cutoff and the time at which expiry is judged, as sent to the replicas. */
  readonly limits: { readonly cutoffMs: number; readonly judgedMs?: number }
  private readonly outcomes = new Map<number, PartitionOutcome>()
  private hasBlocked = false

  constructor(
    readonly own: Participant,
    readonly plan: SessionPlan,
    readonly watch: SessionWatch,
    readonly sizes: RepairLimits = DEFAULT_LIMITS,
  ) {
    checkPlan(plan, own)
    const { cutoffMs, judgedMs } = plan
    this.limits = judgedMs === undefined ? { cutoffMs } : { cutoffMs, judgedMs }
  }

  /** The participants that hold a partition, beginning with this node. */
  replicasOf(work: Work): Participant[] {
    return [this.own, ...work.others]
  }

  /** Calls `ask` for each replica with its partitions. A failed call blocks those partitions. */
  async askAll(
    works: readonly Work[],
    ask: (participant: Participant, mine: readonly Work[]) => Promise<void>,
  ): Promise<void> {
    const { pause } = this.watch
    const shares = [...this.shares(works)]
    if (pause !== undefined) await pause()
    await Promise.all(shares.map((share) => this.ask(...share, ask)))
    if (pause !== undefined) await pause()
  }

  async ask(
    participant: Participant,
    mine: readonly Work[],
    ask: (participant: Participant, mine: readonly Work[]) => Promise<void>,
  ): Promise<void> {
    try {
      await ask(participant, mine)
    } catch (error) {
      if (!(error instanceof CassioError)) throw error
      if (error.code === 'CASSIO_STALE_MAP') this.watch.onStaleMap?.()
      for (const work of mine) this.block(work, participant, error.message)
    }
  }

  /** Groups the partitions by replica: each replica gets those that it holds. */
  shares(works: readonly Work[]): Map<Participant, Work[]> {
    const shares = new Map<Participant, Work[]>()
    if (works.length > 0) shares.set(this.own, [...works])
    for (const work of works) {
      for (const participant of work.others) {
        const share = shares.get(participant)
        if (share === undefined) shares.set(participant, [work])
        else share.push(work)
      }
    }
    return shares
  }

  isBlocked({ partition }: Work): boolean {
    return this.outcomes.get(partition)?.state === 'blocked'
  }

  block({ partition }: Work, { name }: Participant, reason: string): void {
    const blockers = this.outcomes.get(partition)?.blockers ?? []
    invariant(this.outcomes.get(partition)?.state !== 'verified', 'a proof is never taken back')
    this.hasBlocked = true
    const known = blockers.some(({ node }) => node === name)
    const all = known ? blockers : [...blockers, { node: name, reason }]
    this.outcomes.set(partition, { partition, state: 'blocked', blockers: all })
  }

  unblocked(works: Iterable<Work>): Work[] {
    return this.hasBlocked ? [...works].filter((work) => !this.isBlocked(work)) : [...works]
  }

  /** Reports that the replicas differ, once for each partition. */
  noteDiffered(work: Work): void {
    if (!work.hasDiffered) this.watch.onDiffered(1)
    work.hasDiffered = true
  }

  results(): PartitionOutcome[] {
    const { outcomes, plan } = this
    invariant(
      outcomes.size === plan.partitions.length,
      'each partition of a session has an outcome',
    )
    return plan.partitions.map((partition) => outcomes.get(partition)!)
  }

  finish({ partition, isFull }: Work, state: PartitionOutcome['state']): void {
    invariant(
      !this.outcomes.has(partition),
      'a blocked or finished partition is not finished again',
    )
    invariant(state !== 'verified' || this.plan.complete, 'a proof needs all replicas')
    this.outcomes.set(partition, { partition, state, blockers: [], isPartial: !isFull })
  }
}

function checkPlan({ partitions, others, complete, isMove }: SessionPlan, own: Participant): void {
  invariant(others.length === partitions.length, 'each partition has its participants')
  invariant(!(complete && isMove === true), 'nothing is proven while a partition moves')
  partitions.forEach((partition, i) => {
    invariant(i === 0 || partitions[i - 1]! < partition, 'the partitions of a session rise')
  })
  for (const each of new Set(others)) {
    invariant(new Set([own, ...each]).size === each.length + 1, 'no replica takes part twice')
  }
}
