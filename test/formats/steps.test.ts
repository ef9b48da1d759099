import { cellBytes, STAMP_BYTES, writeCell } from '@cassiopeia/protocol'
import { differenceOf } from '../../packages/kv/src/replication/paxos/steps/cell-difference'
import {
  refusalAbove,
  Step,
  StepAnswer,
  StepKind,
} from '../../packages/kv/src/replication/paxos/steps/step'
import {
  answerBytes,
  readAnswer,
  readStep,
  stepBytes,
  writeAnswer,
  writeStep,
} from '../../packages/kv/src/replication/paxos/steps/step-format'
import { frozen } from './frozen'

const key = Buffer.from('key')
const ballot = Buffer.alloc(STAMP_BYTES, 1)
const parent = '02'.repeat(STAMP_BYTES)
const cell = Buffer.alloc(cellBytes(key.length, 5))
writeCell(cell, 0, key, Buffer.from('value'), 0, 0)

const stepOf = (kind: Step['kind'], fields = {}) =>
  Object.assign(new Step(kind, 3, 1_000, key), fields)

const STEPS = [
  stepOf(StepKind.prepare, { ballot }),
  stepOf(StepKind.accept, { ballot, parent, cell }),
  stepOf(StepKind.look),
  stepOf(StepKind.spread, { cell }),
]
const ANSWERS = [
  Object.assign(new StepAnswer(), { forgottenMs: 1_700_000_000_000 }),
  Object.assign(new StepAnswer(), { cell }),
  refusalAbove(ballot),
]

const known = Buffer.alloc(STAMP_BYTES, 3)
const changed = Buffer.alloc(cell.length + 1)
writeCell(changed, 0, key, Buffer.from('va-lue'), 0, 0)
const NAMING_STEPS = [
  stepOf(StepKind.prepare, { ballot, known }),
  stepOf(StepKind.look, { known }),
  stepOf(StepKind.change, { ballot, known, parent, difference: differenceOf(cell, changed) }),
]
const NAMING_ANSWERS = [
  Object.assign(new StepAnswer(), { isKnown: true }),
  Object.assign(new StepAnswer(), { isBaseMissing: true }),
]

function hexOf(bytes: number, write: (message: Buffer) => void): string {
  const message = Buffer.alloc(bytes)
  write(message)
  return message.toString('hex')
}

test.each([
  [6, 'steps-1', STEPS, ANSWERS],
  [8, 'steps-2', NAMING_STEPS, NAMING_ANSWERS],
])(
  'formats: the steps of atomic operations, level %d: have the same bytes',
  async (_, name, sent, given) => {
    const written = {
      steps: sent.map((step) => hexOf(stepBytes(step), (to) => writeStep(to, 0, 7, 5_000, step))),
      answers: given.map((each) => hexOf(answerBytes(each), (to) => writeAnswer(to, 0, 7, each))),
    }
    const { steps, answers } = await frozen(name, async () => written)
    expect(written).toEqual({ steps, answers })
    expect(steps.map((hex) => readStep(Buffer.from(hex, 'hex'), 0, hex.length / 2))).toEqual(sent)
    expect(answers.map((hex) => readAnswer(Buffer.from(hex, 'hex'), 0, hex.length / 2))).toEqual(
      given,
    )
  },
)
