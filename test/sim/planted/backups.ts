import { cellSize, ReplicaQuorum, withoutRecord } from '@cassiopeia/protocol'
import { LockResolver } from '../../../packages/backup/src/cells/lock-resolver'
import { PinnedNodes } from '../../../packages/backup/src/cut/pinned-nodes'
import { ReaderMark } from '../../../packages/backup/src/repository/reader-mark'
import { LineFinder } from '../../../packages/backup/src/runner/lineage'
import { Stamper } from '../../../packages/kv/src/base/clock/stamper'
import { HeldTombstones } from '../../../packages/kv/src/replication/replica/held-tombstones'
import { CutAttempt } from '../../../packages/server/src/services/cuts/cut-attempt'
import { Pins } from '../../../packages/storage/src/engine/pins/pins'
import { type PlantedBug, replace } from './planted-bug'

const MISSING = ['backup-stale', 'backup-hole', 'backup-torn']
const workload = 'backups'

/** Bugs in cuts and increments. */
export const BACKUP_BUGS: readonly PlantedBug[] = [
  {
    name: 'a cut pins the stores without holding their commits',
    workload,
    needs: [],
    seedsMax: 16,
    rules: MISSING,
    plant: () =>
      replace(
        Pins,
        'begin',
        (begin) =>
          function (this: Pins, limitMs, resume) {
            const hold = begin.call(this, limitMs, resume)
            resume()
            return hold
          },
      ),
  },
  {
    name: 'a cut is read from one replica of each partition',
    workload,
    needs: [],
    seedsMax: 12,
    rules: MISSING,
    plant: () =>
      replace(
        PinnedNodes,
        'choose',
        (choose) =>
          function (this: PinnedNodes, partition) {
            return choose.call(this, partition).slice(0, 1)
          },
      ),
  },
  {
    name: 'a restore gives each locked key its old value',
    workload,
    needs: [],
    seedsMax: 12,
    rules: MISSING,
    plant: () =>
      replace(
        LockResolver,
        'resolve',
        () => (cells, at) => withoutRecord(cells.subarray(at, at + cellSize(cells, at)), 0),
      ),
  },
  {
    name: 'an increment begins at the time of the previous cut, and not at its proof',
    workload,
    needs: [],
    seedsMax: 12,
    rules: MISSING,
    plant: () =>
      replace(
        CutAttempt,
        'run',
        (run) =>
          async function (this: CutAttempt, to) {
            const cut = await run.call(this, to)
            return { ...cut, provenMs: cut.takenAtMs }
          },
      ),
  },
  {
    rig: 'tests',
    name: 'half of the replicas count although the voters have not confirmed the map',
    suites: ['packages/backup/test/cut/even-factor'],
    plant: () => replace(ReplicaQuorum, 'overlapsWitnesses', () => () => true),
  },
  {
    name: 'stores purge the tombstones that an increment needs',
    workload,
    needs: [],
    seedsMax: 12,
    rules: MISSING,
    plant: () => replace(HeldTombstones, 'limit', () => (proofs) => proofs),
  },
  {
    name: 'a runner takes every point with its cluster id for its own',
    rig: 'tests',
    suites: ['packages/backup/test/runner/lineage'],
    tests: 'a stale twin',
    plant: () => replace(LineFinder, 'isOwn', () => async () => true),
  },
  {
    name: "a runner does not look for a twin's points when it writes its manifest",
    rig: 'tests',
    suites: ['packages/backup/test/runner/lineage'],
    tests: 'during any request',
    plant: () => replace(LineFinder, 'checkStillOwn', () => async () => {}),
  },
  {
    name: 'a node with a wrong clock dates a cut',
    rig: 'tests',
    suites: ['packages/backup/test/runner/worst-day.slow'],
    tests: 'ms off',
    plant: () => replace(Stamper, 'isWallClockInDoubt', () => () => false),
  },
  {
    name: 'a restore does not mark the chain that it reads',
    rig: 'tests',
    suites: ['packages/backup/test/repository/retention.slow'],
    tests: 'is being restored',
    plant: () => replace(ReaderMark, 'renew', () => async () => {}),
  },
  {
    name: 'a store does not end a hold whose release is lost',
    rig: 'tests',
    suites: ['packages/storage/test/engine/pins/pins'],
    tests: 'without a release',
    plant: () =>
      replace(
        Pins,
        'begin',
        (begin) =>
          function (this: Pins, limitMs, resume) {
            return begin.call(this, 100 * limitMs, resume)
          },
      ),
  },
]
