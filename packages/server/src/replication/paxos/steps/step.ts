import { type CassioError, cellKey, copyOf, type StampText } from '@cassiopeia/protocol'

/**
 * A step is what a coordinator asks of one replica about one key. Its way:
 *
 *   phase ─> step-sender ─> STEP ─> step-service ─> serial-replica
 *     ^                                                  │
 *     └───── step-sender <─ STEP_ACK <─ step-service <───┘
 *
 * Steps travel as plain reads and writes do. All that one turn of the event loop has for a node are
 * a group: they share a frame and a write to the socket, and on the replica a write to each log and
 * its sync. Answers go to a sink, so a step needs no promise and no timer of its own.
 *
 * Rejected: one message and one answer for a whole group. A key that must be read from disk, or a
 * large cell, would hold up all others, and the frame already gathers them at no cost.
 */

/** Replicas that take longer are not waited for. The round succeeds if the others suffice. */
export const ANSWER_MS = 2_000

export const StepKind = Object.freeze({
  /** The replica promises to take nothing older than `ballot`, and returns its cell. */
  prepare: 1,
  /** The replica takes `cell`, whose stamp is the round's ballot. It promises `ballot`, if any. */
  accept: 2,
  /** The replica returns its cell, and promises nothing. */
  look: 3,
  /** A replica outside the home takes a decided `cell`, and passes it on within its datacenter. */
  spread: 4,
})
export type StepKind = (typeof StepKind)[keyof typeof StepKind]

/** The names of steps in traces, and in calls of earlier releases. */
export const STEP_METHODS = Object.freeze({
  [StepKind.prepare]: 'serial-prepare',
  [StepKind.accept]: 'serial-accept',
  [StepKind.look]: 'serial-look',
  [StepKind.spread]: 'serial-spread',
} as const)

/** All kinds have one shape, so that the code on their way meets one class. */
export class Step {
  ballot: Buffer | undefined = undefined
  cell: Buffer | undefined = undefined
  /**
   * The version that the round has found (`versionOf`). Watches learn from it which versions have
   * taken effect. Earlier releases send none.
   *
   * A round that `confirms` a version names its own ballot instead. Watches then treat the version
   * as new, because they may have begun after its first round.
   */
  parent: StampText | undefined = undefined

  /** @param epoch That of the caller's map. */
  constructor(
    readonly kind: StepKind,
    readonly epoch: number,
    readonly partition: number,
    readonly key: Buffer,
  ) {}
}

/** Returns a step that brings a cell. */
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
  /** The replica has refused: the next ballot's moment must be later than that of this stamp. */
  above: Buffer | undefined = undefined
  /** It may be a view of the store's memory, and is valid only during the call of the sink. */
  cell: Buffer | undefined = undefined
  /** For a prepare: the replica may have purged tombstones of the key up to this time. */
  fenceMs = 0
}

/** The answer of a replica that has taken a cell. */
export const TAKEN: StepAnswer = new StepAnswer()

export function refusalAbove(stamp: Buffer): StepAnswer {
  const answer = new StepAnswer()
  answer.above = stamp
  return answer
}

/** Gets one of the two calls for each step, possibly before the step's sender has returned. */
export interface StepSink {
  onAnswer(token: number, answer: StepAnswer): void
  onFailed(token: number, error: CassioError): void
}

/** A replica as a coordinator sees it. */
export interface Acceptor {
  readonly name: string
  /** Whether the replica is on another node. */
  readonly isRemote: boolean
  send(step: Step, sink: StepSink, token: number): void
}

/** For callers outside rounds. The answer's cell is a copy. @throws CassioError. */
export function askReplica(replica: Pick<Acceptor, 'send'>, step: Step): Promise<StepAnswer> {
  return new Promise((resolve, reject) => {
    const onAnswer = (_: number, answer: StepAnswer) => {
      if (answer.cell !== undefined) answer.cell = copyOf(answer.cell, 0, answer.cell.length)
      resolve(answer)
    }
    replica.send(step, { onAnswer, onFailed: (_, error) => reject(error) }, 0)
  })
}
