import { LOWEST_RANK, PartitionSnapshot } from '@cassiopeia/cql'
import { FilteredRead } from '../../../packages/tables/src/rows/filtered-read'
import { FilteredSlices } from '../../../packages/tables/src/rows/filtered-slices'
import { type PlantedBug, replace } from './planted-bug'
import { inRunsOf } from './tables'

const REPLICA = {
  rig: 'tests',
  suites: ['packages/tables/test/filtered-slices'],
} as const
const READER = { rig: 'tests', suites: ['packages/cql/test/rows/filters'] } as const

/** Bugs in the filters by which replicas skip deleted rows. Seeds have too few rows for most. */
export const TABLE_FILTER_BUGS: readonly PlantedBug[] = [
  {
    name: 'filters: a replica also leaves out the rows that were written after the delete',
    ...inRunsOf('rows'),
    seedsMax: 40,
    rules: ['acknowledged-write-lost', 'stale-row'],
    plant: () =>
      replace(
        FilteredRead,
        'readPage',
        (readPage) =>
          function (this: unknown, range, bytesMax) {
            const rankBelow = range.rankBelow && LOWEST_RANK
            return readPage.call(this, { ...range, rankBelow }, bytesMax)
          },
      ),
  },
  {
    name: 'filters: zones do not follow writes',
    rig: 'tests',
    suites: ['packages/tables/test/cql/many-deletes'],
    plant: () => replace(FilteredSlices, 'onVisible', () => () => {}),
  },
  {
    name: 'filters: a new zone lacks the cells that were written during its step',
    ...REPLICA,
    plant: () =>
      replace(
        FilteredRead,
        'record',
        (record) =>
          function (this: unknown, step, limit) {
            record.call(this, step, limit, [])
          },
      ),
  },
  {
    name: 'filters: an answer lacks the cells that were written during the read',
    ...REPLICA,
    plant: () => replace(FilteredRead, 'withWritten', () => (pages) => pages),
  },
  {
    name: 'filters: rows stay left out although their delete has left the snapshot',
    ...READER,
    plant: () =>
      replace(
        PartitionSnapshot,
        'acceptsAnyFilter',
        (accepts) =>
          function (this: object, range) {
            return accepts.call(Object.assign(this, { mayLackDeletes: false }), range)
          },
      ),
  },
]
