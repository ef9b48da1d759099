import {
  type CassioError,
  CELL_STAMP_AT,
  compareStamps,
  invariant,
  isLocked,
  isSerial,
  type Moment,
  momentOf,
  NEVER,
  NO_STAMP,
  type NodeCause,
  reconcile,
  STAMP_BYTES,
  STAMP_COUNTER_MAX,
  serialStateOf,
  stampText,
  versionOf,
  writeStamp,
} from '@cassiopeia/protocol'
import type { ElementSession } from '../../large-collections/element-session'
import { copyOfStamp, isLater } from '../../replica/promises'
import { newestWeakWrite } from '../../replica/weak-writes'
import type { Advance, History } from '../operations/advance'
import {
  advance,
  type HeldLock,
  heldLock,
  type Task,
  type TaskOutcome,
} from '../operations/advance'
import { Step, StepKind } from '../steps/step'
import type { AcceptorSet } from './acceptor-set'
import type { LastCell } from './last-cells'
import { type StragglerWait, Vote } from './phase'

/**
 * A round of CASPaxos, which carries out operations on one key. The key's cell is the register, so
 * there is neither a leader nor a log. The round's ballot is a new stamp of this node.
 *
 * 1. Prepare. Each replica promises, durably, to accept nothing older than the ballot, and returns
 *    its cell. The round needs a majority. Any two majorities share a replica, so the newest of
 *    these cells includes every earlier decision.
 * 2. Advance. The operations are applied to the newest cell (`advance`). The ballot becomes the
 *    stamp of the result.
 * 3. Accept. The replicas store the new cell, unless they have promised a newer ballot meanwhile.
 *    Once a majority has the cell, it is decided, and every later round begins with it or a newer
 *    one.
 *
 * If another node's round comes between, the replicas refuse, and the caller starts again with a
 * later ballot. A refused round may still have left its cell on a minority of the replicas. A later
 * round that finds this cell continues from it, so the operations may still take effect.
 *
 * If a node will write the key again, it asks the replicas in step 3 to promise its next ballot.
 * Its next round then skips step 1 (`runNextRound`).
 *
 * A stamp has two halves: the moment (time and counter) and the node's tag. Each ballot of a key
 * needs a later moment than the previous ballot. A different tag is not enough: fencing tokens and
 * recorded results contain only the moment, so two operations could get the same token or result.
 */

export type RoundResult =
  | {
      readonly state: 'decided'
      /** Set if this node will write the key again soon. */
      readonly last: LastCell | undefined
      readonly outcomes: readonly TaskOutcome[]
      /** See `Advance.history`. */
      readonly history: History | undefined
      /** The lock that the round has found on the key. */
      readonly lock: HeldLock | undefined
      /** The decided cell, if the round wrote one, and whether the key has a new value. */
      readonly decided?: Pick<Advance, 'cell' | 'isChanged'>
    }
  | {
      readonly state: 'refused'
      /** The next ballot must be above these stamps. */
      readonly above: readonly Buffer[]
      readonly causes: readonly NodeCause[]
      /**
       * Returns whether it is certain that no replica has accepted the round's cell. This may
       * become certain only once slow replicas have answered. Undefined if no accept was sent.
       */
      readonly isUndone?: () => boolean
    }

export interface RoundPorts {
  wallMs(): number
  /** Returns a new ballot; asynchronously if this node must first reserve more stamps on disk. */
  ballot(): Buffer | Promise<Buffer>
  readonly stragglerWait: StragglerWait
}

const NO_TAG = Buffer.alloc(STAMP_BYTES / 2)

/** The operations of a round, and how to carry them out. */
export interface RoundWork {
  /**
   * Called once the newest cell is known. Returns the operations that are waiting at that time.
   * From then on they may take effect, even if the round is refused.
   */
  readonly tasks: () => readonly Task[]
  /** Returns the latest deadline of the operations. The round's steps last until then. */
  readonly deadlineMs?: () => number
  /** See `AdvanceInput.shouldContinue`. */
  readonly shouldContinue?: () => boolean
  readonly history?: History | undefined
  /** Whether the accept also promises the next ballot. Default: if any task sets `comesBack`. */
  readonly comesBack?: boolean | undefined
  /** The operations' access to large collections. */
  readonly elements?: ElementSession | undefined
  /**
   * Called if the operations have run on guessed elements of a collection, to check the guesses.
   * @returns whether the operations' results are valid. If not, the operations must run again.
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
  acceptors: AcceptorSet,
  ballot: Buffer,
  work: RoundWork,
  ports: RoundPorts,
): Promise<RoundResult> {
  const step = new Step(StepKind.prepare, acceptors.epoch, acceptors.partition, key)
  step.ballot = ballot
  step.deadlineMs = work.deadlineMs?.() ?? 0
  const prepared = new Vote(acceptors, step, ports.stragglerWait)
  if (!(await prepared.run())) {
    return { state: 'refused', above: prepared.above, causes: prepared.causes }
  }
  const { cells, forgottenMs, tally } = prepared
  invariant(acceptors.quorum.isMet(tally.agreed), 'a majority has promised')
  const cell = newestOf(cells)
  const forgotten = cell === undefined ? forgottenBy(forgottenMs) : NEVER
  const missed = newestWeakWrite(cells, cell)
  const current = { cell, missed, forgotten, lock: lockAmong(cells, cell) }
  return await decide(key, acceptors, ballot, current, work, ports)
}

/** Runs a round without a prepare: the key's previous accept has promised its ballot. */
export function runNextRound(
  key: Buffer,
  acceptors: AcceptorSet,
  { cell, next }: LastCell,
  work: RoundWork,
  ports: RoundPorts,
): Promise<RoundResult> {
  const current = { cell, forgotten: NEVER, lock: lockAmong([cell], cell) }
  return decide(key, acceptors, next, current, work, ports)
}

async function decide(
  key: Buffer,
  acceptors: AcceptorSet,
  ballot: Buffer,
  current: {
    readonly cell: Buffer | undefined
    readonly missed?: Buffer | undefined
    readonly forgotten: Moment
    readonly lock: HeldLock | undefined
  },
  { tasks, deadlineMs, shouldContinue, history, comesBack, elements, confirm }: RoundWork,
  ports: RoundPorts,
): Promise<RoundResult> {
  const { epoch, version, partition, replicas } = acceptors
  const { forgotten, lock } = current
  // Fencing tokens and remembered operations contain only the moment of a stamp, so the moment must
  // rise with each round.
  if (current.cell !== undefined && !isLater(ballot, 0, current.cell, CELL_STAMP_AT)) {
    return { state: 'refused', above: [copyOfStamp(current.cell, CELL_STAMP_AT)], causes: [] }
  }
  const all = tasks()
  const input = {
    key,
    newest: current.cell,
    missed: current.missed,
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
  const taken = isNextPromised ? ports.ballot() : undefined
  const next = taken === undefined || Buffer.isBuffer(taken) ? taken : await taken
  invariant(next === undefined || isLater(next, 0, ballot, 0), "a node's ballots rise")
  const found = current.cell === undefined ? NO_STAMP : versionOf(current.cell, 0)
  const parent = done.confirms === true ? stampText(ballot, 0) : found
  const step = new Step(StepKind.accept, epoch, partition, key)
  step.cell = cell
  step.parent = parent
  step.ballot = next
  step.deadlineMs = deadlineMs?.() ?? 0
  const accepted = new Vote(acceptors, step, ports.stragglerWait)
  if (!(await accepted.run())) {
    invariant(accepted.above.length <= replicas.length, 'each replica refuses once')
    // A replica that reports a newer stamp has not accepted the cell, and never will. A replica
    // that has failed may have accepted it.
    const isUndone = () => accepted.above.length === replicas.length
    return { state: 'refused', above: accepted.above, causes: accepted.causes, isUndone }
  }
  acceptors.onDecided?.(cell, parent)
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

export function newestOf(cells: readonly Buffer[]): Buffer | undefined {
  let newest: Buffer | undefined
  for (const cell of cells) {
    if (newest === undefined || reconcile(cell, 0, newest, 0) > 0) newest = cell
  }
  return newest
}

/**
 * Returns the transaction's lock, if any, in the newest cell that an atomic operation has written.
 * That cell need not be `newest`: a replica that has missed the lock may have taken a newer plain
 * write. Such a write never reaches a majority of the replicas.
 */
function lockAmong(cells: readonly Buffer[], newest: Buffer | undefined): HeldLock | undefined {
  if (newest === undefined) return undefined
  const decided = isSerial(newest, 0) ? newest : newestOf(cells.filter((cell) => isSerial(cell, 0)))
  if (decided === undefined || !isLocked(decided, 0)) return undefined
  return heldLock(serialStateOf(decided, 0).lock!, newest !== decided)
}

/**
 * Converts `forgottenMs`, the time up to which a key's tombstone may have been purged, to a moment.
 * If the key has no cell, its operations up to that moment may have been forgotten.
 */
export function forgottenBy(forgottenMs: number): Moment {
  if (forgottenMs <= 0) return momentOf(NO_STAMP)
  const stamp = Buffer.allocUnsafe(STAMP_BYTES)
  writeStamp(stamp, 0, forgottenMs, STAMP_COUNTER_MAX, NO_TAG)
  return momentOf(stampText(stamp, 0))
}
