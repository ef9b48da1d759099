import { cellWithoutValue } from '@cassiopeia/protocol'
import { RowVotes } from '../../../packages/kv/src/replication/watch/row-votes'
import { RowWatcher } from '../../../packages/tables/src/cql/row-watcher'
import { isSmallPlan } from '../small-plan'
import { around, type PlantedBug } from './planted-bug'

const IN_SEEDS = {
  kind: 'rowWatches',
  needs: [],
  fits: isSmallPlan,
  seedsMax: 24,
  rules: ['row-missed'],
} as const

/** Seeds show these bugs seldom, since they need a rare event, and no gap that hides it. */
function inTest(suite: string, tests: string) {
  return { rig: 'tests', suites: [`packages/${suite}`], tests } as const
}

export const ROW_WATCH_BUGS: readonly PlantedBug[] = [
  {
    name: 'row watches: a row is read when the first replica has its write',
    ...IN_SEEDS,
    plant: around(RowVotes, 'add', (_, add, change, replicas, nowMs) =>
      add(change, { ...replicas, isMajority: () => true }, nowMs),
    ),
  },
  {
    name: 'row watches: writes with one timestamp count as one',
    ...IN_SEEDS,
    plant: around(RowVotes, 'add', (_, add, change, ...rest) =>
      add({ ...change, cell: cellWithoutValue(change.cell, 0) }, ...rest),
    ),
  },
  {
    name: 'row watches: a write that only one replica shows is not reported',
    ...inTest('kv/test/replication/watch/row-votes', 'one replica shows'),
    plant: around(RowVotes, 'complete', (_, complete, ...args) => complete(...args).slice(0, 0)),
  },
  {
    name: 'row watches: a watch does not continue at its cursor',
    ...IN_SEEDS,
    plant: around(RowWatcher, 'follow', (_, follow, table) => follow(table)),
  },
  {
    name: 'row watches: TRUNCATE gives no gap',
    ...inTest('tables/test/cql/sdk/watches', 'slow readers'),
    plant: around(RowWatcher, 'follow', async (self, follow, ...args) => {
      await follow(...args)
      self.gap = undefined
    }),
  },
  {
    name: 'row watches: the cursor passes rows that could not be read yet',
    ...inTest('tables/test/cql/sdk/watches', 'reads fail'),
    plant: around(RowWatcher, 'readSome', (self, readSome, ...args) =>
      readSome(...args).finally(() => self.unread.clear()),
    ),
  },
]
