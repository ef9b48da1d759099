import { Target } from '../../../packages/backup/src/restore/target'
import { FenceRules } from '../../../packages/server/src/services/leases/fence-rules'
import { type PlantedBug, replace, replaceStatic } from './planted-bug'

/** `test/sim/leases` has the bugs of keepers and holders. */
export const LEASE_BUGS: readonly PlantedBug[] = [
  {
    name: 'the end of a lease deletes keys that others have created anew',
    needs: [],
    workload: 'leases',
    seedsMax: 4,
    rules: ['foreign-key-deleted'],
    plant: () =>
      replaceStatic(
        FenceRules,
        'end',
        (end) =>
          (keyState, ...more) =>
            end({ ...keyState, owner: undefined }, ...more),
      ),
  },
  {
    name: 'the end of a lease does not yield to a write of another datacenter',
    rig: 'tests',
    suites: ['packages/server/test/services/leases/owners.slow'],
    tests: 'during a cut',
    plant: () =>
      replaceStatic(FenceRules, 'end', (end) => (keyState, fence) => ({
        ...end(keyState, fence),
        yields: false,
      })),
  },
  {
    name: 'a restore stamps its plain writes after it has read the lists of leases',
    rig: 'tests',
    suites: ['packages/backup/test/restore/leases.slow'],
    tests: 'just then',
    seedsFactor: 1,
    plant: () =>
      replace(
        Target,
        'stampTimeMs',
        (stampTimeMs) =>
          async function (this: Target) {
            return (await stampTimeMs.call(this)) + 6_000
          },
      ),
  },
]
