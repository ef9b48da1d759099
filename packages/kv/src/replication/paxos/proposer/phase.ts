import {
  CassioError,
  CELL_STAMP_AT,
  copyOf,
  invariant,
  type NodeCause,
  type ReplicaQuorum,
  reconcile,
  STAMP_BYTES,
} from '@cassiopeia/protocol'
import type { Due } from '../../../base/common/deadlines'
import { copyOfStamp } from '../../replica/promises'
import { type Acceptor, Step, type StepAnswer, StepKind, type StepSink } from '../steps/step'
import type { AcceptorSet } from './acceptor-set'

/**
 * A phase sends one request (a `Step`) to the replicas of a key, and counts their answers. `Vote`
 * serves the two phases of a Paxos round, prepare and accept. `Look` is a majority read without a
 * round. The token of each request is the index of its replica.
 */

/** Resolves once slow replicas have had enough extra time to answer. */
export type StragglerWait = (tripMs?: number) => Promise<void>

/** Accepts or rejects a replica's cell. It must not throw. */
export type CellTest = (cell: Buffer) => boolean

abstract class Phase<Result> implements StepSink, Due {
  dueMs = 0
  dueIndex = -1
  protected isOver = false
  /** The replicas that were not asked yet, as bits. */
  private unasked = 0
  /** The cell that the step names as known. */
  private knownCell: Buffer | undefined = undefined
  private lastCell: Buffer | undefined = undefined
  private resolve: ((result: Result) => void) | undefined = undefined

  constructor(
    protected readonly acceptors: AcceptorSet,
    protected readonly step: Step,
  ) {}

  /** Sends the step. Never rejects. */
  run(): Promise<Result> {
    const { replicas, spares, known } = this.acceptors
    const { step } = this
    invariant(replicas.length < 32, 'each replica has a bit')
    const result = new Promise<Result>((resolve) => {
      this.resolve = resolve
    })
    const isQuestion = step.cell === undefined
    this.knownCell = isQuestion ? known?.toName(step.key) : undefined
    step.known = this.knownCell?.subarray(CELL_STAMP_AT, CELL_STAMP_AT + STAMP_BYTES)
    this.unasked = ~(-1 << replicas.length)
    if (isQuestion && spares !== undefined) {
      this.dueMs = spares.hedges.time.nowMs + spares.holdMs
      spares.hedges.deadlines.add(this)
      this.ask(~spares.replicas)
    } else this.ask(~0)
    this.judge()
    return result
  }

  onDue(): void {
    this.hurry()
  }

  abstract onAnswer(replica: number, answer: StepAnswer): void

  abstract onFailed(replica: number, error: CassioError): void

  /** Ends the phase if its result is certain. */
  protected abstract judge(): void

  protected send(acceptor: Acceptor, replica: number): void {
    acceptor.send(this.step, this, replica)
  }

  /** Asks the spare replicas, which were left out at first: see `hedges.ts`. */
  protected hurry(): void {
    if (!this.isOver) this.ask(~0)
  }

  /** Ends the phase. Later calls do nothing. */
  protected end(result: Result): void {
    if (this.isOver) return
    this.isOver = true
    this.acceptors.spares?.hedges.deadlines.remove(this)
    this.resolve!(result)
  }

  /** Counts an answer that does not fit the step as a failure. Returns whether it has done so. */
  protected rejects(replica: number, { isKnown, isBaseMissing }: StepAnswer): boolean {
    if (!isBaseMissing && (!isKnown || this.knownCell !== undefined)) return false
    const message = 'the replica refers to a cell that this node has not named'
    this.onFailed(replica, new CassioError('CASSIO_PROTOCOL', message))
    return true
  }

  /** Returns a copy of an answer's cell. Consecutive equal cells share one copy. */
  protected cellOf({ cell, isKnown }: StepAnswer): Buffer | undefined {
    if (isKnown) return this.knownCell
    if (cell === undefined) return undefined
    if (this.lastCell?.equals(cell) !== true) {
      this.lastCell = copyOf(cell, 0, cell.length)
      this.acceptors.known?.keep(this.lastCell)
    }
    return this.lastCell
  }

  /** Reentrant: an answer may arrive before `send` returns, and its handler may call `ask`. */
  private ask(bits: number): void {
    const { replicas } = this.acceptors
    for (let replica = 0; replica < replicas.length; replica += 1) {
      if ((this.unasked & bits & (1 << replica)) === 0) continue
      this.unasked &= ~(1 << replica)
      this.send(replicas[replica]!, replica)
    }
  }
}

/**
 * A prepare or an accept. It ends as soon as it is clear whether a quorum agrees. After the first
 * refusal it waits only briefly for slow replicas.
 */
export class Vote extends Phase<boolean> {
  /** The cells of the replicas that have agreed to a prepare. A replica may have none. */
  readonly cells: Buffer[] = []
  /** The highest `StepAnswer.forgottenMs` among the replicas that have agreed. */
  forgottenMs = 0
  /** The newer stamps that replicas have reported in refusals. Late answers are still added. */
  readonly above: Buffer[] = []
  readonly causes: NodeCause[] = []
  readonly tally: Tally
  /** The accept as a difference, for replicas on other nodes. */
  private readonly change: Step | undefined
  /** The replicas that were sent only `change`, as bits. */
  private changing = 0
  /** The replicas that have failed, and may lack the cell, as bits. */
  private missed = 0
  private isDecided = false

  constructor(
    acceptors: AcceptorSet,
    step: Step,
    private readonly stragglerWait: StragglerWait,
  ) {
    super(acceptors, step)
    this.tally = new Tally(acceptors.quorum)
    this.change = step.cell && asChange(step, acceptors)
  }

  onAnswer(replica: number, answer: StepAnswer): void {
    const { tally, acceptors } = this
    if (answer.isBaseMissing && (this.changing & (1 << replica)) !== 0) {
      this.changing &= ~(1 << replica)
      super.send(acceptors.replicas[replica]!, replica)
      return
    }
    if (this.rejects(replica, answer)) return
    if (answer.above !== undefined) {
      this.above.push(answer.above)
      if (!this.isOver) void this.stragglerWait(acceptors.tripMs).then(() => this.end(false))
      this.lose(replica)
      return
    }
    tally.agree(replica)
    if (this.isOver) return
    const cell = this.cellOf(answer)
    if (cell !== undefined) this.cells.push(cell)
    this.forgottenMs = Math.max(this.forgottenMs, answer.forgottenMs)
    this.judge()
  }

  onFailed(replica: number, { code = 'CASSIO_FAILED', message }: CassioError): void {
    this.causes.push({ node: this.acceptors.replicas[replica]!.name, code, message })
    this.missed |= 1 << replica
    this.lose(replica)
    this.reportMissed()
  }

  protected judge(): void {
    const { tally } = this
    if (this.isOver) return
    if (tally.isReached) {
      this.isDecided = true
      this.end(true)
      this.reportMissed()
    } else if (!tally.isPossible) this.end(false)
  }

  protected override send(acceptor: Acceptor, replica: number): void {
    const change = acceptor.isRemote ? this.change : undefined
    if (change !== undefined) this.changing |= 1 << replica
    acceptor.send(change ?? this.step, this, replica)
  }

  private lose(replica: number): void {
    this.tally.lose(replica)
    this.judge()
    this.hurry()
  }

  /**
   * Reports failed replicas, so that they get the cell as a hint. With datacenters, the report
   * waits until the cell is decided: by the time that the hint arrives, the replica's datacenter
   * may no longer run Paxos, and such replicas must get only decided cells.
   */
  private reportMissed(): void {
    const { missed, acceptors } = this
    const { cell } = this.step
    if (missed === 0 || cell === undefined) return
    if (acceptors.onDecided !== undefined && !this.isDecided) return
    this.missed = 0
    for (let replica = 0; missed >> replica !== 0; replica += 1) {
      if ((missed & (1 << replica)) !== 0) acceptors.onMissed?.(replica, cell)
    }
  }
}

/** Returns an accept as its difference from the key's last cell, if that is worth it. */
function asChange(accept: Step, { known }: AcceptorSet): Step | undefined {
  const change = known?.replace(accept.cell!)
  if (change === undefined) return undefined
  const step = new Step(StepKind.change, accept.epoch, accept.partition, accept.key)
  step.known = copyOfStamp(change.before, CELL_STAMP_AT)
  step.difference = change.difference
  step.ballot = accept.ballot
  step.parent = accept.parent
  step.deadlineMs = accept.deadlineMs
  return step
}

export interface AgreedCell {
  readonly cell: Buffer | undefined
}

/** A group of replicas that have returned the same cell, or cells that all pass a `CellTest`. */
interface Alike extends AgreedCell {
  readonly isEnough: boolean
  readonly tally: Tally
}

/**
 * Reads a key without a Paxos round. If a majority of the replicas has exactly the same cell, that
 * cell is decided, and no newer cell is. The result is undefined if no majority agrees.
 */
export class Look extends Phase<AgreedCell | undefined> {
  private readonly found: Alike[] = []
  private readonly answered: Tally
  private left: number

  /** @param isEnough Cells that pass this test count as equal, even if none of them is decided. */
  constructor(
    acceptors: AcceptorSet,
    key: Buffer,
    deadlineMs: number,
    private readonly stragglerWait: StragglerWait,
    private readonly isEnough?: CellTest,
  ) {
    super(acceptors, new Step(StepKind.look, acceptors.epoch, acceptors.partition, key))
    this.step.deadlineMs = deadlineMs
    this.answered = new Tally(acceptors.quorum)
    this.left = acceptors.replicas.length
  }

  onAnswer(replica: number, answer: StepAnswer): void {
    if (this.isOver || this.rejects(replica, answer)) return
    const { answered, acceptors } = this
    const alike = this.alikeOf(this.cellOf(answer))
    alike.tally.agree(replica)
    answered.agree(replica)
    if (alike.tally.isReached) this.end({ cell: alike.cell })
    this.count()
    if (this.isOver || !answered.isReached) return
    void this.stragglerWait(acceptors.tripMs).then(() => this.giveUp())
    this.hurry()
  }

  onFailed(): void {
    this.count()
    this.hurry()
  }

  /** Ends the look without a result, unless it has one. */
  giveUp(): void {
    this.end(undefined)
  }

  protected judge(): void {
    if (this.left === 0) this.giveUp()
  }

  private count(): void {
    invariant(this.left > 0, 'each replica answers a look once')
    this.left -= 1
    this.judge()
  }

  private alikeOf(cell: Buffer | undefined): Alike {
    const isEnough = cell !== undefined && this.isEnough?.(cell) === true
    for (const each of this.found) {
      if (each.isEnough === isEnough && (isEnough || isSame(each.cell, cell))) return each
    }
    const alike = { cell, isEnough, tally: new Tally(this.acceptors.quorum) }
    this.found.push(alike)
    return alike
  }
}

/** For cells of one key, `reconcile` returns 0 only if they are equal. */
function isSame(a: Buffer | undefined, b: Buffer | undefined): boolean {
  return a === b || (a !== undefined && b !== undefined && reconcile(a, 0, b, 0) === 0)
}

/**
 * Runs `question` on all replicas, until it is clear whether a quorum agrees.
 * @param question Rejects if the replica does not agree.
 * @returns whether a quorum agrees, and why other replicas do not.
 */
export function askQuorum(
  { replicas, quorum }: Pick<AcceptorSet, 'replicas' | 'quorum'>,
  question: (replica: Acceptor) => Promise<void>,
): Promise<{ readonly isReached: boolean; readonly causes: readonly NodeCause[] }> {
  const tally = new Tally(quorum)
  const causes: NodeCause[] = []
  return new Promise((resolve) => {
    const judge = () => {
      if (tally.isReached || !tally.isPossible) resolve({ isReached: tally.isReached, causes })
    }
    replicas.forEach((acceptor, replica) => {
      const onFailed = ({ code = 'CASSIO_FAILED', message }: NodeCause) => {
        tally.lose(replica)
        causes.push({ node: acceptor.name, code, message })
      }
      void question(acceptor)
        .then(() => tally.agree(replica), onFailed)
        .then(judge)
    })
    judge()
  })
}

export class Tally {
  /** One bit for each replica that has agreed. */
  agreed = 0
  /** One bit for each replica that has refused or failed. */
  private lost = 0

  constructor(private readonly quorum: ReplicaQuorum) {}

  agree(replica: number): void {
    invariant(!this.hasAnswered(replica), 'no replica is counted twice')
    this.agreed |= 1 << replica
  }

  lose(replica: number): void {
    invariant(!this.hasAnswered(replica), 'no replica is counted twice')
    this.lost |= 1 << replica
  }

  get isReached(): boolean {
    return this.quorum.isMet(this.agreed)
  }

  /** Whether the quorum can still be reached if all replicas that have not answered agree. */
  get isPossible(): boolean {
    return this.quorum.isMet(~this.lost)
  }

  private hasAnswered(replica: number): boolean {
    return ((this.agreed | this.lost) & (1 << replica)) !== 0
  }
}
