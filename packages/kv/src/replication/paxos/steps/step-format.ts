import {
  Call,
  CELL_HEADER_BYTES,
  cellFault,
  cellKey,
  copyBytes,
  KEY_BYTES_MAX,
  Reply,
  readUint16,
  readUint32,
  STAMP_BYTES,
  stampText,
  writeUint16,
  writeUint32,
} from '@cassiopeia/protocol'
import { copyOfStamp } from '../../replica/promises'
import { refusalAbove, Step, StepAnswer, StepKind, TAKEN } from './step'

/**
 * The wire format of Paxos requests (`Step`) and their answers. A request has the message type
 * STEP. Its first two fields are those of a CALL message, and both types take their ids from the
 * same sequence. The answer is a STEP_ACK message, or a FAULT message if the step fails.
 *
 * STEP:
 *
 *    0  u32  id
 *    4  f64  deadline, by the receiver's monotonic clock
 *   12  u8   `StepKind`
 *   13  u8   flags for the stamps that follow, in this order: 1 `ballot`, 4 `known`, 2 `parent`
 *   14  u32  epoch
 *   18  u32  partition
 *   22  u16  bytes of the key; 0 if a cell follows, which contains the key
 *   24       the stamps, the key, and the cell or difference
 *
 * STEP_ACK:
 *
 *    0  u32  id
 *    4  u8   `Outcome`
 *    5  f64  `StepAnswer.forgottenMs`
 *   13       `StepAnswer.cell` or `StepAnswer.above`, as the outcome says
 *
 */
const Request = Object.freeze({
  kind: 12,
  has: 13,
  epoch: 14,
  partition: 18,
  keyBytes: 22,
  rest: 24,
})
const Has = Object.freeze({ ballot: 1, parent: 2, known: 4 })
const Answer = Object.freeze({ outcome: 4, forgotten: 5, rest: 13 })
const Outcome = Object.freeze({ nothing: 0, cell: 1, above: 2, known: 3, baseMissing: 4 })

/** For each kind of step: the flags of the stamps that it must have, and that it may have. */
const STAMPS: readonly (readonly [required: number, allowed: number] | undefined)[] = Object.assign(
  [],
  {
    [StepKind.prepare]: [Has.ballot, Has.ballot | Has.known],
    [StepKind.accept]: [0, Has.ballot | Has.parent],
    [StepKind.look]: [0, Has.known],
    [StepKind.collect]: [0, 0],
    [StepKind.change]: [Has.known, Has.ballot | Has.known | Has.parent],
    [StepKind.spread]: [0, Has.parent],
  },
)

export function stepBytes(step: Step): number {
  const body = step.cell?.length ?? step.key.length + (step.difference?.length ?? 0)
  return Request.rest + stampsBytes(stampsOf(step)) + body
}

/** Encodes a step. The target needs `stepBytes(step)` bytes of space at `from`. */
export function writeStep(
  target: Buffer,
  from: number,
  id: number,
  deadlineMs: number,
  step: Step,
): void {
  const { ballot, known, parent, key, cell, difference } = step
  writeUint32(target, from + Call.id, id)
  target.writeDoubleBE(deadlineMs, from + Call.deadline)
  target[from + Request.kind] = step.kind
  target[from + Request.has] = stampsOf(step)
  writeUint32(target, from + Request.epoch, step.epoch)
  writeUint32(target, from + Request.partition, step.partition)
  writeUint16(target, from + Request.keyBytes, cell === undefined ? key.length : 0)
  let at = from + Request.rest
  if (ballot !== undefined) at = put(ballot, target, at)
  if (known !== undefined) at = put(known, target, at)
  if (parent !== undefined) at += target.write(parent, at, STAMP_BYTES, 'hex')
  at = put(cell ?? key, target, at)
  if (difference !== undefined) put(difference, target, at)
}

/** @returns a step whose bytes are views of `source`; undefined if it is malformed. */
export function readStep(source: Buffer, from: number, to: number): Step | undefined {
  if (to - from < Request.rest) return undefined
  const kind = source[from + Request.kind] as StepKind
  const has = source[from + Request.has]!
  const stamps = STAMPS[kind]
  if (stamps === undefined || (stamps[0] & ~has) !== 0 || (has & ~stamps[1]) !== 0) return undefined
  const keyAt = from + Request.rest + stampsBytes(has)
  const keyBytes = readUint16(source, from + Request.keyBytes)
  const keyTo = keyAt + keyBytes
  const hasCell = kind === StepKind.accept || kind === StepKind.spread
  const isValid = hasCell
    ? keyBytes === 0 && cellFault(source, keyAt, to) === undefined
    : keyBytes > 0 &&
      keyBytes <= KEY_BYTES_MAX &&
      (kind === StepKind.change ? keyTo <= to : keyTo === to)
  if (!isValid) return undefined
  const key = hasCell ? cellKey(source, keyAt) : source.subarray(keyAt, keyTo)
  const epoch = readUint32(source, from + Request.epoch)
  const step = new Step(kind, epoch, readUint32(source, from + Request.partition), key)
  if (hasCell) step.cell = source.subarray(keyAt, to)
  else if (kind === StepKind.change) step.difference = source.subarray(keyTo, to)
  const ballotAt = from + Request.rest
  const knownAt = ballotAt + stampsBytes(has & Has.ballot)
  if ((has & Has.ballot) !== 0) step.ballot = source.subarray(ballotAt, knownAt)
  if ((has & Has.known) !== 0) step.known = source.subarray(knownAt, knownAt + STAMP_BYTES)
  if ((has & Has.parent) !== 0) step.parent = stampText(source, keyAt - STAMP_BYTES)
  return step
}

export function answerBytes({ above, cell }: StepAnswer): number {
  return Answer.rest + ((above ?? cell)?.length ?? 0)
}

/** Encodes an answer. The target needs `answerBytes(answer)` bytes of space at `from`. */
export function writeAnswer(target: Buffer, from: number, id: number, answer: StepAnswer): void {
  writeUint32(target, from + Reply.id, id)
  target[from + Answer.outcome] = outcomeOf(answer)
  target.writeDoubleBE(answer.forgottenMs, from + Answer.forgotten)
  const body = answer.above ?? answer.cell
  if (body !== undefined) put(body, target, from + Answer.rest)
}

/** @returns an answer whose cell is a view of `source`; undefined if it is malformed. */
export function readAnswer(source: Buffer, from: number, to: number): StepAnswer | undefined {
  const at = from + Answer.rest
  if (at > to) return undefined
  const outcome = source[from + Answer.outcome]!
  const forgottenMs = source.readDoubleBE(from + Answer.forgotten)
  if (!Number.isSafeInteger(forgottenMs) || outcome > Outcome.baseMissing) return undefined
  if (outcome === Outcome.above) {
    return to - at === STAMP_BYTES ? refusalAbove(copyOfStamp(source, at)) : undefined
  }
  const hasCell = outcome === Outcome.cell
  if (hasCell ? cellFault(source, at, to) !== undefined : at !== to) return undefined
  if (outcome === Outcome.nothing && forgottenMs === 0) return TAKEN
  const answer = new StepAnswer()
  answer.forgottenMs = forgottenMs
  answer.isKnown = outcome === Outcome.known
  answer.isBaseMissing = outcome === Outcome.baseMissing
  if (hasCell) answer.cell = source.subarray(at, to)
  return answer
}

/** Whether a field of a CALL message, which may have any type, is a valid key. */
export function isKey(key: unknown): boolean {
  return Buffer.isBuffer(key) && key.length > 0 && key.length <= KEY_BYTES_MAX
}

export function isCell(cell: unknown): boolean {
  return (
    Buffer.isBuffer(cell) &&
    cell.length > CELL_HEADER_BYTES &&
    cellFault(cell, 0, cell.length) === undefined
  )
}

function outcomeOf({ above, cell, isKnown, isBaseMissing }: StepAnswer): number {
  if (above !== undefined) return Outcome.above
  if (cell !== undefined) return Outcome.cell
  if (isKnown) return Outcome.known
  return isBaseMissing ? Outcome.baseMissing : Outcome.nothing
}

function stampsOf({ ballot, known, parent }: Step): number {
  return (ballot ? Has.ballot : 0) | (known ? Has.known : 0) | (parent ? Has.parent : 0)
}

function stampsBytes(has: number): number {
  return STAMP_BYTES * ((has & 1) + ((has >> 1) & 1) + (has >> 2))
}

/** @returns the offset after the bytes. */
function put(bytes: Buffer, target: Buffer, at: number): number {
  if (bytes.length > STAMP_BYTES) target.set(bytes, at)
  else copyBytes(bytes, 0, bytes.length, target, at)
  return at + bytes.length
}
