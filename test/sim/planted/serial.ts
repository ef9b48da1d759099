import { CELL_STAMP_AT, hasGivenStamp, STAMP_BYTES } from '@cassiopeia/protocol'
import { WriteCoordinator } from '../../../packages/server/src/replication/coordinator/write-coordinator'
import { SerialService } from '../../../packages/server/src/replication/paxos/serial-service'
import { LocalReplica } from '../../../packages/server/src/replication/replica/local-replica'
import { PurgeRecord } from '../../../packages/server/src/replication/replica/purge-record'
import { type PlantedBug, replace } from './planted-bug'

/** Bugs where plain writes and atomic operations meet on one key. */
export const SERIAL_BUGS: readonly PlantedBug[] = [
  {
    // Thirty seeds of the workload `outages` did not show it.
    rig: 'tests',
    name: 'every key up to the repair cutoff counts as purged',
    suites: ['packages/server/test/replication/paxos/repeat-after-outage'],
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
    suites: ['packages/server/test/replication/paxos/repeat-after-outage'],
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
    // Writes at ONE promise too little for the checkers of seeds.
    rig: 'tests',
    name: 'a refused condition writes its key again',
    suites: ['packages/server/test/replication/paxos/write-at-one'],
    plant: () => replace(SerialService, 'mayBeIdle', () => () => false),
  },
]
