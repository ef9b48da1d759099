import {
  CheckedSource,
  contentOfCell,
  type Entry,
  isDatedCell,
  KeyPart,
  partAtOf,
  placeEndOf,
  SHAPE_BYTES,
  tombstoneOfKey,
} from '@cassiopeia/cql'
import { CassioError, CELL_STAMP_AT, cellKey, expireCell, STAMP_BYTES } from '@cassiopeia/protocol'
import { RowTranslator } from '../../../packages/backup/src/tables/point-rows'
import { writeShape } from '../../../packages/cql/src/rows/shape'
import { MapExchange } from '../../../packages/kv/src/cluster/topology/map-exchange'
import { ConditionRules } from '../../../packages/tables/src/conditions/condition-rules'
import { ConditionService } from '../../../packages/tables/src/conditions/condition-service'
import { HeaderStore } from '../../../packages/tables/src/conditions/header-store'
import { NamedRows } from '../../../packages/tables/src/conditions/named-rows'
import { Pauses } from '../../../packages/tables/src/conditions/pauses'
import { ClientStatement } from '../../../packages/tables/src/cql/prepared-statements'
import { BatchHold } from '../../../packages/tables/src/rows/batch-hold'
import { BatchLog } from '../../../packages/tables/src/rows/batch-log'
import { CellWriter } from '../../../packages/tables/src/rows/cell-writer'
import { SchemaLeader } from '../../../packages/tables/src/schema/schema-leader'
import { SchemaService } from '../../../packages/tables/src/schema/schema-service'
import { PartitionPasses } from '../../../packages/tables/src/sweep/partition-passes'
import type { FaultKind } from '../faults'
import type { Plan } from '../plan'
import { isSmallPlan } from '../small-plan'
import type { AmbushStep, TableWorkloadName } from '../tables/draw-tables'
import { all, type ClusterBug, type PlantedBug, replace } from './planted-bug'

const WRONG_ROWS = ['acknowledged-write-lost', 'stale-row']
const CONDITIONS = ['packages/tables/test/cql/conditions']
const WHOLE_BATCHES = ['packages/tables/test/cql/whole-batches']
const SERIAL_READS = ['packages/tables/test/cql/serial-reads']
const SCENARIOS = ['test/sim/tables/scenarios']

/** Selects small runs that have only this workload, and an ambush at the step if one is given. */
export function inRunsOf(
  workload: TableWorkloadName,
  step?: AmbushStep,
): Pick<ClusterBug, 'kind' | 'tableWorkload' | 'needs' | 'fits'> {
  const needs: FaultKind[] = step === undefined ? [] : ['ambush']
  const isAmbushed = ({ tables }: Plan) =>
    step === undefined || tables!.ambushes.some((it) => it.step === step && it.how === 'within')
  const fits = (plan: Plan) =>
    plan.tables!.backupAtMs === undefined &&
    plan.staysDead === undefined &&
    isSmallPlan(plan) &&
    isAmbushed(plan)
  return { kind: 'tables', tableWorkload: workload, needs, fits }
}

/** Changes each cell of a write. `plain` is the cell before it was stamped, and perhaps dated. */
function afterStamping(
  change: (cell: Buffer, plain: Buffer, writer: CellWriter) => Buffer | Promise<Buffer>,
): () => void {
  return replace(
    CellWriter,
    'stamp',
    (stamp) =>
      async function (this: CellWriter, cells: Buffer[], ...rest) {
        const plain = [...cells]
        await stamp.call(this, cells, ...rest)
        for (const [i, cell] of cells.entries()) cells[i] = await change(cell, plain[i]!, this)
      },
  )
}

/** Gives the cells of rows the shape of other entries. */
function withShapes(entriesFor: (entries: readonly Entry[]) => readonly Entry[]): () => void {
  return afterStamping((cell) => {
    if (cell[partAtOf(cell)] !== KeyPart.rows) return cell
    const shape = Buffer.alloc(SHAPE_BYTES)
    writeShape(shape, 0, entriesFor(contentOfCell(cell).entries))
    cell.set(shape, placeEndOf(cell))
    return cell
  })
}

function withStampOf(stamped: Buffer, cell: Buffer): Buffer {
  stamped.copy(cell, CELL_STAMP_AT, CELL_STAMP_AT, CELL_STAMP_AT + STAMP_BYTES)
  return cell
}

/** Replaces each cell whose entries all pass the test by a tombstone of the store. */
function asTombstones(test: (entry: Entry) => boolean): () => void {
  return afterStamping((cell) =>
    contentOfCell(cell).entries.every(test)
      ? withStampOf(cell, tombstoneOfKey(cellKey(cell, 0)))
      : cell,
  )
}

const MARKER: readonly Entry[] = [{ kind: 'marker', expiry: 0 }]

/** Bugs in the writes, conditions and schema of tables. The sweep's are in `table-sweep.ts`. */
export const TABLE_BUGS: readonly PlantedBug[] = [
  {
    name: 'tables: a row has one cell, whatever its columns',
    ...inRunsOf('rows'),
    seedsMax: 12,
    rules: WRONG_ROWS,
    plant: () => withShapes(() => MARKER),
  },
  {
    name: 'tables: an old timestamp overwrites its shape under a new stamp',
    ...inRunsOf('rows'),
    seedsMax: 8,
    rules: WRONG_ROWS,
    plant: () => afterStamping(withStampOf),
  },
  {
    name: 'tables: a recent write gets the stamp of its coordinator',
    ...inRunsOf('rows'),
    seedsMax: 12,
    rules: WRONG_ROWS,
    plant: () =>
      afterStamping(async (cell, _, writer) => {
        if (!isDatedCell(cell)) await writer.stampAnew([cell], Number.POSITIVE_INFINITY)
        return cell
      }),
  },
  {
    name: 'tables: nulls and deletes are tombstones of the store',
    ...inRunsOf('rows'),
    seedsMax: 12,
    rules: WRONG_ROWS,
    plant: () => asTombstones((it) => it.kind === 'delete' || ('value' in it && !it.value)),
  },
  {
    name: 'tables: the time to live is the expiry of the store',
    ...inRunsOf('rows'),
    seedsMax: 20,
    rules: WRONG_ROWS,
    plant: () =>
      afterStamping((cell) => {
        const expiries = contentOfCell(cell).entries.map((it) => ('expiry' in it ? it.expiry : 0))
        if (expiries.some(Boolean)) expireCell(cell, 0, Math.max(...expiries) * 1_000)
        return cell
      }),
  },
  {
    // In most seeds the sweep or another write comes between the three writes that show it.
    name: 'tables: the delete of a row has the shape of an INSERT without columns',
    rig: 'tests',
    suites: SCENARIOS,
    tests: 'inserted without columns',
    plant: () => withShapes((entries) => (entries[0]!.kind === 'delete' ? MARKER : entries)),
  },
  {
    name: 'tables: a condition ignores the listed cells',
    rig: 'tests',
    suites: CONDITIONS,
    tests: 'a leader lost at each step',
    plant: () => replace(ConditionRules, 'lacking', () => async () => []),
  },
  {
    // Seeds show it too seldom: a lost leader, and then a comparison that breaks off.
    name: 'tables: listed cells are given up when a cutoff refuses them',
    rig: 'tests',
    suites: CONDITIONS,
    tests: 'cutoffs refuse listed cells',
    seedsFactor: 1,
    plant: () =>
      replace(
        HeaderStore,
        'complete',
        () =>
          async function (this: HeaderStore, place, { cells }, _isProven, deadlineMs) {
            await this.write(place, cells, deadlineMs).catch((error: CassioError) => {
              if (error.code !== 'CASSIO_STAMP_OLD') throw error
            })
            return 'original' as const
          },
      ),
  },
  {
    name: 'tables: headers forget a late completion before it is proven',
    rig: 'tests',
    suites: WHOLE_BATCHES,
    tests: 'misses a late completion',
    plant: () =>
      replace(
        ConditionRules,
        'inheritedFrom',
        (inheritedFrom) => (header, proofMs) => inheritedFrom(header, proofMs),
      ),
  },
  {
    // Seeds seldom have two leaders within the same few milliseconds.
    name: 'tables: a conditional write does not check that the header is unchanged',
    rig: 'tests',
    suites: CONDITIONS,
    tests: 'several leaders at once',
    plant: () => replace(ConditionRules, 'isUnchanged', () => () => true),
  },
  {
    name: 'tables: a conditional write keeps a timestamp below what it has read',
    ...inRunsOf('turns'),
    seedsMax: 12,
    rules: ['local-session'],
    plant: () => replace(ConditionRules, 'highestRead', () => () => 0n),
  },
  {
    name: "tables: a condition ignores the caller's datacenter",
    rig: 'tests',
    suites: CONDITIONS,
    tests: 'a caller outside the home',
    plant: () => replace(ConditionRules, 'sendsAlong', () => () => false),
  },
  {
    name: 'tables: a conditional write is answered when the home has it',
    rig: 'tests',
    suites: CONDITIONS,
    tests: 'a caller outside the home',
    plant: () => replace(ConditionRules, 'writesAgain', () => () => false),
  },
  {
    // Only a read that copies a part of the listed cells leaves such a backup.
    name: 'tables: a restore ignores the header',
    rig: 'tests',
    suites: ['packages/backup/test/tables/point-rows'],
    tests: "a header's list",
    plant: () => replace(RowTranslator, 'endHeader', () => () => {}),
  },
  {
    name: 'tables: an increment is repeated when its leader is lost',
    ...inRunsOf('counters', 'answer'),
    seedsMax: 12,
    rules: ['counted-once'],
    plant: () =>
      replace(
        ConditionService,
        'forward',
        (forward) =>
          function (this: ConditionService, ...call) {
            return forward.apply(this, call).catch(() => undefined)
          },
      ),
  },
  {
    name: 'tables: an increment of unknown outcome is reported as not applied',
    ...inRunsOf('counters', 'answer'),
    seedsMax: 12,
    rules: ['not-applied'],
    plant: () => asNotApplied(ConditionService, 'change'),
  },
  {
    name: 'tables: no node completes an abandoned batch',
    ...inRunsOf('batches', 'mutations'),
    seedsMax: 20,
    rules: ['batch-torn'],
    plant: () => replace(BatchLog, 'tick', () => () => {}),
  },
  {
    // Few seeds keep a record from being finished for minutes, while repair goes on.
    name: 'tables: the sweep removes deletes that an unfinished batch needs',
    rig: 'tests',
    suites: WHOLE_BATCHES,
    tests: 'after the grace period',
    plant: () => replace(BatchHold, 'heldAfterMs', () => async () => undefined),
  },
  {
    // In seeds, another round comes long before the sweep.
    name: 'tables: the sweep removes the header of an incomplete change',
    rig: 'tests',
    suites: WHOLE_BATCHES,
    tests: 'a proof covers a part',
    plant: () => replace(PartitionPasses, 'isComplete', () => async () => true),
  },
  {
    name: 'tables: a conditional batch ignores the timestamps of rows that it does not test',
    ...inRunsOf('conditions'),
    seedsMax: 12,
    rules: ['batch-torn'],
    plant: () => replace(NamedRows, 'readWithWritten', () => NamedRows.prototype.read),
  },
  {
    // No CQL partition of a seed exceeds a slice.
    name: 'tables: a SERIAL read beyond one snapshot is not checked',
    rig: 'tests',
    suites: SERIAL_READS,
    tests: 'beyond one snapshot',
    plant: () => replace(CheckedSource, 'check', () => async () => {}),
  },
  {
    name: 'tables: changes do not wait for a long SERIAL read',
    rig: 'tests',
    suites: SERIAL_READS,
    tests: 'a stream of conditions',
    plant: () => replace(Pauses, 'endOf', () => () => undefined),
  },
  {
    name: 'tables: a batch that has its record is reported as not applied',
    ...inRunsOf('batches'),
    seedsMax: 20,
    rules: ['failed-write-appeared'],
    plant: () => asNotApplied(BatchLog, 'write'),
  },
  {
    // A member that lacks a map seldom reaches a quorum, and seeds promise little for ONE.
    name: 'tables: a change of the schema does not wait for the members',
    rig: 'tests',
    suites: SCENARIOS,
    tests: 'TRUNCATE',
    plant: () => replace(SchemaService, 'membersWithout', () => async () => []),
  },
  {
    // It needs a cut between the check of a drop and its decision.
    name: 'tables: a table is created although a quorum may lack the drop of its name',
    rig: 'tests',
    suites: ['packages/tables/test/cql/drop-witnesses'],
    tests: 'a quorum misses DROP TABLE',
    plant: () => replace(SchemaLeader, 'missingWitnesses', () => async () => []),
  },
  {
    name: 'tables: a keyspace is created although a quorum may lack the drop of its name',
    rig: 'tests',
    suites: ['packages/tables/test/cql/drop-witnesses'],
    tests: 'a quorum misses DROP KEYSPACE',
    plant: () => replace(MapExchange, 'reportedEpochOf', () => () => Number.POSITIVE_INFINITY),
  },
  {
    // In a seed, the write to a truncated table would begin again without end, in no virtual time.
    name: 'tables: a prepared statement keeps its plan when the schema changes',
    rig: 'tests',
    suites: SCENARIOS,
    tests: 'dropped and added again',
    plant: () =>
      all(
        replace(ClientStatement, 'forgetPlanUnless', () => () => {}),
        replace(
          ClientStatement,
          'planFor',
          (planFor) =>
            function (this: { readonly plan?: unknown }, schema) {
              return this.plan ?? planFor.call(this, schema)
            },
        ),
      ),
  },
]

function asNotApplied(on: { readonly prototype: object }, method: string): () => void {
  return replace(
    on,
    method,
    (original) =>
      function (this: unknown, ...call) {
        return original.apply(this, call).catch(({ message }: Error) => {
          throw new CassioError('CASSIO_UNAVAILABLE', message)
        })
      },
  )
}
