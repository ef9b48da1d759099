import { type CassioError, cellKey, copyOf, type StampText } from '@cassiopeia/protocol'
import type { KeyPast } from '../../replica/recent-cells'

/**
 * A step is one Paxos request: what a coordinator asks of one replica about one key. Its path:
 *
 *   phase ─> step-sender ─> STEP ─> step-service ─> serial-replica
 *     ^                                                  │
 *     └───── step-sender <─ STEP_ACK <─ step-service <───┘
 *
 * Steps travel as plain reads and writes do. All steps for a node from one turn of the event loop
 * form a group. They share a frame and a write to the socket. On the replica, they share one write
 * and one sync of each log. Answers go to a `StepSink`, so a step needs no `Promise` and no timer.
 *
 * Rejected: one message and one answer for a whole group. A key that must be read from disk, or a
 * large cell, would hold up the other steps, and the frame already batches them at no cost.
 */

/**
 * A step lasts until its `deadlineMs`, but at least this long. So a round that has begun is finished
 * even if its callers have little time, and leaves no promises open and no slow replica behind.
 */
export const STEP_MS_MIN = 2_000

export const StepKind = Object.freeze({
  /** The replica promises to accept nothing older than `ballot`, and returns its cell. */
  prepare: 1,
  /**
   * The replica stores `cell`, whose stamp is the round's ballot. If `ballot` is set, it is the
   * coordinator's next ballot, and the replica promises it.
   */
  accept: 2,
  /** The replica returns its cell, and promises nothing. */
  look: 3,
  /**
   * For datacenters that run no Paxos: the replica stores a decided `cell`, and passes it on to the
   * other replicas there.
   */
  spread: 4,
  /** Like `accept`, but the cell is sent as its `difference` from the cell that `known` names. */
  change: 5,
  /** Like `look`. Only release 0.7.0 sends it. */
  collect: 6,
})
export type StepKind = (typeof StepKind)[keyof typeof StepKind]

/** The names of steps in traces. */
export const STEP_METHODS = Object.freeze({
  [StepKind.prepare]: 'serial-prepare',
  [StepKind.accept]: 'serial-accept',
  [StepKind.look]: 'serial-look',
  [StepKind.collect]: 'serial-look',
  [StepKind.change]: 'serial-accept-change',
  [StepKind.spread]: 'serial-spread',
} as const)

/** One class for all kinds, so that V8 sees one object shape on the hot path. */
export class Step {
  ballot: Buffer | undefined = undefined
  cell: Buffer | undefined = undefined
  /** See `applyDifference`. */
  difference: Buffer | undefined = undefined
  /** The stamp of a cell that the caller has. A replica that has the same cell need not send it. */
  known: Buffer | undefined = undefined
  /**
   * The version of the key (`versionOf`) to which the round has applied its operations. Watches
   * learn from this field which versions have taken effect.
   *
   * A round that only confirms an earlier round's change (`Advance.confirms`) sends its own ballot
   * instead. Watches then report the change as new. That is needed because a watch may have begun
   * after the earlier round.
   */
  parent: StampText | undefined = undefined
  /** The latest deadline of the requests that wait for this step, by the sender's clock. */
  deadlineMs = 0

  /** @param epoch The epoch of the sender's cluster map. */
  constructor(
    readonly kind: StepKind,
    readonly epoch: number,
    readonly partition: number,
    readonly key: Buffer,
  ) {}
}

export function stepWith(
  kind: typeof StepKind.accept | typeof StepKind.spread,
  { epoch, partition }: Pick<Step, 'epoch' | 'partition'>,
  cell: Buffer,
  parent?: StampText,
): Step {
  const step = new Step(kind, epoch, partition, cellKey(cell, 0))
  step.cell = cell
  step.parent = parent
  return step
}

export class StepAnswer {
  /** Set if the replica has refused. The next ballot needs a later time than this stamp. */
  above: Buffer | undefined = undefined
  /** May be a view of the store's memory, so it is valid only during `StepSink.onAnswer`. */
  cell: Buffer | undefined = undefined
  /** The replica has the cell that `Step.known` names. */
  isKnown = false
  /** The replica lacks the cell that a difference was made from, and has taken nothing. */
  isBaseMissing = false
  /** For a prepare: the replica may have purged tombstones of the key up to this time. */
  forgottenMs = 0
}

/** The answer of a replica that has taken a cell. */
export const TAKEN: StepAnswer = new StepAnswer()

export function refusalAbove(stamp: Buffer): StepAnswer {
  const answer = new StepAnswer()
  answer.above = stamp
  return answer
}

/** Gets exactly one call for each step, possibly before `Acceptor.send` has returned. */
export interface StepSink {
  onAnswer(token: number, answer: StepAnswer): void
  onFailed(token: number, error: CassioError): void
}

/** Asks a replica which cells of a key it has accepted between two stamps: see `lineage.ts`. */
export interface PastCall {
  readonly epoch: number
  readonly partition: number
  readonly key: Buffer
  readonly from: Buffer
  readonly to: Buffer
  /** How long the caller waits for the answer. */
  readonly waitMs: number
}

export interface PastPeer {
  past(call: PastCall): Promise<KeyPast>
}

/** A replica as a coordinator sees it. */
export interface Acceptor extends PastPeer {
  readonly name: string
  /** Whether the replica is on another node. */
  readonly isRemote: boolean
  send(step: Step, sink: StepSink, token: number): void
}

/** Sends one step, and resolves to the answer, with a copy of its cell. @throws CassioError. */
export function askReplica(replica: Pick<Acceptor, 'send'>, step: Step): Promise<StepAnswer> {
  return new Promise((resolve, reject) => {
    const onAnswer = (_: number, answer: StepAnswer) => {
      if (answer.cell !== undefined) answer.cell = copyOf(answer.cell, 0, answer.cell.length)
      resolve(answer)
    }
    replica.send(step, { onAnswer, onFailed: (_, error) => reject(error) }, 0)
  })
}
