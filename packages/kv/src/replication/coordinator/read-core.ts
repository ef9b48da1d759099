import {
  CellFlag,
  compareStamps,
  copyBytes,
  invariant,
  type NodeCause,
  type RowQuorum,
  reconcile,
  STAMP_BYTES,
  VOTE_BYTES,
  votesAgree,
  writeVote,
} from '@cassiopeia/protocol'

/**
 * Decides one read by the answers of its replicas, in up to three phases:
 *
 * 1. Vote. A replica votes by sending its cell, a short description of the cell (`writeVote`), or
 *    "no cell". The phase ends when as many replicas have voted as the consistency level requires.
 *    If a replica fails, another one is asked. The newest vote is the winner.
 * 2. Fetch, if the winner's cell is needed and no replica has sent it, or if cells with the same
 *    stamp differ. Replicas with the newest stamp are asked for their cells, and `reconcile`
 *    chooses between them. A vote whose cell cannot be fetched does not count.
 * 3. Repair, if the votes differ. The newest cell is written to other replicas until as many hold
 *    it as the level requires. If they cannot store it, the read may begin again without the
 *    replicas that have it (`excludedAfterRepair`).
 *
 * So a cell is returned only when as many replicas hold it as the level requires. After a value was
 * read at QUORUM, no later read at QUORUM returns an older one.
 *
 * While a partition moves, it has two sets of replicas: the present ones, and the next ones, which
 * will hold it after the move. Only the present replicas vote, but enough of the next replicas for
 * the level must also hold the returned cell (`ReplicaQuorum`). If there is no cell, they must
 * confirm that the move has not ended (`confirm-next.ts`).
 *
 * Rejected: to answer first and repair afterwards. Until the repair is done, another read could
 * return the older value.
 */

export const ReadStep = Object.freeze({
  wait: 0,
  /** Ask one more replica: the replicas asked so far can no longer complete the level. */
  askMore: 1,
  /** Answer with the cell of replica `winner`. If `winner` is -1, the key has no cell. */
  answer: 2,
  /** Request the cell from each replica for which `wantsCell` is true. */
  fetch: 3,
  /** Write the winner's cell to each replica for which `wantsRepair` is true. */
  repair: 4,
  /** Write the winner's cell to one more replica that does not hold it. */
  repairMore: 5,
})
export type ReadStep = (typeof ReadStep)[keyof typeof ReadStep]

/**
 * A replica's state. `silent`: it was asked and has not answered, or it may not vote. `none`,
 * `vote`, `cell`: the form of its vote. `holds`: it has confirmed a repair without having voted.
 */
const State = Object.freeze({
  unasked: 0,
  silent: 1,
  none: 2,
  vote: 3,
  cell: 4,
  lost: 5,
  holds: 6,
})
const Phase = Object.freeze({ vote: 0, fetch: 1, repair: 2, confirm: 3 })

/** Does no I/O. Instances are pooled, and keep results in fields to avoid allocations. */
export class ReadCore {
  replicas = 0
  /** The replicas that have voted, as bits. */
  voted = 0
  winner = -1
  disagreed = false
  /** A replica has refused because its cluster map lists other replicas for the partition. */
  isOutdated = false
  /** A replica has refused because it has too much to do. */
  isOverloaded = false
  /** A replica has refused because the deadline had passed. */
  isExpired = false
  /** A replica has refused a repair: see `isLastingRefusal`. */
  isRepairRefused = false
  /** Which replica that was, and why. Valid only while `isRepairRefused`. */
  repairRefusal: NodeCause | undefined = undefined
  /** The replicas that are not asked for their votes. They may still confirm a repair. */
  excluded = 0
  private phase: number = Phase.vote
  /** The replicas that have not answered a request of the current phase yet. */
  pending = 0
  /** The replicas that durably hold the winner, or something newer. */
  holding = 0
  private quorum!: RowQuorum
  private state = new Uint8Array(8)
  /** The votes of all replicas, `VOTE_BYTES` each. This is not a Paxos ballot. */
  private ballot = Buffer.alloc(8 * VOTE_BYTES)
  private readonly cells: (Buffer | undefined)[] = []
  private readonly cellsAt: number[] = []

  begin(replicas: number, quorum: RowQuorum): void {
    invariant(replicas <= 32, 'a bit mask holds all replicas')
    if (this.state.length < replicas) {
      this.state = new Uint8Array(replicas)
      this.ballot = Buffer.alloc(replicas * VOTE_BYTES)
    }
    this.quorum = quorum
    for (let i = 0; i < replicas; i += 1) {
      this.state[i] = this.mayVote(i) ? State.unasked : State.silent
    }
    if (this.cells.length > 0) this.cells.length = 0
    this.replicas = replicas
    this.voted = 0
    this.holding = 0
    this.winner = -1
    this.disagreed = false
    this.isOutdated = false
    this.isOverloaded = false
    this.isExpired = false
    this.isRepairRefused = false
    this.excluded = 0
    this.enter(Phase.vote)
  }

  /** Begins the read anew, without the votes of these replicas. */
  beginWithout(excluded: number): void {
    this.begin(this.replicas, this.quorum)
    this.excluded = excluded
    for (let i = 0; i < this.replicas; i += 1) if (isIn(excluded, i)) this.state[i] = State.silent
  }

  /** Ends the vote, which has found no cell. Later answers are ignored. */
  beginConfirming(): void {
    invariant(this.winner < 0, 'a cell is confirmed by its repair')
    this.enter(Phase.confirm)
  }

  release(): void {
    if (this.cells.length > 0) this.cells.length = 0
  }

  isUnasked(replica: number): boolean {
    return this.state[replica] === State.unasked
  }

  /** Whether a replica may still answer: it was not asked yet, or it has time left. */
  mayAnswer(replica: number, isLate: boolean): boolean {
    return this.isUnasked(replica) || (!isLate && this.isPending(replica))
  }

  get isVoting(): boolean {
    return this.phase === Phase.vote
  }

  get isConfirming(): boolean {
    return this.phase === Phase.confirm
  }

  get isRepairing(): boolean {
    return this.phase === Phase.repair
  }

  /** Call it when a replica was asked for its vote or its cell, or was sent a repair. */
  asked(replica: number): void {
    invariant(replica >= 0 && replica < this.replicas, 'only replicas are asked')
    if (this.state[replica] === State.unasked) this.state[replica] = State.silent
    this.pending |= 1 << replica
  }

  /** Whether the current phase awaits this replica's answer. If not, its answer is ignored. */
  isPending(replica: number): boolean {
    return isIn(this.pending, replica)
  }

  onNone(replica: number): ReadStep {
    return this.onVoteIn(replica, State.none)
  }

  onVote(replica: number, vote: Buffer, at: number): ReadStep {
    if (!this.isPending(replica)) return ReadStep.wait
    copyBytes(vote, at, at + VOTE_BYTES, this.ballot, replica * VOTE_BYTES)
    return this.onVoteIn(replica, State.vote)
  }

  /** @param cell Kept by reference until `release`, or until `keepCell` copies it. */
  onCell(replica: number, cell: Buffer, at: number): ReadStep {
    if (!this.isPending(replica)) return ReadStep.wait
    writeVote(this.ballot, replica * VOTE_BYTES, cell, at)
    this.cells[replica] = cell
    this.cellsAt[replica] = at
    return this.onVoteIn(replica, State.cell)
  }

  /** The replica has refused, or its connection is lost. */
  onLost(replica: number): ReadStep {
    if (!this.takePending(replica)) return ReadStep.wait
    if (this.phase === Phase.repair) {
      if (!this.hasVoted(replica)) this.state[replica] = State.lost
      return this.repairIsPossible ? ReadStep.wait : ReadStep.repairMore
    }
    // A vote does not count if its cell cannot be fetched: the level needs another one.
    this.voted &= ~(1 << replica)
    this.state[replica] = State.lost
    return this.phase === Phase.fetch ? this.judgeFetched() : this.judgeVotes()
  }

  /** A replica has confirmed a repair: it holds the winner, or something newer. */
  onHolds(replica: number): ReadStep {
    if (!this.takePending(replica)) return ReadStep.wait
    // Otherwise the replica could be chosen for another repair and counted twice.
    if (!this.hasVoted(replica)) this.state[replica] = State.holds
    this.holding |= 1 << replica
    return this.quorum.joint.isMet(this.holding) ? ReadStep.answer : ReadStep.wait
  }

  hasVoted(replica: number): boolean {
    return isIn(this.voted, replica)
  }

  /** Whether the replica has answered, with a vote or by confirming a repair. */
  hasAnswered(replica: number): boolean {
    return this.hasVoted(replica) || this.state[replica] === State.holds
  }

  /** Whether the `fetch` step asks this replica: it has the newest stamp, but sent no cell. */
  wantsCell(replica: number): boolean {
    return this.state[replica] === State.vote && this.hasWinningStamp(replica)
  }

  /** Whether the `repair` step writes to this replica: its vote differs from the winner. */
  wantsRepair(replica: number): boolean {
    return this.hasVoted(replica) && !this.agreesWithWinner(replica)
  }

  /** Whether `repairMore` may write to this replica: it has neither voted nor got a repair. */
  mayRepair(replica: number): boolean {
    const state = this.state[replica]!
    const { leaving, present } = this.quorum
    // A leaving replica does not count towards the quorum of the next replicas.
    if (isIn(leaving, replica) && present.isMet(this.holding)) return false
    return !this.isPending(replica) && (state === State.unasked || state === State.silent)
  }

  /** Whether the repairs in flight can still complete the level. */
  get repairIsPossible(): boolean {
    return this.quorum.joint.isMet(this.holding | this.pending)
  }

  /** For error messages: how many replicas have voted or, during repair, hold the winner. */
  get received(): number {
    return this.quorum.present.count(this.isRepairing ? this.holding : this.voted)
  }

  /** The winner's cell, if there is a winner and its vote came with the cell. */
  get winningCell(): Buffer | undefined {
    return this.winner < 0 ? undefined : this.cells[this.winner]
  }

  /** Returns a copy of the winner's stamp, or zeros if there is no winner. */
  copyWinningStamp(): Buffer {
    const stamp = Buffer.alloc(STAMP_BYTES)
    if (this.winner >= 0) this.ballot.copy(stamp, 0, this.winner * VOTE_BYTES)
    return stamp
  }

  /** The buffer that has the winner's stamp at `winningStampAt`; undefined without a winner. */
  get winningStamps(): Buffer | undefined {
    return this.winner < 0 ? undefined : this.ballot
  }

  get winningStampAt(): number {
    return this.winner * VOTE_BYTES
  }

  get winningCellAt(): number {
    return this.cellsAt[this.winner]!
  }

  /** Copies a cell that is valid during the current call only. */
  keepCell(replica: number, size: number): void {
    const cell = this.cells[replica]
    if (cell === undefined) return
    const at = this.cellsAt[replica]!
    this.cells[replica] = Buffer.from(cell.subarray(at, at + size))
    this.cellsAt[replica] = 0
  }

  private onVoteIn(replica: number, state: number): ReadStep {
    if (!this.takePending(replica)) return ReadStep.wait
    invariant(this.mayVote(replica) || this.isRepairing, 'only present replicas vote')
    this.state[replica] = state
    this.voted |= 1 << replica
    return this.phase === Phase.fetch ? this.judgeFetched() : this.judgeVotes()
  }

  private takePending(replica: number): boolean {
    if (!this.isPending(replica)) return false
    this.pending &= ~(1 << replica)
    return true
  }

  private enter(phase: number): void {
    this.phase = phase
    this.pending = 0
  }

  private judgeVotes(): ReadStep {
    const { present } = this.quorum
    if (!present.isMet(this.voted)) {
      return present.isMet(this.voted | this.pending) ? ReadStep.wait : ReadStep.askMore
    }
    this.findWinner()
    if (!this.disagreed && this.isHeldByNext() && this.answersWithoutCell()) return ReadStep.answer
    return this.resolve()
  }

  private judgeFetched(): ReadStep {
    if (!this.quorum.present.isMet(this.voted)) {
      this.enter(Phase.vote)
      // Answers to the first vote phase are ignored by now, so silent replicas may be asked again.
      for (let replica = 0; replica < this.replicas; replica += 1) {
        const isLate = this.state[replica] === State.silent && this.mayVote(replica)
        if (isLate && !isIn(this.excluded, replica)) this.state[replica] = State.unasked
      }
      return ReadStep.askMore
    }
    this.findWinner()
    const isMissing = this.winner >= 0 && (this.winningCell === undefined || this.isTied())
    return isMissing && this.pending !== 0 ? ReadStep.wait : this.resolve()
  }

  /** Continues with the winner's cell. Also call it in place of an answer that lacks the cell. */
  resolve(): ReadStep {
    invariant(this.quorum.present.isMet(this.voted), 'a winner needs the votes of the level')
    if (this.winner >= 0 && (this.winningCell === undefined || this.isTied())) {
      this.enter(Phase.fetch)
      return ReadStep.fetch
    }
    if (!this.disagreed && this.isHeldByNext()) return ReadStep.answer
    invariant(this.winningCell !== undefined, 'a repair has a cell to write')
    this.enter(Phase.repair)
    this.countHolders()
    return this.quorum.joint.isMet(this.holding) ? ReadStep.answer : ReadStep.repair
  }

  private mayVote(replica: number): boolean {
    return isIn(this.quorum.present.replicas, replica)
  }

  /** Whether enough next replicas have voted for the winner. True if there is no move. */
  private isHeldByNext(): boolean {
    const { joint, present } = this.quorum
    if (joint === present || this.winner < 0) return true
    this.countHolders()
    return joint.isMet(this.holding)
  }

  private countHolders(): void {
    this.holding = 0
    for (let replica = 0; replica < this.replicas; replica += 1) {
      if (this.hasVoted(replica) && this.agreesWithWinner(replica)) this.holding |= 1 << replica
    }
  }

  private findWinner(): void {
    this.winner = -1
    this.disagreed = false
    let votes = 0
    for (let replica = 0; replica < this.replicas; replica += 1) {
      if (!this.hasVoted(replica)) continue
      votes += 1
      if (votes > 1 && !this.agreesWithWinner(replica)) this.disagreed = true
      if (this.beatsWinner(replica)) this.winner = replica
    }
  }

  private agreesWithWinner(replica: number): boolean {
    if (this.winner < 0) return this.state[replica] === State.none
    if (this.state[replica] === State.none) return false
    return votesAgree(this.ballot, replica * VOTE_BYTES, this.ballot, this.winner * VOTE_BYTES)
  }

  private beatsWinner(replica: number): boolean {
    if (this.state[replica] === State.none) return false
    if (this.winner < 0) return true
    const byStamp = compareStamps(
      this.ballot,
      replica * VOTE_BYTES,
      this.ballot,
      this.winner * VOTE_BYTES,
    )
    if (byStamp !== 0) return byStamp > 0
    const cell = this.cells[replica]
    const best = this.winningCell
    if (cell === undefined) return false
    return (
      best === undefined || reconcile(cell, this.cellsAt[replica]!, best, this.winningCellAt) > 0
    )
  }

  /** Whether a replica has the winner's stamp but a different cell, which it has not sent yet. */
  private isTied(): boolean {
    for (let replica = 0; replica < this.replicas; replica += 1) {
      if (this.wantsCell(replica) && !this.agreesWithWinner(replica)) return true
    }
    return false
  }

  private hasWinningStamp(replica: number): boolean {
    const at = replica * VOTE_BYTES
    return compareStamps(this.ballot, at, this.ballot, this.winner * VOTE_BYTES) === 0
  }

  private answersWithoutCell(): boolean {
    if (this.winner < 0 || this.winningCell !== undefined) return true
    return (this.ballot[this.winner * VOTE_BYTES + 16]! & CellFlag.tombstone) !== 0
  }
}

export function isIn(replicas: number, replica: number): boolean {
  return ((replicas >>> replica) & 1) === 1
}
