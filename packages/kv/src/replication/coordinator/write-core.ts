import {
  compareStamps,
  invariant,
  isRefusal,
  ReplicaOutcome,
  type RowQuorum,
  STAMP_BYTES,
} from '@cassiopeia/protocol'

/**
 * The quorum vote on one write. The write is stamped and sent to all replicas. Each one accepts it,
 * reports a newer version (the write is dominated), or refuses. If as many replicas as the
 * consistency level requires accept it, it is acknowledged after this one round trip. If too few are
 * left, it fails, after retries on those that were only overloaded (`BusyReplicas`).
 *
 * A dominated write has a dilemma. The newer version may have been acknowledged before the write
 * began, since clocks differ; then the write needs a higher stamp. Or a reader may have seen the
 * write already; then a higher stamp would apply it twice. At QUORUM, reads and Paxos rounds answer
 * only from cells that a quorum has accepted, so the answers tell the two cases apart:
 *
 * 1. A quorum has accepted the write. It overlaps the quorum of every earlier write, so the stamp
 *    is high enough. The write is acknowledged, whatever the other replicas have.
 * 2. The replicas where it is dominated, and not disputed (`RecentCells`), overlap every quorum. Or
 *    no replica has accepted it. The cell is *void*: it was never seen, and never will be. The write
 *    is restamped. Versions that still dominate it are concurrent, so they count as acceptances.
 * 3. Otherwise a Paxos round may have built on the cell, or a silent replica may have completed its
 *    quorum. The write is finished as an atomic operation, which finds that out (`lineage.ts`).
 *    If it cannot, the outcome is unknown. `stamp-check.ts` avoids that while a replica is missing.
 *
 * Other consistency levels do not overlap in this way. There, a dominated write gets a stamp just
 * above the newer version (`heirs.ts`).
 *
 * - A stamp that the client has chosen never changes. If such a write is dominated, it is reported
 *   as superseded.
 * - A replica refuses stamps up to its repair cutoff, so that the cells which repair has compared
 *   do not change. If such refusals keep the write from its level, it also needs a higher stamp.
 *
 * While a partition moves, a write must reach its level both among the present replicas and among
 * the next ones, which hold the partition after the move (`ReplicaQuorum`).
 *
 * Replicas that do not count for the level get the write and hints, but their answers decide
 * nothing. Otherwise a write at LOCAL_QUORUM could come to depend on another datacenter.
 */

export const WriteStep = Object.freeze({
  wait: 0,
  /** Enough replicas hold the write, and none of them has a newer version: acknowledge it. */
  written: 1,
  /** Enough replicas have answered, but one has a newer version: restamp and send again. */
  restamp: 2,
  /** Too few replicas can still answer. */
  failed: 3,
  /** The write has conflicted with an atomic operation, and must be finished as one too. */
  serial: 4,
  /** The answers conflict, and a missing one may decide. If it is late, continue with `serial`. */
  tied: 5,
})
export type WriteStep = (typeof WriteStep)[keyof typeof WriteStep]

const PENDING = 255
const LOST = 254
const UNSENT = 253

/** Does no I/O. Instances are pooled, and keep results in fields to avoid allocations. */
export class WriteCore {
  /** The replicas that hold the write durably, as bits. */
  holding = 0
  /** Those of `holding` that had nothing newer, and those that had, without a dispute. */
  accepted = 0
  private hidden = 0
  /** Whether the consistency level needs exactly a quorum, so that rules 1 to 3 apply. */
  isLinearizable = false
  private quorum!: RowQuorum
  /** The highest stamp that replicas have reported: a version, repair cutoff or ballot. */
  readonly newest = Buffer.alloc(STAMP_BYTES)
  dominated = false
  /** A replica has refused because its cluster map lists other replicas for the partition. */
  isOutdated = false
  /** The replicas that have not answered yet, as bits. */
  pending = 0
  /** The replicas that count for the level and were too overloaded to take the write, as bits. */
  busy = 0
  /** Whether the write is pausing before a retry on the busy replicas. `pauses` counts pauses. */
  isPaused = false
  pauses = 0
  private isBelowCutoff = false
  /** A replica has reported a newer cell of an atomic operation, or a Paxos promise. */
  metSerial = false
  private keepStamp = false
  /** See `begin`. */
  isAbove = false
  private outcomes = new Uint8Array(8)
  private replicas = 0

  /**
   * Begins the vote on a write, or on its next stamp.
   * @param isAbove A quorum has reported its stamps, before a restamp or in a check. So the write's
   * stamp is above all writes that had been acknowledged when it began.
   */
  begin(replicas: number, quorum: RowQuorum, keepStamp: boolean, isAbove = false): void {
    invariant(replicas <= 32, 'a bit mask holds all replicas')
    if (this.outcomes.length < replicas) this.outcomes = new Uint8Array(replicas)
    for (let i = 0; i < replicas; i += 1) this.outcomes[i] = UNSENT
    this.replicas = replicas
    this.quorum = quorum
    this.keepStamp = keepStamp
    this.isAbove = isAbove
    this.holding = 0
    this.accepted = 0
    this.hidden = 0
    this.isOutdated = false
    this.pending = 0
    this.busy = 0
    this.isPaused = false
    this.pauses = 0
    this.dominated = false
    this.isBelowCutoff = false
    this.metSerial = false
  }

  sent(replica: number): void {
    const outcome = this.outcomes[replica]
    invariant(
      outcome === UNSENT ||
        outcome === ReplicaOutcome.overloaded ||
        outcome === ReplicaOutcome.promised,
      'a replica gets a write again only if it has put the write off',
    )
    this.outcomes[replica] = PENDING
    this.pending |= 1 << replica
  }

  /** Call it instead of `sent` if the link to the replica has too much unsent output. */
  onLinkFull(replica: number): void {
    if (this.counts(replica)) this.busy |= 1 << replica
  }

  pause(): void {
    invariant(this.busy !== 0 && !this.isPaused, 'a write pauses once for its busy replicas')
    this.isPaused = true
    this.pauses += 1
  }

  /** @returns the replicas that were busy. Their refusals stand until `sent` is called. */
  resume(): number {
    const { busy } = this
    this.busy = 0
    this.isPaused = false
    return busy
  }

  isPending(replica: number): boolean {
    return replica < this.replicas && this.outcomes[replica] === PENDING
  }

  /**
   * Records a replica's answer. Ignores an answer that is repeated, or was not asked for.
   * @param newest Contains a stamp at offset `newestAt`: the newer version's for `dominated` and
   * `serialStands`, the cutoff for `belowRepairCutoff`, and the ballot for `promised`.
   */
  onOutcome(
    replica: number,
    outcome: ReplicaOutcome,
    newest?: Buffer,
    newestAt = 0,
    isDisputed = false,
  ): WriteStep {
    if (!this.isPending(replica)) return WriteStep.wait
    // A peer may send any byte, which must not be taken for one of this core's own states.
    this.outcomes[replica] = outcome < UNSENT ? outcome : LOST
    this.pending &= ~(1 << replica)
    if (this.isHeldBy(replica)) this.holding |= 1 << replica
    if (outcome === ReplicaOutcome.applied) this.accepted |= 1 << replica
    else if (this.counts(replica)) {
      if (outcome === ReplicaOutcome.dominated && !isDisputed) this.hidden |= 1 << replica
      if (outcome === ReplicaOutcome.overloaded) this.busy |= 1 << replica
      else this.noteObstacle(outcome, newest!, newestAt)
    }
    return this.judge()
  }

  /** Whether the replica counts for the level, now or after the partition's move. */
  counts(replica: number): boolean {
    return (this.voters & (1 << replica)) !== 0
  }

  private get voters(): number {
    return this.quorum.present.replicas | this.quorum.next.replicas
  }

  private noteObstacle(outcome: ReplicaOutcome, newest: Buffer, newestAt: number): void {
    this.metSerial ||=
      outcome === ReplicaOutcome.serialStands || outcome === ReplicaOutcome.promised
    if (outcome === ReplicaOutcome.dominated || outcome === ReplicaOutcome.serialStands) {
      this.noteNewer(newest, newestAt)
      this.dominated = true
    } else if (
      outcome === ReplicaOutcome.belowRepairCutoff ||
      outcome === ReplicaOutcome.promised
    ) {
      this.noteNewer(newest, newestAt)
      this.isBelowCutoff = true
    } else if (outcome === ReplicaOutcome.staleMap) {
      this.isOutdated = true
    }
  }

  /** The replica will not answer any more. It is unknown whether it has applied the write. */
  onLost(replica: number): WriteStep {
    if (!this.isPending(replica)) return WriteStep.wait
    this.outcomes[replica] = LOST
    this.pending &= ~(1 << replica)
    return this.judge()
  }

  /** Whether as many replicas as the level requires hold the write, or something newer. */
  get isReached(): boolean {
    return this.quorum.joint.isMet(this.holding)
  }

  /** How many of the partition's present replicas hold the write. */
  get received(): number {
    return this.quorum.present.count(this.holding)
  }

  /** Returns the next step. Call it also once after the write has been sent to all replicas. */
  judge(): WriteStep {
    invariant((this.holding & this.pending) === 0, 'a replica that holds a write has answered')
    if (this.isReached) {
      return this.dominated && !this.keepStamp ? this.judgeConflict() : WriteStep.written
    }
    if (this.mayReach) {
      // Paxos could finish the write without the replicas that have not answered.
      const isTied = this.metSerial && this.isLinearizable && !this.keepStamp
      return isTied && this.quorum.joint.isMet(~this.pending) ? WriteStep.tied : WriteStep.wait
    }
    if (!this.isBelowCutoff) return WriteStep.failed
    if (!this.keepStamp) return this.judgeConflict()
    // If all replicas refuse, the write was not applied. A client that has chosen the stamp needs
    // to know that, so wait for every answer.
    const awaited = this.metSerial ? this.pending & this.voters : this.pending
    if (awaited !== 0) return WriteStep.wait
    return this.metSerial ? WriteStep.serial : WriteStep.failed
  }

  private judgeConflict(): WriteStep {
    const { metSerial, isAbove, pending } = this
    if (!this.isLinearizable) {
      if (metSerial) return WriteStep.serial
      return isAbove && this.isReached ? WriteStep.written : WriteStep.restamp
    }
    const { joint } = this.quorum
    const confirmed = isAbove ? this.accepted | this.hidden : this.accepted
    if (joint.isMet(confirmed)) return WriteStep.written
    if (this.isVoid) return metSerial || isAbove ? WriteStep.serial : WriteStep.restamp
    const mayBeVoid = this.accepted === 0 || joint.isWitnessed(this.hidden | pending)
    const mayDecide = joint.isMet(confirmed | pending) || (mayBeVoid && !metSerial)
    return (pending & this.voters) !== 0 && mayDecide ? WriteStep.tied : WriteStep.serial
  }

  /** Whether the cell with the present stamp can never take effect: see rule 2. */
  get isVoid(): boolean {
    if (this.isLinearizable && this.quorum.joint.isWitnessed(this.hidden)) return true
    return !this.mayBeApplied(this.holding & ~this.accepted)
  }

  /** Whether the replica has confirmed that it holds the write, or something newer. */
  isHeldBy(replica: number): boolean {
    const outcome = this.outcomes[replica]!
    return (
      outcome === ReplicaOutcome.applied ||
      outcome === ReplicaOutcome.dominated ||
      outcome === ReplicaOutcome.serialStands
    )
  }

  get isHeldByAll(): boolean {
    return this.holding >>> 0 === -1 >>> (32 - this.replicas)
  }

  /** Whether the replica has missed the write, and would accept it later as a hint. */
  wantsHint(replica: number): boolean {
    if (this.isHeldBy(replica)) return false
    const outcome = this.outcomes[replica]!
    return outcome !== ReplicaOutcome.belowRepairCutoff && outcome !== ReplicaOutcome.invalid
  }

  /** Returns a replica's answer, for an error's causes. Undefined if it has given none. */
  outcomeOf(replica: number): ReplicaOutcome | undefined {
    const outcome = this.outcomes[replica]!
    return outcome >= UNSENT ? undefined : (outcome as ReplicaOutcome)
  }

  /** Whether a replica of this vote, except for `others`, may hold the write now or later. */
  mayBeApplied(others = 0): boolean {
    for (let replica = 0; replica < this.replicas; replica += 1) {
      const outcome = this.outcomes[replica]!
      if (outcome === UNSENT || (others & (1 << replica)) !== 0) continue
      // A disk that has failed may have kept the write without confirming it.
      if (!isRefusal(outcome) || outcome >= LOST || outcome === ReplicaOutcome.storage) return true
    }
    return false
  }

  /** Whether the missing answers can still complete the level. */
  get mayReach(): boolean {
    return this.quorum.joint.isMet(this.holding | this.pending)
  }

  /** Whether the missing answers and the busy replicas together can complete the level. */
  get mayReachLater(): boolean {
    return this.quorum.joint.isMet(this.holding | this.pending | this.busy)
  }

  private noteNewer(stamp: Buffer, at: number): void {
    const isFirst = !this.dominated && !this.isBelowCutoff
    if (isFirst || compareStamps(stamp, at, this.newest, 0) > 0) {
      stamp.copy(this.newest, 0, at, at + STAMP_BYTES)
    }
  }
}
