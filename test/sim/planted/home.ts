import { ElementSession } from '../../../packages/kv/src/replication/large-collections/element-session'
import { OutsideReplicas } from '../../../packages/kv/src/replication/paxos/home/outside-replicas'
import { ContendedLockQueue } from '../../../packages/kv/src/replication/paxos/proposer/contended-lock-queue'
import { SerialService } from '../../../packages/kv/src/replication/paxos/serial-service'
import { TripTimes } from '../../../packages/kv/src/replication/paxos/steps/trip-times'
import { PlainGuard } from '../../../packages/kv/src/replication/replica/plain-guard'
import { TransactionCoordinator } from '../../../packages/kv/src/replication/transactions/transaction-coordinator'
import {
  type AwayTransaction,
  ForwardedTransactions,
} from '../../../packages/kv/src/services/keys/forwarded-transactions'
import { type PlantedBug, replace, replaceGetter } from './planted-bug'

const HOME = ['packages/kv/test/replication/paxos/home/home']
const WIDE_HOME = ['packages/kv/test/replication/paxos/home/wide-home']
const ADVISORY_LOCKS = ['packages/kv/test/replication/paxos/proposer/contended-key-locks']

/** The three rules of `paxos/home/home.ts`, each left out. */
export const withoutRule: Readonly<Record<1 | 2 | 3, PlantedBug['plant']>> = {
  1: () => replace(OutsideReplicas, 'newestPlain', () => async () => undefined),
  2: () => replace(OutsideReplicas, 'store', () => async () => {}),
  3: () => replace(PlainGuard, 'keeps', () => () => false),
}

/** Bugs of atomic operations across datacenters. Each needs a write that is late on the link. */
export const HOME_BUGS: readonly PlantedBug[] = [
  {
    rig: 'tests',
    name: 'an atomic operation takes no plain cell to the home',
    suites: HOME,
    tests: 'rule 1',
    plant: withoutRule[1],
  },
  {
    rig: 'tests',
    name: "a decided cell is not stored in its client's datacenter",
    suites: HOME,
    tests: 'rule 2',
    plant: withoutRule[2],
  },
  {
    rig: 'tests',
    name: 'an atomic cell hides a newer plain one outside the home',
    suites: HOME,
    tests: 'rule 3',
    plant: withoutRule[3],
  },
  {
    rig: 'tests',
    name: 'cells leave the home before they are decided',
    suites: HOME,
    tests: 'only a minority',
    plant: () =>
      replace(
        SerialService,
        'acceptors',
        (acceptors) =>
          function (this: SerialService, ...args: unknown[]) {
            const found = acceptors.apply(this, args)
            const [first, ...others] = found.replicas
            const send = (step: { cell?: Buffer; parent: string }, ...rest: unknown[]) => {
              if (step.cell !== undefined) found.onDecided?.(step.cell, step.parent)
              first.send(step, ...rest)
            }
            return { ...found, replicas: [{ ...first, send }, ...others] }
          },
      ),
  },
  {
    rig: 'tests',
    name: 'the elements of a header that is not proven are read outside the home',
    suites: HOME,
    tests: 'large collection',
    plant: () => replaceGetter(ElementSession, 'needsProof', () => () => false),
  },
  {
    rig: 'tests',
    name: 'rounds across datacenters wait as long as those in one',
    suites: WIDE_HOME,
    plant: () => replace(TripTimes, 'tripMs', () => () => 0),
  },
  {
    rig: 'tests',
    name: 'an advisory lock on contended keys is never given back',
    suites: ADVISORY_LOCKS,
    tests: 'many commit',
    plant: () => replace(ContendedLockQueue, 'end', () => async () => null),
  },
  {
    rig: 'tests',
    name: 'an advisory lock on contended keys is kept while its transaction waits for another',
    suites: ADVISORY_LOCKS,
    tests: 'declares',
    plant: () => replace(TransactionCoordinator, 'needsOtherContendedLock', () => () => false),
  },
  {
    rig: 'tests',
    name: 'a transaction that the leader has declined is forwarded again',
    suites: WIDE_HOME,
    tests: 'the leader declines',
    plant: () =>
      replace(
        ForwardedTransactions,
        'run',
        (run) =>
          function (this: ForwardedTransactions, away: AwayTransaction<unknown>) {
            return run.call(this, { ...away, runHere: (untilMs: number) => away.runHere(untilMs) })
          },
      ),
  },
]
