import type { Coordination } from '../../../packages/kv/src/replication/coordinator/coordination'
import type { WriteOperation } from '../../../packages/kv/src/replication/coordinator/operation'
import { WriteCore } from '../../../packages/kv/src/replication/coordinator/write-core'
import { WriteFailures } from '../../../packages/kv/src/replication/coordinator/write-failures'
import { HintTransport } from '../../../packages/kv/src/replication/hints/hint-transport'
import {
  AntiEntropy,
  type AntiEntropyParts,
} from '../../../packages/kv/src/replication/repair/anti-entropy'
import { CellCopier } from '../../../packages/kv/src/replication/repair/cell-copier'
import { DigestReader } from '../../../packages/kv/src/replication/repair/digest-reader'
import { LocalRepairPeer } from '../../../packages/kv/src/replication/repair/local-repair-peer'
import { PagedComparison } from '../../../packages/kv/src/replication/repair/paged-comparison'
import { RepairState } from '../../../packages/kv/src/replication/repair/repair-state'
import {
  CutoffVerdict,
  RepairCutoffs,
} from '../../../packages/kv/src/replication/replica/repair-cutoffs'
import {
  CELL_STAMP_AT,
  ReplicaOutcome,
  type RowQuorum,
  stampMs,
  WriteMode,
} from '../../../packages/protocol/src'
import { DigestBuilder } from '../../../packages/storage/src/digest/digest-builder'
import { Digester } from '../../../packages/storage/src/engine/digester'
import { Scanner, type ScannerParts } from '../../../packages/storage/src/engine/scan/scanner'
import type { LiveTable } from '../../../packages/storage/src/engine/versions/version'
import { all, LOST, type PlantedBug, replace, replaceGetter } from './planted-bug'

/** What deleted data that comes back, or data that gets lost, is called. */
const BACK = [...LOST, 'resurrection', 'convergence', 'session-reads']

/** Bugs in hints, in comparing replicas, and in forgetting tombstones. */
export const CONVERGENCE_BUGS: readonly PlantedBug[] = [
  {
    name: 'a hint counts as an acknowledgement',
    needs: [],
    seedsMax: 40,
    rules: BACK,
    plant: () =>
      replaceGetter(
        WriteCore,
        'isReached',
        () =>
          function (this: { holding: number; pending: number; quorum: RowQuorum }) {
            // A replica that has failed will get the write later.
            return this.holding !== 0 && this.quorum.joint.isMet(~this.pending)
          },
      ),
  },
  {
    name: 'hints are thrown away as if they had been delivered, and nobody compares',
    needs: [],
    seedsMax: 40,
    rules: ['convergence'],
    plant: () =>
      all(
        replace(
          HintTransport,
          'sendHint',
          () =>
            function (this: HintTransport, ...args: unknown[]) {
              queueMicrotask(() => this.hints?.onAnswer(args[1] as number, ReplicaOutcome.applied))
              return true
            },
        ),
        replace(CellCopier, 'transfer', () => () => Promise.resolve()),
      ),
  },
  {
    name: 'tombstones are forgotten without a proof',
    needs: [],
    seedsMax: 60,
    rules: BACK,
    plant: () =>
      replace(
        RepairCutoffs,
        'proofs',
        () =>
          function (this: RepairCutoffs) {
            return Buffer.alloc(this.partitions * 16, 0xff)
          },
      ),
  },
  {
    name: 'comparing copies nothing, and takes all for equal',
    needs: [],
    seedsMax: 60,
    rules: BACK,
    plant: () => replace(PagedComparison, 'compare', () => () => Promise.resolve([])),
  },
  {
    name: 'digests leave out tombstones',
    needs: [],
    seedsMax: 200,
    rules: BACK,
    plant: () =>
      replace(
        DigestBuilder,
        'add',
        (add) =>
          function (this: DigestBuilder, ...args: [Buffer, number, number]) {
            const [cell, at] = args
            if ((cell[at + 6]! & 1) === 0) add.apply(this, args)
          },
      ),
  },
  {
    name: 'a partial comparison finds no differences',
    needs: [],
    seedsMax: 200,
    rules: ['proof'],
    plant: () =>
      replace(
        DigestReader,
        'differingLeaves',
        (differingLeaves) =>
          function (this: { scope: string }, work: unknown) {
            return this.scope === 'partial' ? undefined : differingLeaves.call(this, work)
          },
      ),
  },
  {
    name: 'a digest skips a table by its lowest stamp',
    rig: 'tests',
    suites: ['packages/storage/test/digest/digest-page'],
    plant: () =>
      replace(
        Digester,
        'tablesAbove',
        (tablesAbove) =>
          function (this: Digester, ms: number) {
            const tables: LiveTable[] = tablesAbove.call(this, ms)
            return tables.filter(({ entry }) => stampMs(entry.info.minStamp, 0) > ms)
          },
      ),
  },
  {
    name: 'a digest lacks the memtable that is being flushed',
    rig: 'tests',
    suites: ['packages/storage/test/digest/digest-page'],
    plant: () =>
      replace(
        Scanner,
        'scanMemory',
        (scanMemory) =>
          function (this: { parts: ScannerParts }, ...args: unknown[]) {
            const parts = { ...this.parts, memtables: this.parts.memtables.slice(-1) }
            return scanMemory.apply(Object.create(this, { parts: { value: parts } }), args)
          },
      ),
  },
  {
    name: 'a joiner takes over the proof before it copies',
    rig: 'tests',
    suites: ['packages/kv/test/replication/repair/partial-repair'],
    tests: 'a disk was replaced',
    plant: () =>
      replace(
        RepairState,
        'join',
        (join) =>
          function (this: RepairState, partition: number, repairCutoffMs: number) {
            join.call(this, partition, repairCutoffMs)
            this.cutoffs.prove(partition, repairCutoffMs)
          },
      ),
  },
  {
    name: 'hints pass the repair cutoffs',
    rig: 'tests',
    suites: ['packages/kv/test/replication/repair/agreement'],
    seedsFactor: 8,
    plant: () =>
      replace(
        RepairCutoffs,
        'verdictOn',
        (verdictOn) =>
          function (this: RepairCutoffs, ...args: [number, WriteMode, Buffer, number]) {
            return args[1] === WriteMode.hint ? CutoffVerdict.free : verdictOn.apply(this, args)
          },
      ),
  },
  {
    name: 'a replica is taken for prepared before its repair cutoff is on the disk',
    rig: 'tests',
    suites: ['packages/kv/test/replication/repair/agreement'],
    seedsFactor: 8,
    plant: () =>
      replace(LocalRepairPeer, 'prepare', () => () => Promise.resolve({ prepared: true })),
  },
  {
    name: 'a partition verified at a date to come is not due before it',
    rig: 'tests',
    suites: ['packages/kv/test/node/convergence'],
    tests: 'they still are',
    plant: () =>
      replace(
        AntiEntropy,
        'verifiedMsOf',
        () =>
          function (this: { parts: AntiEntropyParts }, partition: number) {
            const { clock, state } = this.parts
            return Math.min(clock.wallMs(), state.verifiedMs[partition]!)
          },
      ),
  },
  {
    name: 'replicas are compared by stamps as to what has expired',
    rig: 'tests',
    suites: ['packages/kv/test/node/convergence'],
    tests: 'forgot it',
    plant: () =>
      replace(
        AntiEntropy,
        'limits',
        (limits) =>
          function (this: AntiEntropy) {
            return { cutoffMs: limits.call(this).cutoffMs }
          },
      ),
  },
  {
    name: 'a hint gets a new stamp',
    needs: [],
    seedsMax: 60,
    rules: [...BACK, 'one-stamp', 'phantom', 'done-late', 'time-travel'],
    plant: () =>
      replace(
        HintTransport,
        'sendHint',
        (sendHint) =>
          function (this: HintTransport, ...args: Parameters<HintTransport['sendHint']>) {
            const [memberId, token, cell, at, partition, rest] = args
            const later = Buffer.from(cell.subarray(at))
            later.writeUIntBE(stampMs(later, CELL_STAMP_AT) + 2_000, CELL_STAMP_AT, 6)
            return sendHint.call(this, memberId, token, later, 0, partition, rest)
          },
      ),
  },
  {
    name: 'a write that is refused without effect leaves a hint all the same',
    rig: 'tests',
    suites: ['packages/kv/test/node/convergence'],
    tests: 'all replicas are too busy',
    plant: () =>
      replace(
        WriteFailures,
        'giveUp',
        (giveUp) =>
          function (this: { shared: Coordination }, write: WriteOperation, reason: unknown) {
            this.shared.keepHints(write, write.cell, write.cellAt)
            return giveUp.call(this, write, reason)
          },
      ),
  },
]
