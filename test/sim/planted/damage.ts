import { DiskMark } from '../../../packages/kv/src/cluster/topology/disk-mark'
import { ProvisionalMap } from '../../../packages/kv/src/cluster/topology/provisional-map'
import { StoreEngine } from '../../../packages/storage/src/engine/store-engine'
import { Watermarks } from '../../../packages/storage/src/watermarks'
import { around, type PlantedBug, replace } from './planted-bug'

const SHORT_LOG = {
  rig: 'tests',
  suites: ['test/sim/damage/files'],
  tests: 'log, truncate',
} as const

/** Bugs in noticing and repairing a damaged data directory. */
export const DAMAGE_BUGS: readonly PlantedBug[] = [
  {
    name: 'self-repair: a log that was cut short passes for a torn write',
    ...SHORT_LOG,
    plant: () => replace(Watermarks, 'isShort', () => () => false),
  },
  {
    name: 'self-repair: a replica that has lost writes answers reads',
    ...SHORT_LOG,
    plant: () => replace(StoreEngine, 'distrust', () => () => {}),
  },
  {
    name: 'self-repair: an old copy of a directory is accepted',
    rig: 'tests',
    suites: ['test/sim/damage/self-repair'],
    tests: 'old copy',
    plant: () => replace(DiskMark, 'isOldCopy', () => () => false),
  },
  {
    name: 'self-repair: any committed map confirms a provisional one',
    rig: 'tests',
    suites: ['test/sim/damage/voters'],
    tests: 'overruled by another change',
    plant: around(ProvisionalMap, 'onDecided', (_, onDecided, map) => onDecided(map, true)),
  },
]
