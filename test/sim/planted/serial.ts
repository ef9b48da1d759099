import { LocalReplica } from '../../../packages/server/src/replica/local-replica'
import { PurgeRecord } from '../../../packages/server/src/replica/purge-record'
import { type PlantedBug, replace } from './planted-bug'

/** Bugs where plain writes and atomic operations meet on one key. */
export const SERIAL_BUGS: readonly PlantedBug[] = [
  {
    name: 'every key up to the fence counts as purged',
    workload: 'outages',
    needs: [],
    seedsMax: 10,
    rules: ['repeat-refused'],
    plant: () =>
      replace(
        LocalReplica,
        'forgottenMs',
        () =>
          function (this: LocalReplica, partition: number) {
            return this.fences.fenceOf(partition)
          },
      ),
  },
  {
    // Seeds show it too seldom: a tombstone must be purged between two attempts of one call.
    rig: 'tests',
    name: 'purges are not noted',
    suites: ['packages/server/test/paxos/repeat-after-outage'],
    plant: () => replace(PurgeRecord, 'beforePurge', () => async () => {}),
  },
]
