import { cellBytes, STAMP_BYTES, writeCell } from '@cassiopeia/protocol'
import { testSeeds } from '../../../../../../test/seed'
import { SeededRandom } from '../../../../../protocol/test/support'
import {
  refusalAbove,
  Step,
  StepAnswer,
  StepKind,
} from '../../../../src/replication/paxos/steps/step'
import {
  answerBytes,
  readAnswer,
  readStep,
  stepBytes,
  writeAnswer,
  writeStep,
} from '../../../../src/replication/paxos/steps/step-format'

/** Messages lie in the middle of a frame. */
const AT = 7

function cellOf(random: SeededRandom, key: Buffer): Buffer {
  const value = random.bytes(random.below(40))
  const cell = Buffer.alloc(cellBytes(key.length, value.length))
  writeCell(cell, 0, key, value, 0, 0)
  return cell
}

function drawStep(random: SeededRandom): Step {
  const kind = random.pick(Object.values(StepKind))
  const step = new Step(kind, random.u32(), random.u32(), random.bytes(1 + random.below(30)))
  if (kind === StepKind.collect) return step
  const stamp = (chance: number) => (random.chance(chance) ? random.bytes(STAMP_BYTES) : undefined)
  const { prepare, look, change, spread } = StepKind
  if (kind !== look && kind !== spread) step.ballot = stamp(kind === prepare ? 1 : 0.5)
  if (kind === prepare || kind === look) step.known = stamp(0.5)
  else {
    step.parent = stamp(0.5)?.toString('hex')
    if (kind !== change) step.cell = cellOf(random, step.key)
    else Object.assign(step, { known: stamp(1), difference: random.bytes(random.below(40)) })
  }
  return step
}

function drawAnswer(random: SeededRandom): StepAnswer {
  if (random.chance(0.2)) return refusalAbove(random.bytes(STAMP_BYTES))
  const cell = cellOf(random, Buffer.from('k'))
  const fields = random.pick([{}, { cell }, { isKnown: true }, { isBaseMissing: true }])
  return Object.assign(new StepAnswer(), fields, { forgottenMs: random.pick([0, 2 ** 45]) })
}

function frameOf(bytes: number, write: (frame: Buffer) => void): Buffer {
  const frame = Buffer.alloc(AT + bytes, 0xee)
  write(frame)
  return frame
}

function damaged(random: SeededRandom, frame: Buffer): Buffer {
  const copy = Buffer.from(frame.subarray(0, frame.length - random.pick([0, 0, 1, 20])))
  copy[AT + random.below(40)] = random.pick([0, 1, 7, 255, random.below(256)])
  return copy
}

testSeeds('steps and answers: are read as written; damaged ones never throw', 1, async (seed) => {
  const random = new SeededRandom(seed)
  for (let i = 0; i < 1_000; i += 1) {
    const [step, answer] = [drawStep(random), drawAnswer(random)]
    const request = frameOf(stepBytes(step), (frame) => writeStep(frame, AT, 1, 2, step))
    const reply = frameOf(answerBytes(answer), (frame) => writeAnswer(frame, AT, 1, answer))
    expect(readStep(request, AT, request.length)).toEqual(step)
    expect(readAnswer(reply, AT, reply.length)).toEqual(answer)

    const [badRequest, badReply] = [damaged(random, request), damaged(random, reply)]
    const other = readStep(badRequest, AT, badRequest.length)
    if (other !== undefined) expect(AT + stepBytes(other)).toBe(badRequest.length)
    const otherAnswer = readAnswer(badReply, AT, badReply.length)
    if (otherAnswer !== undefined) expect(AT + answerBytes(otherAnswer)).toBe(badReply.length)
  }
})
