import { SerialReplica } from '../../../packages/kv/src/replication/paxos/acceptor/serial-replica'
import { Vote } from '../../../packages/kv/src/replication/paxos/proposer/phase'
import {
  type Step,
  type StepAnswer,
  TAKEN,
} from '../../../packages/kv/src/replication/paxos/steps/step'
import { type PlantedBug, replace } from './planted-bug'

const ROUNDS = 'packages/kv/test/replication/paxos/counters'
const CHANGES = 'packages/kv/test/replication/paxos/steps/small-changes'

/** Bugs of cells that travel as a stamp or as a difference. Most seeds have no such cells. */
export const DIFFERENCE_BUGS: readonly PlantedBug[] = [
  {
    rig: 'tests',
    name: 'a replica that lacks the base of a difference counts for the majority',
    suites: [CHANGES],
    tests: 'cannot read the base',
    plant: () =>
      replace(
        Vote,
        'onAnswer',
        (onAnswer) =>
          function (this: Vote, replica: number, answer: StepAnswer) {
            onAnswer.call(this, replica, answer.isBaseMissing ? TAKEN : answer)
          },
      ),
  },
  {
    rig: 'tests',
    name: 'a difference does not promise the next ballot',
    suites: [ROUNDS],
    plant: () =>
      replace(
        SerialReplica,
        'change',
        (change) =>
          function (this: SerialReplica, step: Step, ...rest: unknown[]) {
            change.call(this, { ...step, ballot: undefined }, ...rest)
          },
      ),
  },
  {
    rig: 'tests',
    name: 'any cell passes for the cell that a prepare names',
    suites: [ROUNDS],
    plant: () =>
      replace(
        Vote,
        'onAnswer',
        (onAnswer) =>
          function (this: { step: Step }, replica: number, answer: StepAnswer) {
            onAnswer.call(this, replica, { ...answer, isKnown: this.step.known !== undefined })
          },
      ),
  },
]
