import {
  type CassioError,
  CELL_STAMP_AT,
  compareStamps,
  hasGivenStamp,
  invariant,
  isSerial,
  type Moment,
  momentOf,
  NEVER,
  NO_STAMP,
  type NodeCause,
  type ReplicaGroup,
  type ReplicaQuorum,
  reconcile,
  STAMP_BYTES,
  STAMP_COUNTER_MAX,
  type StampText,
  serialStateOf,
  stampText,
  VOTE_BYTES,
  versionOf,
  writeStamp,
  writeVote,
} from '@cassiopeia/protocol'
import type { ElementSession } from '../headers/element-session'
import { copyOfStamp, isLater } from '../replica/promises'
import type { Advance, History } from './advance'
import { advance, type HeldLock, heldLock, type Task, type TaskOutcome } from './advance'
import type { LastCell } from './last-cells'
import type { PaxosAcceptor, SerialPrepared } from './serial-peer'

/**
 * A round of CASPaxos, which carries out operations on one key. The key's cell is the register, so
 * there is neither a leader nor a log.
 *
 * 1. Prepare. Each replica promises, durably, to take nothing older than the round's ballot, and
 *    returns its cell. The round needs a majority. Any two majorities share a replica, so the
 *    newest of these cells includes every earlier decision.
 * 2. Advance. The operations are applied to the newest cell (`advance`). The ballot becomes the
 *    stamp of the result.
 * 3. Accept. The replicas take the new cell, unless they have promised a newer ballot meanwhile.
 *    Once a majority has it, it is decided, and every later round begins with it or a newer one.
 *
 * If another node's round comes between, the replicas refuse, and the caller begins anew with a
 * later ballot. A refused round may still have left its cell on a minority of the replicas. If a
 * later round finds the cell there, it continues from it, so the operations may still take effect.
 *
 * A node that will write the key again has its next ballot promised in step 3, and then skips step
 * 1 (`runNextRound`).
 *
 * Rejected: ballots of the same moment that differ only by the node's tag. Fencing tokens and
 * remembered results are told apart by the moment alone, so two operations could have shared them.
 */

/** A replica that takes part in a round. */
export interface Elector {
  readonly name: string
  readonly peer: PaxosAcceptor
  /**
   * Called when the replica has not answered whether it took a cell. It may get the cell later, as
   * if the message had been late.
   */
  onMissed?(cell: Buffer): void
}

/** The replicas that decide on a key. */
export interface Electorate {
  readonly epoch: number
  /** The version of the partition's row in the cluster map. It changes with the replicas. */
  readonly version: number
  readonly partition: number
  readonly replicas: readonly Elector[]
  /**
   * Met by a majority. While replicas change, it needs majorities of the current and the next ones.
   */
  readonly quorum: ReplicaQuorum
  /** Set if the calls to some replicas are held back: see `spare-replicas.ts`. */
  readonly spares?: Spares | undefined
  /** The usual time to the quorum's answers if some come from another datacenter; else absent. */
  readonly tripMs?: number
  /**
   * Set if the partition has a scheme. It gets each decided cell, for the replicas outside the
   * home. A replica may leave the home, so `onMissed` then gets only decided cells, too.
   */
  readonly onDecided?: (cell: Buffer, parent: StampText) => void
}

/** The replicas that a round needs only if one of the others fails, refuses or is slow. */
export interface Spares {
  /** Sends them the calls that were held back, and all further ones immediately. */
  hurry(): void
  /**
   * Called when the quorum has agreed.
   * @param agreed The replicas that have agreed, as bits.
   */
  onAgreed(agreed: number): void
}

export type RoundResult =
  | {
      readonly state: 'decided'
      /** Set if this node will write the key again soon. */
      readonly last: LastCell | undefined
      readonly outcomes: readonly TaskOutcome[]
      /** See `Advance`. */
      readonly history: History | undefined
      /** The lock that the round has found on the key. */
      readonly lock: HeldLock | undefined
      /** The cell that is decided now, if the round has one, and whether it has a new value. */
      readonly decided?: Pick<Advance, 'cell' | 'isChanged'>
    }
  | {
      readonly state: 'refused'
      /** The next ballot must be above these stamps. */
      readonly above: readonly Buffer[]
      readonly causes: readonly NodeCause[]
      /**
       * Returns whether it is certain that no replica has taken the round's cell. This may become
       * certain only once slow replicas have answered. Undefined if no replica was asked to take a
       * cell.
       */
      readonly isUndone?: () => boolean
    }

export interface RoundPorts {
  wallMs(): number
  /** Returns a new ballot. */
  ballot(): Promise<Buffer>
  /** Resolves when slow replicas have had enough time after the others. */
  patience(tripMs?: number): Promise<void>
}

const NO_TAG = Buffer.alloc(STAMP_BYTES / 2)

/** The operations of a round, and how to carry them out. */
export interface RoundWork {
  /**
   * Called once the newest cell is known. Returns all operations that wait by then. They may take
   * effect even if the round is refused.
   */
  readonly tasks: () => readonly Task[]
  /** See `advance`. */
  readonly shouldContinue?: () => boolean
  readonly history?: History | undefined
  /**
   * Whether replicas promise the next ballot with this one. Undefined: only if an operation has
   * `comesBack`.
   */
  readonly comesBack?: boolean | undefined
  /** The large collections of the operations. */
  readonly elements?: ElementSession | undefined
  /**
   * Called if `elements` is not confirmed after the operations have run.
   * @returns whether their results count. Otherwise the same operations must run again.
   * @throws CassioError if the elements cannot be read.
   */
  readonly confirm?: () => Promise<boolean>
  /** Discards what the operations have done, so that they can run again. */
  readonly rewind?: () => void
}

/**
 * Runs one round: see the steps at the top of this file.
 *
 * @see Rystsov, "CASPaxos: Replicated State Machines without logs", 2018.
 */
export async function runRound(
  key: Buffer,
  electorate: Electorate,
  ballot: Buffer,
  work: RoundWork,
  ports: RoundPorts,
): Promise<RoundResult> {
  const { epoch, partition } = electorate
  const found: SerialPrepared[] = []
  const prepared = await ask(electorate, ports, async (peer) => {
    const answer = await peer.prepare({ epoch, partition, key, ballot })
    if (answer.above === undefined) found.push(answer)
    return answer.above
  })
  if (!prepared.isReached) return { state: 'refused', ...prepared }
  const isEnough = ({ required }: ReplicaGroup) => found.length >= required
  invariant(electorate.quorum.groups.every(isEnough), 'a majority has promised')
  const newest = newestOf(found)
  const current = { cell: newest, forgotten: forgottenBy(found), lock: lockAmong(found, newest) }
  return decide(key, electorate, ballot, current, work, ports)
}

/**
 * Runs a round without step 1. The replicas promised its ballot when this node last wrote the key.
 */
export function runNextRound(
  key: Buffer,
  electorate: Electorate,
  { cell, next }: LastCell,
  work: RoundWork,
  ports: RoundPorts,
): Promise<RoundResult> {
  const current = { cell, forgotten: NEVER, lock: lockAmong([{ cell, fenceMs: 0 }], cell) }
  return decide(key, electorate, next, current, work, ports)
}

async function decide(
  key: Buffer,
  electorate: Electorate,
  ballot: Buffer,
  current: {
    readonly cell: Buffer | undefined
    readonly forgotten: Moment
    readonly lock: HeldLock | undefined
  },
  { tasks, shouldContinue, history, comesBack, elements, confirm }: RoundWork,
  ports: RoundPorts,
): Promise<RoundResult> {
  const { epoch, version, partition, replicas } = electorate
  const { forgotten, lock } = current
  // Fencing tokens and remembered operations contain only the moment of a stamp, so the moment must
  // rise with each round.
  const before = current.cell && copyOfStamp(current.cell, CELL_STAMP_AT)
  if (before !== undefined && momentOf(stampText(before, 0)) >= momentOf(stampText(ballot, 0))) {
    return { state: 'refused', above: [before], causes: [] }
  }
  const all = tasks()
  const input = {
    key,
    newest: current.cell,
    forgotten,
    ballot,
    tasks: all,
    wallMs: ports.wallMs(),
    shouldContinue,
    held: lock,
    history,
    elements,
  }
  let done = advance(input)
  try {
    while (elements?.isConfirmed === false && !(await confirm!())) done = advance(input)
  } catch (error) {
    return refusedBy(error as CassioError, () => true)
  }
  const { cell, outcomes } = done
  invariant(cell !== undefined || lock !== undefined, 'only a lock keeps a round from writing')
  if (cell === undefined) return { state: 'decided', last: undefined, outcomes, lock, history }
  invariant(compareStamps(cell, CELL_STAMP_AT, ballot, 0) === 0, "a cell has its round's ballot")
  const isLast = all.length > 0 && all.every((task) => task.comesBack === false)
  const isNextPromised = !isLast && (comesBack ?? all.some((task) => task.comesBack))
  const next = isNextPromised ? await ports.ballot() : undefined
  invariant(next === undefined || isLater(next, 0, ballot, 0), "a node's ballots rise")
  const found = current.cell === undefined ? NO_STAMP : versionOf(current.cell, 0)
  const parent = done.confirms === true ? stampText(ballot, 0) : found
  const call =
    next === undefined
      ? { epoch, partition, cell, parent }
      : { epoch, partition, cell, parent, next }
  const asked: Promise<Verdict> = ask(electorate, ports, async (peer, replica) => {
    try {
      const answer = await peer.accept(call)
      return answer.above
    } catch (error) {
      const onMissed = () => replicas[replica]!.onMissed?.(cell)
      if (electorate.onDecided === undefined) onMissed()
      else void asked.then(({ isReached }) => isReached && onMissed())
      throw error
    }
  })
  const accepted = await asked
  if (!accepted.isReached) {
    invariant(accepted.above.length <= replicas.length, 'each replica refuses once')
    // A replica that names a newer stamp has not taken the cell, and will not. One that has failed
    // may have taken it.
    const isUndone = () => accepted.above.length === replicas.length
    return { state: 'refused', ...accepted, isUndone }
  }
  electorate.onDecided?.(cell, parent)
  const last = next && { cell, next, version }
  return { state: 'decided', last, outcomes, lock, history: done.history, decided: done }
}

/** The result of a round that has failed on this node. */
export function refusedBy(
  { code = 'CASSIO_FAILED', message }: Pick<CassioError, 'code' | 'message'>,
  isUndone: () => boolean,
): RoundResult {
  return { state: 'refused', above: [], causes: [{ node: 'this node', code, message }], isUndone }
}

/** Accepts or rejects a replica's cell. It must not throw. */
export type CellTest = (cell: Buffer) => boolean

/**
 * Reads a key without a round. If as many replicas as required have exactly the same cell, that one
 * is decided, and no newer one is.
 * @param isEnough Cells that pass this test count as the same. The result may then be undecided.
 * @returns undefined if they do not agree.
 */
export async function lookUp(
  key: Buffer,
  electorate: Electorate,
  { patience }: Pick<RoundPorts, 'patience'>,
  isEnough?: CellTest,
): Promise<{ readonly cell: Buffer | undefined } | undefined> {
  const { epoch, partition, replicas, quorum, spares } = electorate
  const found = new Map<string, { readonly tally: Tally; readonly cell: Buffer | undefined }>()
  return new Promise((resolve) => {
    let left = replicas.length
    const answered = new Tally(quorum)
    let isKnown = false
    const end = () => {
      invariant(left > 0, 'each replica answers a look once')
      left -= 1
      if (left === 0) resolve(undefined)
    }
    const onFailed = () => {
      spares?.hurry()
      end()
    }
    replicas.forEach(({ peer }, replica) => {
      peer.look({ epoch, partition, key }).then(({ cell }) => {
        const name = cell === undefined ? '' : isEnough?.(cell) ? 'enough' : nameOf(cell)
        const alike = found.get(name) ?? {
          tally: new Tally(quorum),
          cell,
        }
        found.set(name, alike)
        alike.tally.agree(replica)
        answered.agree(replica)
        if (alike.tally.isReached) {
          if (!isKnown) spares?.onAgreed(answered.agreed)
          isKnown = true
          resolve({ cell: alike.cell })
        } else if (answered.isReached) {
          spares?.hurry()
          void patience(electorate.tripMs).then(() => resolve(undefined))
        }
        end()
      }, onFailed)
    })
  })
}

/** Returns an identity of a cell: among the cells of one key, only equal ones share it. */
function nameOf(cell: Buffer): string {
  if (!hasGivenStamp(cell, 0)) return stampText(cell, CELL_STAMP_AT)
  const vote = Buffer.allocUnsafe(VOTE_BYTES)
  writeVote(vote, 0, cell, 0)
  return vote.toString('hex')
}

interface Verdict {
  readonly isReached: boolean
  /** Stamps that replicas have named when they refused. Late answers are still added. */
  readonly above: readonly Buffer[]
  readonly causes: readonly NodeCause[]
}

/**
 * Asks all replicas. Resolves as soon as it is clear whether enough of them agree. After the first
 * refusal it waits only briefly for slow replicas.
 * @param question Resolves to undefined if the replica agrees, else to the stamp by which it
 * refuses.
 */
export function ask(
  {
    replicas,
    quorum,
    spares,
    tripMs,
  }: Pick<Electorate, 'replicas' | 'quorum' | 'spares' | 'tripMs'>,
  { patience }: Pick<RoundPorts, 'patience'>,
  question: (peer: PaxosAcceptor, replica: number) => Promise<Buffer | undefined>,
): Promise<Verdict> {
  invariant(replicas.length < 32, 'each replica has a bit')
  const tally = new Tally(quorum)
  const above: Buffer[] = []
  const causes: NodeCause[] = []
  return new Promise((resolve) => {
    const end = () => {
      resolve({ isReached: tally.isReached, above, causes })
    }
    const judge = () => {
      if (tally.isReached || !tally.isPossible) end()
    }
    replicas.forEach(({ name, peer }, replica) => {
      question(peer, replica).then(
        (refusal) => {
          if (refusal === undefined) {
            const wasReached = tally.isReached
            tally.agree(replica)
            if (tally.isReached && !wasReached) spares?.onAgreed(tally.agreed)
          } else {
            spares?.hurry()
            tally.lose(replica)
            above.push(refusal)
            void patience(tripMs).then(end)
          }
          judge()
        },
        ({ code = 'CASSIO_FAILED', message }: NodeCause) => {
          spares?.hurry()
          tally.lose(replica)
          causes.push({ node: name, code, message })
          judge()
        },
      )
    })
    judge()
  })
}

export function newestOf(answers: readonly { readonly cell?: Buffer }[]): Buffer | undefined {
  const cells = answers.flatMap(({ cell }) => cell ?? [])
  return cells.reduce<Buffer | undefined>((newest, cell) => {
    if (newest === undefined) return cell
    return reconcile(cell, 0, newest, 0) > 0 ? cell : newest
  }, undefined)
}

/**
 * Returns the lock in the newest cell that a SERIAL operation has written. A replica that the lock
 * has not reached may have a newer plain write, but a majority never does.
 */
function lockAmong(
  answers: readonly SerialPrepared[],
  newest: Buffer | undefined,
): HeldLock | undefined {
  const decided = newestOf(answers.filter(({ cell }) => cell !== undefined && isSerial(cell, 0)))
  const lock = decided && serialStateOf(decided, 0).lock
  return lock && heldLock(lock, newest !== decided)
}

/** Returns the moment up to which operations on a key without a cell may have been forgotten. */
export function forgottenBy(answers: readonly Pick<SerialPrepared, 'fenceMs'>[]): Moment {
  const ms = Math.max(0, ...answers.map(({ fenceMs }) => fenceMs))
  if (ms === 0) return momentOf(NO_STAMP)
  const stamp = Buffer.alloc(STAMP_BYTES)
  writeStamp(stamp, 0, ms, STAMP_COUNTER_MAX, NO_TAG)
  return momentOf(stampText(stamp, 0))
}

/** Counts the replicas that agree. */
export class Tally {
  /** One bit for each replica that has agreed. */
  agreed = 0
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

  /** Whether the replicas that have not answered can still complete the quorum. */
  get isPossible(): boolean {
    return this.quorum.isMet(~this.lost)
  }

  private hasAnswered(replica: number): boolean {
    return ((this.agreed | this.lost) & (1 << replica)) !== 0
  }
}
