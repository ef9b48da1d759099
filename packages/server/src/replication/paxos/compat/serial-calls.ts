import { cellKey, MALFORMED_COMMAND, STAMP_BYTES, type StampText } from '@cassiopeia/protocol'
import type { PeerCalls } from '../../../base/transport/peer-calls'
import type { PeerLink } from '../../../base/transport/peer-link'
import { PeerInterface } from '../../../cluster/topology/peer-interface'
import type { StepService } from '../acceptor/step-service'
import { ANSWER_MS, askReplica, Step, StepAnswer, StepKind } from '../steps/step'
import { isCell, isKey } from '../steps/step-format'

/**
 * Below `FeatureLevel.paxosSteps`, a step travels as a call, as in the releases up to 0.4.0. The
 * fields mean what those of `Step` and `StepAnswer` do.
 */
interface StepCall {
  readonly epoch: number
  readonly partition: number
  readonly key?: Buffer
  readonly cell?: Buffer
  readonly difference?: Buffer
  /** Of a prepare. */
  readonly ballot?: Buffer
  /** `Step.ballot` of an accept or a change. */
  readonly next?: Buffer
  readonly known?: Buffer
  /** `Step.known` of a change. */
  readonly base?: Buffer
  readonly parent?: StampText
}

type CallAnswer = Partial<StepAnswer> | null

const NAMES = Object.freeze({
  [StepKind.prepare]: 'prepare',
  [StepKind.accept]: 'accept',
  [StepKind.look]: 'look',
  [StepKind.change]: 'acceptChange',
  [StepKind.spread]: 'spread',
} as const)

type SerialPeer = Record<(typeof NAMES)[StepKind], (call: StepCall) => Promise<CallAnswer>>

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
      timeoutMs: ANSWER_MS,
      isCall: ({ key, ballot, known }) => isKey(key) && isStamp(ballot) && isStampOrNone(known),
      isAnswer: (answer) => {
        const { above, cell, fenceMs } = fieldsOf(answer)
        return Number.isSafeInteger(fenceMs) && isStampOrNone(above) && isCellOrNone(cell)
      },
    },
    accept: {
      method: 'serial-accept',
      timeoutMs: ANSWER_MS,
      isCall: ({ cell, next, parent }) => isCell(cell) && isStampOrNone(next) && isParent(parent),
      isAnswer: (answer) => answer !== null && isStampOrNone(fieldsOf(answer).above),
    },
    acceptChange: {
      method: 'serial-accept-change',
      timeoutMs: ANSWER_MS,
      isCall: ({ key, base, difference, next, parent }) =>
        isKey(key) &&
        isStamp(base) &&
        Buffer.isBuffer(difference) &&
        isStampOrNone(next) &&
        isParent(parent),
      isAnswer: (answer) => answer !== null && isStampOrNone(fieldsOf(answer).above),
      earlier: {
        isEarlier: (peer) => peer?.takesDifferences !== true,
        answer: { isBaseMissing: true },
      },
    },
    look: {
      method: 'serial-look',
      timeoutMs: ANSWER_MS,
      isCall: ({ key, known }) => isKey(key) && isStampOrNone(known),
      isAnswer: (answer) => answer !== null && isCellOrNone(fieldsOf(answer).cell),
    },
    spread: {
      method: 'serial-spread',
      timeoutMs: ANSWER_MS,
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
  const { kind, epoch, partition, key, cell, difference, ballot, known, parent } = step
  const call: StepCall = withoutUndefined({
    ...{ epoch, partition, cell, difference, parent },
    key: cell === undefined ? key : undefined,
    [kind === StepKind.prepare ? 'ballot' : 'next']: ballot,
    [kind === StepKind.change ? 'base' : 'known']: known,
  })
  peer.tracing?.spanOf(step)?.carry(call)
  const given = await SERIAL_PEERS.remote(calls, peer)[NAMES[kind]](call)
  const answer = new StepAnswer()
  if (kind === StepKind.spread) return answer
  answer.above = given!.above
  answer.isBaseMissing = given!.isBaseMissing === true
  if (kind !== StepKind.prepare && kind !== StepKind.look) return answer
  answer.cell = given!.cell
  answer.isKnown = given!.isKnown === true
  if (kind === StepKind.prepare) answer.fenceMs = given!.fenceMs!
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
    const { above, cell, isKnown, isBaseMissing, fenceMs } = answer
    return withoutUndefined<CallAnswer>({
      ...{ above, cell, isKnown: isKnown || undefined, isBaseMissing: isBaseMissing || undefined },
      fenceMs: kind === StepKind.prepare ? fenceMs : undefined,
    })
  }
  const own = Object.fromEntries(
    Object.values(StepKind).map((each) => [NAMES[each], serving(each)]),
  )
  // `steps` checks whether this node holds the partition.
  return SERIAL_PEERS.serve(own as SerialPeer, (partition) => partition >= 0, method, params)
}

/** Takes only the fields that were checked for this kind. */
function stepOf(kind: StepKind, call: StepCall): Step {
  const hasCell = kind === StepKind.accept || kind === StepKind.spread
  const key = hasCell ? cellKey(call.cell!, 0) : call.key!
  const step = new Step(kind, call.epoch, call.partition, key)
  if (kind === StepKind.prepare || kind === StepKind.look) {
    step.known = call.known
    if (kind === StepKind.prepare) step.ballot = call.ballot
    return step
  }
  step.parent = call.parent
  if (kind !== StepKind.spread) step.ballot = call.next
  if (hasCell) step.cell = call.cell
  else {
    step.known = call.base
    step.difference = call.difference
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
