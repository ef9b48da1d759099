import { HeldPages } from '../../../packages/backup/src/cut/held-pages'
import { PeerCalls } from '../../../packages/kv/src/base/transport/peer-calls'
import { HintCursor } from '../../../packages/kv/src/replication/hints/hint-cursor'
import { HintWriter } from '../../../packages/kv/src/replication/hints/hint-writer'
import { StagedTail } from '../../../packages/kv/src/replication/repair/staged-tail'
import { TailStreams } from '../../../packages/kv/src/replication/repair/tail-streams'
import { LocalReplica } from '../../../packages/kv/src/replication/replica/local-replica'
import { TailReader } from '../../../packages/kv/src/replication/statement-copies/tails/tail-reader'
import { Scanner } from '../../../packages/storage/src/engine/scan/scanner'
import { CellWriter } from '../../../packages/tables/src/rows/cell-writer'
import { FilteredSlices } from '../../../packages/tables/src/rows/filtered-slices'
import { type PlantedBug, replace } from './planted-bug'

const STAGED = { rig: 'tests', suites: ['packages/tables/test/cql/whole-copies'] } as const

/** Bugs that split a CQL batch between stores. Random runs rarely have such large batches. */
export const TABLE_COPY_BUGS: readonly PlantedBug[] = [
  {
    name: 'table copies: a mutation leaves a hint for each cell',
    ...STAGED,
    tests: 'their space ends',
    plant: () =>
      replace(
        HintWriter,
        'keep',
        (keep) =>
          function (this: HintWriter, partition, cell, at, rest = []) {
            keep.call(this, partition, cell, at)
            for (const each of rest) keep.call(this, partition, each, 0)
          },
      ),
  },
  {
    name: 'table copies: hints are replayed cell by cell',
    ...STAGED,
    tests: 'hints: one',
    plant: () => replace(HintCursor, 'rest', () => () => []),
  },
  ...['a later batch', 'anti-entropy: one'].map((tests, i) => ({
    name: `table copies: ${['read repair', 'anti-entropy'][i]} copies no tail`,
    ...STAGED,
    tests,
    plant: () => replace(TailReader, 'complete', () => async (_, cells) => cells),
  })),
  {
    name: 'table copies: a tail is stored cell by cell',
    ...STAGED,
    tests: 'node 1 reads',
    plant: () => replace(LocalReplica, 'copyTogether', () => (_store, _bytes, give) => give()),
  },
  {
    name: 'table copies: each dated cell has its own stamp',
    ...STAGED,
    tests: 'many dated',
    plant: () =>
      replace(
        CellWriter,
        'stampAnew',
        (stampAnew) =>
          async function (this: CellWriter, cells, deadlineMs) {
            for (const cell of cells) await stampAnew.call(this, [cell], deadlineMs)
          },
      ),
  },
  {
    name: 'table copies: a batch with several timestamps stays recent',
    ...STAGED,
    tests: 'a second apart',
    plant: () =>
      replace(
        CellWriter,
        'stamp',
        (stamp) =>
          function (this: CellWriter, cells, deadlineMs) {
            return stamp.call(this, cells, deadlineMs, { isOneWrite: false })
          },
      ),
  },
  {
    name: "table copies: a move's page ends within a CQL partition",
    ...STAGED,
    tests: 'moves',
    plant: () =>
      replace(
        PeerCalls,
        'call',
        (call) =>
          function (this: PeerCalls, peer, method, params, ...rest) {
            const sent = method === 'page' ? { ...params, wholeBytesMax: 0 } : params
            return call.call(this, peer, method, sent, ...rest)
          },
      ),
  },
  {
    name: 'table copies: a large tail is not streamed',
    ...STAGED,
    tests: 'node 1 reads a row',
    plant: () => replace(TailStreams, 'copy', () => async () => 0),
  },
  {
    name: 'table copies: a broken stream is committed',
    ...STAGED,
    tests: 'lost at page 1',
    plant: () => replace(StagedTail, 'close', () => StagedTail.prototype.commit),
  },
  {
    name: 'table copies: each page of a stream has its own snapshot',
    ...STAGED,
    tests: 'between pages',
    plant: () =>
      replace(
        Scanner,
        'scanRange',
        (scanRange) =>
          function (this: Scanner, range, visit) {
            return scanRange.call(this, { ...range, view: undefined }, visit)
          },
      ),
  },
  {
    name: 'table copies: zones outlive an ingestion',
    ...STAGED,
    tests: 'skipped these rows',
    plant: () => replace(FilteredSlices, 'onIngested', () => () => {}),
  },
  {
    name: 'table copies: a backup changes its nodes within a CQL partition',
    rig: 'tests',
    suites: ['packages/backup/test/cut/cut-reader'],
    plant: () => replace(HeldPages, 'add', () => (page) => [page]),
  },
]
