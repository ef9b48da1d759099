import { type CellContent, SweepRule } from '@cassiopeia/cql'
import { CELL_STAMP_AT, STAMP_TAG_BYTES, writeStamp } from '@cassiopeia/protocol'
import { DeadTables } from '../../../packages/tables/src/sweep/dead-tables'
import { type PlantedBug, replace } from './planted-bug'
import { inRunsOf } from './tables'

/** A new stamp is above the proof by the lag of repair, which is 10 s by default. */
const NEW_STAMP_MS = 11_000

/**
 * Most bugs of the sweep need a write or a change that reaches only some replicas, at the end of a
 * grace period. Seeds show that too seldom, so a named schedule on a model of the replicas does.
 */
function bySchedule(
  name: string,
  schedule: string,
  method: keyof SweepRule,
  bug: (...args: never[]) => unknown,
): PlantedBug {
  return {
    name: `tables: ${name}`,
    rig: 'tests',
    suites: ['packages/cql/test/sweep/sweep'],
    tests: `planted bug: ${schedule}`,
    plant: () => replace(SweepRule, method, () => bug as () => unknown),
  }
}

/** Bugs in the sweep of tables. */
export const TABLE_SWEEP_BUGS: readonly PlantedBug[] = [
  bySchedule(
    'the sweep writes with new stamps',
    'changes get new stamps',
    'stamp',
    (cell: Buffer, proofMs: number) =>
      writeStamp(cell, CELL_STAMP_AT, proofMs + NEW_STAMP_MS, 0, Buffer.alloc(STAMP_TAG_BYTES)),
  ),
  bySchedule('the sweep trusts cells above the proof', 'cells above', 'isProven', () => true),
  bySchedule(
    'a delete is swept together with the cells that it hides',
    'a delete goes together',
    'deletesNothing',
    () => true,
  ),
  {
    name: 'tables: a delete is swept as soon as it is proven',
    ...inRunsOf('rows'),
    seedsMax: 24,
    rules: ['stale-row'],
    plant: () => replace(SweepRule, 'graceEndMs', () => (writtenMs) => writtenMs),
  },
  bySchedule(
    'a null is swept although a write above the proof refers to its column',
    'a write above the proof',
    'reachOf',
    (content?: CellContent) => (content?.isSwept === false ? 'nothing' : 'row'),
  ),
  bySchedule(
    'a null is swept although an earlier sweep of its row is not proven',
    'an earlier sweep',
    'reachOf',
    (content?: CellContent) => (content === undefined ? 'nothing' : 'entries'),
  ),
  bySchedule(
    'the sweep uses a later proof without reading the cell again',
    'a later proof',
    'isUnchanged',
    () => true,
  ),
  {
    name: 'tables: the sweep leaves hidden values in cells that it keeps',
    ...inRunsOf('rows'),
    seedsMax: 20,
    rules: ['hidden-value'],
    plant: () => replace(SweepRule, 'isRewritten', () => () => false),
  },
  bySchedule(
    'the sweep deletes a header that is not proven',
    'a header goes',
    'isHeaderSpent',
    () => true,
  ),
  {
    name: 'tables: the cells of a truncated table stay',
    ...inRunsOf('schemas'),
    seedsMax: 12,
    rules: ['hidden-value'],
    plant: () => replace(DeadTables, 'tick', () => () => {}),
  },
]
