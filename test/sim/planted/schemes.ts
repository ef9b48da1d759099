import { Handover } from '../../../packages/kv/src/cluster/members/rebalance/handover'
import { majoritiesOf } from '../../../packages/kv/src/cluster/members/rebalance/row-moves'
import { SchemeSteps } from '../../../packages/kv/src/cluster/members/rebalance/scheme-steps'
import { SerialService } from '../../../packages/kv/src/replication/paxos/serial-service'
import { RepairState } from '../../../packages/kv/src/replication/repair/repair-state'
import { MovingPartitions } from '../../../packages/kv/src/replication/streaming/moving-partitions'
import {
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  type ReplicaRow,
  type RowQuorum,
} from '../../../packages/protocol/src'
import { all, type PlantedBug, replace, replaceGetter } from './planted-bug'

const MODEL = {
  rig: 'tests',
  suites: ['packages/kv/test/cluster/members/rebalance/scheme-steps'],
} as const

/** Only the replicas that the rule needs take part. */
const noneDesired = () => replaceGetter(Handover, 'desired', () => () => 0)

/** Any participants are enough for the moves that pass a test. */
function withoutNeeds(isSpared: (home: RowQuorum, changes: readonly RowQuorum[]) => boolean) {
  return replaceGetter(
    Handover,
    'desired',
    () =>
      function (this: Handover) {
        const home = majoritiesOf(Reflect.get(this, 'row'), Reflect.get(this, 'siteOf'))
        if (isSpared(home, this.changes)) Reflect.set(this, 'needs', [])
        return 0
      },
  )
}

/** Bugs in how rows change their scheme. Hints and repair hide most of them from clusters. */
export const SCHEME_BUGS: readonly PlantedBug[] = [
  {
    ...MODEL,
    name: 'a change of the scheme needs no witnesses of the present groups',
    plant: () =>
      all(
        noneDesired(),
        replace(Handover, 'needWitnesses', () => () => {}),
      ),
  },
  {
    ...MODEL,
    name: 'a change of the scheme needs no majority of the next groups',
    plant: () =>
      all(
        noneDesired(),
        replace(Handover, 'needHeirs', () => () => {}),
        replace(Handover, 'needAll', () => () => {}),
      ),
  },
  {
    ...MODEL,
    name: 'a change of the scheme considers only QUORUM',
    plant: () => withoutNeeds(({ present, next }) => present.replicas === next.replicas),
  },
  {
    ...MODEL,
    name: 'clients change to a group that others use already, without a comparison',
    plant: () =>
      withoutNeeds(({ present }, changes) =>
        changes.every(({ next }) => next.replicas === present.replicas),
      ),
  },
  {
    ...MODEL,
    name: 'a scheme changes without a joint stage',
    plant: () =>
      replace(
        SchemeSteps,
        'corrected',
        (corrected) =>
          function (this: SchemeSteps) {
            const { holders } = (this as unknown as { row: ReplicaRow }).row
            const move = this.schemeMove()
            const row = move && { holders, factor: move.factor, scheme: move.scheme }
            return corrected.call(this) ?? row
          },
      ),
  },
  {
    ...MODEL,
    name: 'the home moves in one step',
    plant: () =>
      replace(
        SchemeSteps,
        'nextScheme',
        (nextScheme) =>
          function (this: SchemeSteps) {
            const next = nextScheme.call(this)
            const { scheme } = (this as unknown as { goal: ReplicaRow }).goal
            return next && this.datacenters.length === 0 ? [...scheme!] : next
          },
      ),
  },
  {
    rig: 'tests',
    name: 'the heir of a lost home does not ask the other survivors',
    suites: ['packages/kv/test/replication/streaming/datacenters'],
    tests: 'the home is lost',
    plant: () =>
      all(
        noneDesired(),
        replace(Handover, 'needWitnesses', () => () => {}),
      ),
  },
  {
    rig: 'tests',
    name: 'a comparison takes every cell of the home for decided',
    suites: ['packages/kv/test/replication/repair/datacenters'],
    tests: 'only when decided',
    plant: () =>
      replace(SerialService, 'decidedCell', () => async (_key: Buffer, stamp: Buffer) => {
        const header = Buffer.alloc(CELL_HEADER_BYTES)
        stamp.copy(header, CELL_STAMP_AT)
        return header
      }),
  },
  {
    rig: 'tests',
    name: 'a node that restarts during a fill empties the copy that it has reported',
    suites: ['packages/kv/test/replication/streaming/datacenters'],
    tests: 'killed as it reports',
    plant: () => replace(RepairState, 'fillVersionOf', () => () => undefined),
  },
  {
    rig: 'tests',
    name: 'a node that restarts during a fill keeps the copy of an earlier move',
    suites: ['packages/kv/test/replication/streaming/moving-partitions'],
    plant: () =>
      replace(
        MovingPartitions,
        'workFor',
        (workFor) =>
          function (
            this: MovingPartitions,
            own: number,
            partition: number,
            row: { version: number },
          ) {
            const version = Reflect.get(this, 'local').fillVersionOf(partition) ?? row.version
            return workFor.call(this, own, partition, { ...row, version })
          },
      ),
  },
]
