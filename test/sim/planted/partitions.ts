import { Coordination } from '../../../packages/kv/src/replication/coordinator/coordination'
import { MutationCoordinator } from '../../../packages/kv/src/replication/coordinator/mutation-coordinator'
import {
  MutationOperation,
  type Operation,
  SliceOperation,
} from '../../../packages/kv/src/replication/coordinator/operation'
import { SliceCoordinator } from '../../../packages/kv/src/replication/coordinator/slice-coordinator'
import { SliceCore } from '../../../packages/kv/src/replication/coordinator/slice-core'
import { LocalReplica } from '../../../packages/kv/src/replication/replica/local-replica'
import { WriteMode } from '../../../packages/protocol/src'
import { replace, replaceGetter, type TestedBug } from './planted-bug'
import { withOneLess } from './quorums'

const FOLDER = 'packages/kv/test/replication/coordinator'
const SCENARIOS = { rig: 'tests', suites: [`${FOLDER}/partitions`] } as const
const FAULTS = { rig: 'tests', suites: [`${FOLDER}/partition-faults`], seedsFactor: 3 } as const

/** Lowers the quorum of one kind of operation. */
export function withSmallerQuorum(kind: new (...args: never[]) => Operation): () => void {
  return replace(
    Coordination,
    'placeReplicas',
    (placeReplicas) =>
      function (this: Coordination, operation: Operation, ...rest: unknown[]) {
        placeReplicas.call(this, operation, ...rest)
        if (operation instanceof kind) operation.quorum = withOneLess(operation.quorum)
      },
  )
}

/** Bugs in slices and mutations. */
export const PARTITION_BUGS: readonly TestedBug[] = [
  {
    ...FAULTS,
    name: 'a slice is content with one vote less',
    plant: () => withSmallerQuorum(SliceOperation),
  },
  {
    ...FAULTS,
    name: 'a mutation is content with one replica less',
    plant: () => withSmallerQuorum(MutationOperation),
  },
  {
    ...SCENARIOS,
    name: 'a slice answers without writing back',
    plant: () => replaceGetter(SliceCore, 'isSettled', () => () => true),
  },
  {
    ...SCENARIOS,
    name: 'the hash of a slice matches any cells',
    plant: () =>
      replace(
        SliceCore,
        'matchHashes',
        () =>
          function (this: { hashed: number; voted: number }) {
            if (this.voted === 0) return
            this.voted |= this.hashed
            this.hashed = 0
          },
      ),
  },
  {
    ...SCENARIOS,
    name: 'a slice goes on with replicas that have changed',
    plant: () => replace(SliceCoordinator, 'replan', () => () => {}),
  },
  {
    ...SCENARIOS,
    name: 'a mutation goes on with replicas that have changed',
    plant: () => replace(MutationCoordinator, 'replan', () => () => {}),
  },
  {
    ...SCENARIOS,
    name: 'a mutation leaves no hints',
    plant: () => replace(MutationCoordinator, 'keepHints', () => () => {}),
  },
  {
    ...SCENARIOS,
    name: 'a replica stores the cells of a mutation one by one',
    plant: () =>
      replace(
        LocalReplica,
        'writeTogether',
        () =>
          function (
            this: LocalReplica,
            ...[, cells, sink]: Parameters<LocalReplica['writeTogether']>
          ) {
            const quiet = { onWritten() {}, onWriteFailed() {} }
            for (const [i, { cell, partition, hash }] of cells.entries()) {
              const refusal = this.write(WriteMode.write, cell, 0, partition, hash, quiet, i)
              if (refusal !== undefined) return refusal
            }
            for (const [i, { cell, partition, hash }] of cells.entries()) {
              this.write(WriteMode.write, cell, 0, partition, hash, sink, i)
            }
            return undefined
          },
      ),
  },
]
