import { HeldCells } from '../../../packages/cql/src/rows/held-cells'
import { MemtableView } from '../../../packages/storage/src/memtable/memtable-view'
import { ReplicaSource } from '../../../packages/tables/src/rows/replica-source'
import { type PlantedBug, replace } from './planted-bug'
import { inRunsOf } from './tables'

export const ISOLATION_BUGS: readonly PlantedBug[] = [
  {
    name: 'isolation: a reader goes on although its cells have changed',
    seedsMax: 12,
    ...inRunsOf('sums'),
    rules: ['torn-row', 'torn-partition'],
    plant: () => replace(HeldCells, 'firstChanged', () => () => undefined),
  },
  {
    name: 'isolation: a view of the store shows later overwrites',
    rig: 'tests',
    suites: ['packages/storage/test/engine/range/views'],
    tests: 'views',
    plant: () => replace(MemtableView, 'onReplaced', () => () => {}),
  },
  {
    name: 'isolation: a scan shows cells that only one replica has',
    rig: 'tests',
    suites: ['packages/tables/test/cql/isolation'],
    tests: 'a scan at QUORUM',
    plant: () => replace(ReplicaSource, 'repaired', () => async (page) => page),
  },
]
