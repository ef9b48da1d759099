import {
  CELL_STAMP_AT,
  hasGivenStamp,
  KEY_KINDS,
  kindOfKey,
  ReplicaOutcome,
  STAMP_BYTES,
} from '@cassiopeia/protocol'
import { HintedWrites } from '../../../packages/kv/src/replication/coordinator/hinted-writes'
import { WriteCoordinator } from '../../../packages/kv/src/replication/coordinator/write-coordinator'
import { WeakGuard } from '../../../packages/kv/src/replication/paxos/acceptor/weak-guard'
import { SerialService } from '../../../packages/kv/src/replication/paxos/serial-service'
import { LocalReplica } from '../../../packages/kv/src/replication/replica/local-replica'
import { PurgeRecord } from '../../../packages/kv/src/replication/replica/purge-record'
import { around, type PlantedBug, replace } from './planted-bug'

const IN_MINORITIES = {
  workload: 'minorities',
  needs: [],
  seedsMax: 20,
  rules: ['acknowledged-write-lost'],
}

/** Bugs where plain writes and atomic operations meet on one key. */
export const SERIAL_BUGS: readonly PlantedBug[] = [
  {
    // Thirty seeds of the workload `outages` did not show it.
    rig: 'tests',
    name: 'every key up to the repair cutoff counts as purged',
    suites: ['packages/kv/test/replication/paxos/repeat-after-outage'],
    tests: 'other keys are purged',
    plant: () =>
      replace(
        LocalReplica,
        'forgottenMs',
        () =>
          function (this: LocalReplica, partition: number) {
            return this.cutoffs.cutoffOf(partition)
          },
      ),
  },
  {
    // Seeds show it too seldom: a tombstone must be purged between two attempts of one call.
    rig: 'tests',
    name: 'purges are not noted',
    suites: ['packages/kv/test/replication/paxos/repeat-after-outage'],
    plant: () => replace(PurgeRecord, 'beforePurge', () => async () => {}),
  },
  {
    name: 'writes with the same timestamp share their stamp',
    workload: 'timestamps',
    needs: [],
    seedsMax: 10,
    rules: ['one-value-a-stamp', 'reads-agree'],
    plant: () =>
      replace(
        WriteCoordinator,
        'put',
        (put) =>
          function (this: WriteCoordinator, ...args: Parameters<WriteCoordinator['put']>) {
            const [, , , , cell, at] = args
            const end = at + CELL_STAMP_AT + STAMP_BYTES
            if (hasGivenStamp(cell, at)) cell.fill(0, end - STAMP_BYTES / 2, end)
            put.apply(this, args)
          },
      ),
  },
  {
    // It costs only time, which the checkers of seeds do not see.
    rig: 'tests',
    name: 'a refused condition writes its key again',
    suites: ['packages/kv/test/replication/paxos/write-at-one'],
    tests: 'no round is needed',
    plant: () => replace(SerialService, 'mayBeIdle', () => () => false),
  },
  {
    // This bug and the next need a round without a change while one replica alone has a write.
    rig: 'tests',
    name: 'a round that changes nothing overwrites a write at ONE',
    suites: ['packages/kv/test/replication/paxos/write-at-one'],
    tests: 'a round has missed it the round changes nothing',
    plant: () => replace(WeakGuard, 'hiddenBy', () => () => undefined),
  },
  {
    rig: 'tests',
    name: 'a read at ALL that becomes a round asks only a majority',
    suites: ['packages/kv/test/replication/paxos/write-at-one'],
    tests: 'a read at ALL comes first',
    plant: () => replace(SerialService, 'seesWeakWrites', () => () => false),
  },
  {
    name: 'a read at ALL does not wait for the hints of a write at ONE',
    ...IN_MINORITIES,
    plant: () => replace(HintedWrites, 'awaitAll', () => async () => {}),
  },
  {
    name: 'a coordinator drops its own hint of a write at ONE',
    ...IN_MINORITIES,
    plant: () => replace(HintedWrites, 'replay', () => async () => ReplicaOutcome.applied),
  },
  {
    // It needs a purge while the hint waits.
    rig: 'tests',
    name: 'an own hint is applied after a later tombstone was purged',
    suites: ['packages/kv/test/replication/paxos/write-at-one'],
    tests: 'a later delete is purged',
    plant: around(SerialService, 'applyPlain', (_, apply, plain, untilMs) => apply(plain, untilMs)),
  },
  {
    // No workload gives one whole stamp to several values.
    rig: 'tests',
    name: 'every claim of a stamp is granted',
    suites: ['packages/kv/test/replication/paxos/same-timestamp'],
    tests: 'give one whole stamp',
    plant: () =>
      replace(
        SerialService,
        'run',
        (run) =>
          function (
            this: SerialService,
            ...[key, task, ...rest]: Parameters<SerialService['run']>
          ) {
            const blind: typeof task = (state, stamp) => task({ ...state, value: undefined }, stamp)
            return run.call(this, key, kindOfKey(key) === KEY_KINDS.claim ? blind : task, ...rest)
          },
      ),
  },
]
