import { frontierOf } from '../../../packages/kv/src/replication/coordinator/scans/page-merge'
import { Scanner } from '../../../packages/kv/src/replication/coordinator/scans/scanner'
import { FeedScope } from '../../../packages/kv/src/replication/watch/feed-scope'
import { KeyVersions } from '../../../packages/kv/src/replication/watch/key-versions'
import { Watches } from '../../../packages/kv/src/replication/watch/watches'
import { ConsistencyLevel } from '../../../packages/protocol/src'
import { View } from '../../../packages/sql/src/view/view'
import { ViewManager } from '../../../packages/sql/src/view-manager'
import { type PlantedBug, replace } from './planted-bug'

/** Changes the arguments of a method. */
function before(
  on: { readonly prototype: object },
  name: string,
  change: (first: object) => object,
): () => void {
  return replace(
    on,
    name,
    (original) =>
      function (this: unknown, first: object, ...rest: unknown[]) {
        return original.call(this, change(first), ...rest)
      },
  )
}

/** Each change counts as a plain write that needs no majority. Otherwise a read would refute it. */
const reportsProposals = () =>
  replace(
    KeyVersions,
    'add',
    (original) =>
      function (this: unknown, change: object, ...rest: unknown[]) {
        original.call(this, { ...change, isAtomic: false, ballot: undefined }, ...rest)
        const { pending } = this as { readonly pending: { isProven: boolean }[] }
        for (const version of pending) version.isProven = true
      },
  )

/** Bugs of watches, and of the mirrors and SQL views that are built on them. */
export const WATCH_BUGS: readonly PlantedBug[] = [
  {
    name: 'a watch reports a proposal without a proof',
    needs: [],
    workload: 'followers',
    seedsMax: 12,
    rules: ['shows-refused', 'decided-once', 'copy-differs'],
    plant: reportsProposals,
  },
  {
    name: 'a QUORUM watch follows nearer replicas',
    needs: [],
    hasDatacenters: true,
    workload: 'followers',
    seedsMax: 12,
    rules: ['stale-bound', 'change-missed'],
    plant: () =>
      replace(
        Watches,
        'open',
        (original) =>
          function (this: unknown, filter: object, terms: object) {
            return original.call(this, filter, { ...terms, level: ConsistencyLevel.LOCAL_QUORUM })
          },
      ),
  },
  {
    name: 'an SQL view shows proposals',
    needs: [],
    workload: 'tables',
    seedsMax: 12,
    rules: ['shows-refused', 'copy-differs'],
    plant: reportsProposals,
  },
  {
    name: 'an SQL write trusts a stale view',
    needs: [],
    workload: 'tables',
    seedsMax: 12,
    rules: ['stale-write'],
    plant: () => before(ViewManager, 'whenReady', (needs) => ({ ...needs, currentMs: undefined })),
  },
  {
    rig: 'tests',
    // A proposal that loses is replaced within milliseconds, so few scans meet one.
    suites: ['packages/kv/test/replication/watch/decided'],
    name: 'a scan shows a proposal',
    plant: () =>
      replace(Scanner, 'decide', () => async (_view, _scan, pages) => ({
        frontier: frontierOf(pages),
      })),
  },
  {
    rig: 'tests',
    suites: ['packages/kv/test/replication/watch/decided'],
    name: 'a watch does not learn the parents of versions',
    plant: () => before(KeyVersions, 'add', (change) => ({ ...change, parent: undefined })),
  },
  {
    rig: 'tests',
    suites: ['packages/kv/test/replication/watch/unseen-maps'],
    name: 'a watch ignores the maps that it has not seen',
    plant: () => replace(FeedScope, 'unseenHolders', () => () => undefined),
  },
  {
    rig: 'tests',
    suites: ['packages/server/test/services/sql/datacenters'],
    name: 'a local SQL view relies on its watch for the keys that were fetched',
    plant: () => replace(View, 'reread', () => () => {}),
  },
  {
    rig: 'tests',
    suites: ['packages/server/test/services/sql/datacenters'],
    name: 'the search for an awaited SQL write leaves out deleted keys',
    plant: () =>
      replace(
        Scanner,
        'answer',
        (original) =>
          function (this: unknown, ...given: unknown[]) {
            return original.apply(this, given.slice(0, 5))
          },
      ),
  },
]
