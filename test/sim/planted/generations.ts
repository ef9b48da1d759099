import { GenerationEraser } from '../../../packages/kv/src/services/collections/generation-eraser'
import { GenerationJudge } from '../../../packages/kv/src/services/collections/generation-judge'
import { TransactionKeys } from '../../../packages/kv/src/services/keys/transaction-keys'
import { type PlantedBug, replace } from './planted-bug'

const FOLDER = 'packages/kv/test/services/collections'
const IN_JUDGE = { rig: 'tests', suites: [`${FOLDER}/generation-judge`] } as const

/** Bugs in the removal of dead generations. */
export const GENERATION_BUGS: readonly PlantedBug[] = [
  {
    name: 'RENAME does not write the new key into the first cell',
    ...IN_JUDGE,
    plant: () => replace(TransactionKeys, 'setOwner', () => () => {}),
  },
  {
    name: 'a generation is judged dead without a second read of its first cell',
    ...IN_JUDGE,
    plant: () => replace(GenerationJudge, 'isUnchanged', () => async () => true),
  },
  {
    name: 'the second read of a first cell compares the key that it names, and not its stamp',
    ...IN_JUDGE,
    plant: () =>
      replace(
        GenerationJudge,
        'isUnchanged',
        () =>
          async function (this: GenerationJudge, prefix, first) {
            // biome-ignore lint/complexity/useLiteralKeys: the method is private
            return (await this['readFirst'](prefix)).value?.bytes.equals(first.value.bytes)
          },
      ),
  },
  {
    name: 'a generation is judged dead while a slower clock can still save its header',
    ...IN_JUDGE,
    plant: () =>
      replace(
        GenerationJudge,
        'headerUnder',
        (headerUnder) =>
          async function (this: GenerationJudge, key, prefix) {
            // biome-ignore lint/complexity/useLiteralKeys: the field is private
            const { serial, deadlineMs } = this['parts']
            const { value } = await serial.read(key, deadlineMs())
            return value && headerUnder.call(this, key, prefix)
          },
      ),
  },
  {
    name: 'the elements of a dead generation are not deleted again after the proof',
    rig: 'tests',
    suites: [`${FOLDER}/generation-sweeper`],
    tests: 'minority',
    plant: () => {
      let isMarked = false
      const restoreMark = replace(
        GenerationEraser,
        'mark',
        (mark) =>
          function (this: GenerationEraser) {
            isMarked = true
            return mark.call(this)
          },
      )
      const restoreStep = replace(
        GenerationEraser,
        'step',
        (step) =>
          async function (this: GenerationEraser) {
            return !isMarked && step.call(this)
          },
      )
      return () => {
        restoreMark()
        restoreStep()
      }
    },
  },
]
