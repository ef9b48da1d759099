import {
  CELL_STAMP_AT,
  compareStamps,
  invariant,
  type RowQuorum,
  sha256Of,
} from '@cassiopeia/protocol'
import type { Slice, SliceAnswer } from '../replica/slice'
import { decodeAnswer } from '../replica/slice-format'
import { isIn } from './read-core'
import { mergeAnswers, plainCellsOf } from './slice-merge'

/**
 * Decides one slice (a read of several keys and short ranges of one partition) by the answers of
 * its replicas, much as `read-core.ts` decides one key:
 *
 * 1. Vote. One replica is asked for its cells, the others for a hash of theirs. Cells count as a
 *    vote. A hash counts as a vote once cells with this hash have arrived. If no such cells arrive,
 *    the replica that sent the hash is asked for its cells.
 * 2. Merge, when as many replicas have voted as the consistency level requires.
 * 3. Write back, if the votes differ. Each replica that voted gets the merged cells that it lacks.
 *    If the level needs further replicas, these get all merged cells. If too few can store them,
 *    the slice may begin again without the replicas that have them (`excludedAfterRepair`).
 *
 * Hence, after a cell was read at QUORUM, no later read at QUORUM returns an older one. While the
 * partition moves, only its present replicas vote. But enough of its next replicas (those after the
 * move) for the level must also hold the cells (`ReplicaQuorum`). If there are none, they must
 * confirm that the move has not ended (`confirm-next.ts`).
 *
 * Sets of replicas are bit masks. The class does no I/O.
 */
export class SliceCore {
  /** The replicas whose cells are known. */
  voted = 0
  /** The replicas that have sent a hash for which no matching cells have arrived yet. */
  hashed = 0
  /** The replicas that have not answered a request of the current step yet. */
  pending = 0
  /** The replicas that durably hold the merged cells, or newer ones. */
  holding = 0
  /** A replica has refused because its cluster map lists other replicas for the partition. */
  isOutdated = false
  /** A replica has refused because it has too much to do. */
  isOverloaded = false
  /** A replica has refused because the deadline had passed. */
  isExpired = false
  /** A replica has refused a write-back: see `isLastingRefusal`. */
  isRepairRefused = false
  /** Whether the answer only waits for `confirmNext`. */
  isConfirming = false
  /** The merged cells, from step 2 on. */
  answer: SliceAnswer | undefined
  private tried = 0
  private lost = 0
  private askedForCells = 0
  /** Once a hash has not matched, replicas are asked for cells: hashes would only cost time. */
  private hasDiffered = false
  /** The distinct answers that replicas have sent so far. */
  private versions: readonly Version[] = []
  private readonly hashes: Buffer[] = []
  private missing: readonly (readonly Buffer[])[] = []

  /**
   * @param bytesMax Limits the size of the merged answer: see `mergeAnswers`.
   * @param excluded The replicas that are not asked for their votes. They may still get cells.
   */
  constructor(
    private readonly slice: Slice,
    private readonly quorum: RowQuorum,
    private readonly bytesMax: number,
    readonly excluded: number = 0,
  ) {}

  /** Whether the replica may still be asked for its vote. */
  isUnasked(replica: number): boolean {
    return isIn(this.quorum.present.replicas & ~this.tried & ~this.excluded, replica)
  }

  isPending(replica: number): boolean {
    return isIn(this.pending, replica)
  }

  /** Whether the replica has refused, or has lost its connection. */
  isLost(replica: number): boolean {
    return isIn(this.lost, replica)
  }

  /** Whether one more replica need only send a hash, because another provides the cells. */
  get takesHash(): boolean {
    return !this.hasDiffered && (this.voted | (this.pending & this.askedForCells)) !== 0
  }

  asked(replica: number, isForCells: boolean): void {
    invariant(!this.isPending(replica), 'a replica is asked once at a time')
    this.tried |= 1 << replica
    this.pending |= 1 << replica
    if (isForCells) this.askedForCells |= 1 << replica
  }

  /** @param bytes An encoded answer, which is kept. A malformed one counts as a refusal. */
  onCells(replica: number, bytes: Buffer): void {
    if (this.answer !== undefined || !this.takePending(replica)) return
    let version = this.versions.find((each) => each.bytes.equals(bytes))
    if (version === undefined) {
      const answer = decodeAnswer(bytes, this.slice)
      if (answer === undefined) {
        this.lost |= 1 << replica
        return
      }
      version = { bytes, answer, replicas: 0, hash: undefined }
      this.versions = this.versions.length === 0 ? [version] : [...this.versions, version]
    }
    this.vote(replica, version)
    this.matchHashes()
  }

  onHash(replica: number, hash: Buffer): void {
    if (this.answer !== undefined || !this.takePending(replica)) return
    if (isIn(this.askedForCells, replica)) {
      this.lost |= 1 << replica
      return
    }
    this.hashes[replica] = hash
    this.hashed |= 1 << replica
    this.matchHashes()
  }

  onLost(replica: number): void {
    if (this.takePending(replica)) this.lost |= 1 << replica
  }

  /** A replica has confirmed the cells that were written back. */
  onHolds(replica: number): void {
    if (this.answer !== undefined && this.takePending(replica)) this.holding |= 1 << replica
  }

  /**
   * Returns the replicas whose hashes match no cells, and forgets their hashes. These replicas must
   * now be asked for their cells. If cells that might match are still on their way, this method
   * waits for them and returns no replica. It does not wait if the unmatched replicas' votes would
   * complete the level.
   */
  takeUnmatched(): number {
    const { hashed, voted } = this
    const areCellsComing = (this.pending & this.askedForCells) !== 0
    const wouldComplete = voted !== 0 && this.quorum.present.isMet(voted | hashed)
    if (hashed === 0 || (areCellsComing && !wouldComplete)) return 0
    this.hasDiffered = true
    this.hashed = 0
    return hashed
  }

  /** Step 2. Answers that are still missing no longer count. */
  merge(): void {
    const { versions } = this
    invariant(this.quorum.present.isMet(this.voted), 'a merge needs the votes of the level')
    this.pending = 0
    this.tried = 0
    if (versions.length === 1) {
      this.answer = versions[0]!.answer
      this.holding = this.voted
      return
    }
    const answers = versions.map(({ answer }) => answer)
    const { answer, missing } = mergeAnswers(this.slice, answers, this.bytesMax)
    this.answer = answer
    this.missing = missing
    versions.forEach(({ replicas }, i) => {
      if (missing[i]!.length === 0) this.holding |= replicas
    })
  }

  /** Whether the merged answer may be returned. */
  get isSettled(): boolean {
    return this.quorum.joint.isMet(this.holding) || plainCellsOf(this.answer!).length === 0
  }

  /**
   * The replicas that hold the merged cells. If every voter lacks some, the voters that have the
   * newest of the lacking cells. That is usually the failed write, because disks fill up over time.
   */
  get newestHolders(): number {
    const { holding, missing, versions, voted } = this
    if ((holding & voted) !== 0) return holding
    const newest = missing
      .flat()
      .reduce((a, b) => (compareStamps(a, CELL_STAMP_AT, b, CELL_STAMP_AT) < 0 ? b : a))
    const holders = versions.filter((_, i) => !missing[i]!.includes(newest))
    return holders.reduce((bits, { replicas }) => bits | replicas, holding)
  }

  /** Whether the replica may get cells in step 3. */
  mayRepair(replica: number): boolean {
    const { leaving, present } = this.quorum
    // A leaving replica does not count towards the quorum of the next replicas.
    if (isIn(leaving, replica) && present.isMet(this.holding)) return false
    return !isIn(this.holding | this.tried, replica)
  }

  /** The cells that a replica gets in step 3. */
  cellsFor(replica: number): readonly Buffer[] {
    const version = this.versions.findIndex(({ replicas }) => isIn(replicas, replica))
    return this.missing[version] ?? plainCellsOf(this.answer!)
  }

  /** Groups merged cells by a replica that has voted for them. */
  sourcesOf(cells: readonly Buffer[]): Map<number, Buffer[]> {
    const lacking = this.versions.map((_, i) => new Set(this.missing[i]))
    const sources = new Map<number, Buffer[]>()
    for (const cell of cells) {
      const { replicas } = this.versions.find((_, i) => !lacking[i]!.has(cell))!
      const first = 31 - Math.clz32(replicas & -replicas)
      if (sources.get(first)?.push(cell) === undefined) sources.set(first, [cell])
    }
    return sources
  }

  private vote(replica: number, version: Version): void {
    invariant(isIn(this.quorum.present.replicas, replica), 'only present replicas vote')
    invariant(!isIn(this.voted, replica), 'a replica votes once')
    version.replicas |= 1 << replica
    this.voted |= 1 << replica
  }

  private matchHashes(): void {
    for (let replica = 0; this.hashed >>> replica !== 0 && replica < 32; replica += 1) {
      if (!isIn(this.hashed, replica)) continue
      const version = this.versions.find((each) => hashOf(each).equals(this.hashes[replica]!))
      if (version === undefined) continue
      this.hashed &= ~(1 << replica)
      this.vote(replica, version)
    }
  }

  private takePending(replica: number): boolean {
    if (!this.isPending(replica)) return false
    this.pending &= ~(1 << replica)
    return true
  }
}

/** An answer, and the replicas that have given it. */
interface Version {
  readonly bytes: Buffer
  readonly answer: SliceAnswer
  replicas: number
  hash: Buffer | undefined
}

function hashOf(version: Version): Buffer {
  version.hash ??= sha256Of(version.bytes)
  return version.hash
}
