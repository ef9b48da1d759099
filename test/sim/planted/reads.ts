import { ReadOperation } from '../../../packages/kv/src/replication/coordinator/operation'
import { ReadCore, ReadStep } from '../../../packages/kv/src/replication/coordinator/read-core'
import { CellFlag, type RowQuorum } from '../../../packages/protocol/src'
import { withSmallerQuorum } from './partitions'
import { type ClusterBug, LOST, replace } from './planted-bug'
import { withOneLess } from './quorums'

/** Where a vote has the flags of its cell. */
const VOTE_FLAGS_AT = 16

/** Bugs in reading, and in repairing what a read saw. */
export const READ_BUGS: readonly ClusterBug[] = [
  {
    // The coordinator's assertion uses the same wrong quorum, so only the checkers can notice.
    name: 'a read is given a smaller quorum',
    needs: [],
    seedsMax: 20,
    rules: LOST,
    plant: () => withSmallerQuorum(ReadOperation),
  },
  {
    name: "a program's read is given a smaller quorum",
    kind: 'programs',
    needs: ['oneWay'],
    nodes: 3,
    fits: ({ workloads, chaosMs }) =>
      chaosMs < 4_000 && workloads?.style?.mix === 'plain' && workloads.style.inFlightMax === 1,
    seedsMax: 20,
    rules: ['linearizable', 'applied-twice'],
    plant: () => withSmallerQuorum(ReadOperation),
  },
  {
    name: 'a read is content with one vote less',
    needs: [],
    seedsMax: 20,
    rules: ['invariant'],
    plant: () =>
      replace(
        ReadCore,
        'begin',
        (begin) =>
          function (this: ReadCore, replicas: number, quorum: RowQuorum) {
            begin.call(this, replicas, withOneLess(quorum))
          },
      ),
  },
  {
    name: 'a read answers without repairing',
    needs: ['lose'],
    seedsMax: 60,
    rules: LOST,
    plant: () =>
      replace(
        ReadCore,
        'resolve',
        (resolve) =>
          function (this: ReadCore) {
            const step = resolve.call(this)
            return step === ReadStep.repair ? ReadStep.answer : step
          },
      ),
  },
  {
    name: 'the first vote wins instead of the newest',
    needs: [],
    seedsMax: 20,
    rules: LOST,
    plant: () =>
      replace(
        ReadCore,
        'beatsWinner',
        (beatsWinner) =>
          function (this: ReadCore, replica: number) {
            return this.winner < 0 && beatsWinner.call(this, replica)
          },
      ),
  },
  {
    name: 'the oldest vote wins, and is what a repair writes',
    needs: [],
    seedsMax: 20,
    rules: LOST,
    plant: () =>
      replace(
        ReadCore,
        'beatsWinner',
        (beatsWinner) =>
          function (this: ReadCore, replica: number) {
            return this.winner < 0
              ? beatsWinner.call(this, replica)
              : this.hasVoted(replica) && !beatsWinner.call(this, replica)
          },
      ),
  },
  {
    name: 'a tombstone counts as nothing in a vote',
    needs: ['lose'],
    seedsMax: 60,
    rules: [...LOST, 'convergence'],
    plant: () =>
      replace(
        ReadCore,
        'onVote',
        (onVote) =>
          function (this: ReadCore, replica: number, vote: Buffer, at: number) {
            const isTombstone = (vote[at + VOTE_FLAGS_AT]! & CellFlag.tombstone) !== 0
            return isTombstone ? this.onNone(replica) : onVote.call(this, replica, vote, at)
          },
      ),
  },
]
