import {
  cellKey,
  invariant,
  MALFORMED_COMMAND,
  STAMP_BYTES,
  type StampText,
} from '@cassiopeia/protocol'
import type { PeerCalls } from '../../../base/transport/peer-calls'
import type { PeerLink } from '../../../base/transport/peer-link'
import { PeerInterface } from '../../../cluster/topology/peer-interface'
import type { StepService } from '../acceptor/step-service'
import { askReplica, STEP_MS_MIN, Step, StepAnswer, StepKind } from '../steps/step'
import { isCell, isKey } from '../steps/step-format'

/**
 * Below `FeatureLevel.paxosSteps`, a Paxos request (`Step`) travels as a general call, as in the
 * releases up to 0.4.0. The fields have the same meaning as in `Step` and `StepAnswer`.
 *
 * Those releases have two optimizations that save bytes. A replica may decline both, and this node
 * does so in calls:
 *
 * - A prepare or a look (a read without a ballot) may name a cell that the caller has, so that the
 *   replica need not return it. This node returns its cell anyway.
 * - 'serial-accept-change' brings a large cell as its difference from an earlier cell. This node
 *   answers that it lacks the earlier cell, so the caller sends the whole cell.
 */
interface StepCall {
  readonly epoch: number
  readonly partition: number
  readonly key?: Buffer
  readonly cell?: Buffer
  /** `Step.ballot` of a prepare. */
  readonly ballot?: Buffer
  /** `Step.ballot` of an accept. */
  readonly next?: Buffer
  readonly parent?: StampText
}

/** `fenceMs` is the name of `StepAnswer.forgottenMs` on the wire. */
type CallAnswer = Partial<Pick<StepAnswer, 'above' | 'cell'> & { fenceMs: number }> | null

const NAMES = Object.freeze({
  [StepKind.prepare]: 'prepare',
  [StepKind.accept]: 'accept',
  [StepKind.look]: 'look',
  [StepKind.spread]: 'spread',
} as const)

type SerialPeer = Record<
  (typeof NAMES)[keyof typeof NAMES],
  (call: StepCall) => Promise<CallAnswer>
> & {
  acceptChange(call: StepCall): Promise<{ readonly isBaseMissing: true }>
}

interface Answer {
  readonly above?: unknown
  readonly cell?: unknown
  readonly fenceMs?: unknown
}

/** The calls by which a coordinator asks replicas about SERIAL operations. */
export const SERIAL_PEERS = new PeerInterface<SerialPeer>(
  {
    prepare: {
      method: 'serial-prepare',
      timeoutMs: STEP_MS_MIN,
      isCall: ({ key, ballot }) => isKey(key) && isStamp(ballot),
      isAnswer: (answer) => {
        const { above, cell, fenceMs } = fieldsOf(answer)
        return Number.isSafeInteger(fenceMs) && isStampOrNone(above) && isCellOrNone(cell)
      },
    },
    accept: {
      method: 'serial-accept',
      timeoutMs: STEP_MS_MIN,
      isCall: ({ cell, next, parent }) => isCell(cell) && isStampOrNone(next) && isParent(parent),
      isAnswer: (answer) => answer !== null && isStampOrNone(fieldsOf(answer).above),
    },
    acceptChange: {
      method: 'serial-accept-change',
      timeoutMs: STEP_MS_MIN,
      isCall: ({ key }) => isKey(key),
    },
    look: {
      method: 'serial-look',
      timeoutMs: STEP_MS_MIN,
      isCall: ({ key }) => isKey(key),
      isAnswer: (answer) => answer !== null && isCellOrNone(fieldsOf(answer).cell),
    },
    spread: {
      method: 'serial-spread',
      timeoutMs: STEP_MS_MIN,
      isCall: ({ cell, parent }) => isCell(cell) && isParent(parent),
    },
  },
  MALFORMED_COMMAND,
)

/** Sends a step as a call. @throws CassioError. */
export async function callFor(
  calls: Pick<PeerCalls, 'call'>,
  peer: PeerLink,
  step: Step,
): Promise<StepAnswer> {
  const { kind, epoch, partition, key, cell, ballot, parent } = step
  invariant(
    kind !== StepKind.change && kind !== StepKind.collect,
    'these steps need a higher feature level than calls',
  )
  const call: StepCall = withoutUndefined({
    epoch,
    partition,
    cell,
    parent,
    key: cell === undefined ? key : undefined,
    [kind === StepKind.prepare ? 'ballot' : 'next']: ballot,
  })
  peer.tracing?.spanOf(step)?.carry(call)
  const given = await SERIAL_PEERS.remote(calls, peer)[NAMES[kind]](call)
  const answer = new StepAnswer()
  if (kind === StepKind.spread) return answer
  answer.above = given!.above
  if (kind !== StepKind.prepare && kind !== StepKind.look) return answer
  answer.cell = given!.cell
  if (kind === StepKind.prepare) answer.forgottenMs = given!.fenceMs!
  return answer
}

/**
 * Serves a step that has come as a call.
 * @returns undefined for other calls.
 * @throws CassioError.
 */
export function serveCall(
  steps: Pick<StepService, 'serve'>,
  method: string,
  params: unknown,
): Promise<unknown> | undefined {
  const send = steps.serve.bind(steps)
  const serving = (kind: StepKind) => async (call: StepCall) => {
    const answer = await askReplica({ send }, stepOf(kind, call))
    if (kind === StepKind.spread) return null
    const { above, cell, forgottenMs } = answer
    return withoutUndefined<CallAnswer>({
      above,
      cell,
      fenceMs: kind === StepKind.prepare ? forgottenMs : undefined,
    })
  }
  const own: SerialPeer = {
    prepare: serving(StepKind.prepare),
    accept: serving(StepKind.accept),
    acceptChange: async () => ({ isBaseMissing: true }),
    look: serving(StepKind.look),
    spread: serving(StepKind.spread),
  }
  // `steps` checks whether this node holds the partition.
  return SERIAL_PEERS.serve(own, (partition) => partition >= 0, method, params)
}

/** Copies only the fields that `isCall` has validated for this kind of step. */
function stepOf(kind: StepKind, call: StepCall): Step {
  const hasCell = kind === StepKind.accept || kind === StepKind.spread
  const key = hasCell ? cellKey(call.cell!, 0) : call.key!
  const step = new Step(kind, call.epoch, call.partition, key)
  if (kind === StepKind.prepare) step.ballot = call.ballot
  if (kind === StepKind.accept) step.ballot = call.next
  if (hasCell) {
    step.cell = call.cell
    step.parent = call.parent
  }
  return step
}

function withoutUndefined<Shape>(fields: Record<string, unknown>): Shape {
  return Object.fromEntries(
    Object.entries(fields).filter(([, each]) => each !== undefined),
  ) as Shape
}

function fieldsOf(answer: unknown): Answer {
  return typeof answer === 'object' && answer !== null ? answer : {}
}

function isStamp(value: unknown): boolean {
  return value instanceof Uint8Array && value.length === STAMP_BYTES
}

function isStampOrNone(value: unknown): boolean {
  return value === undefined || isStamp(value)
}

function isParent(value: unknown): boolean {
  return value === undefined || (typeof value === 'string' && value.length === 2 * STAMP_BYTES)
}

function isCellOrNone(cell: unknown): boolean {
  return cell === undefined || isCell(cell)
}
