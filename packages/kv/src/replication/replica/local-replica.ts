import type { Ports } from '@cassiopeia/env'
import {
  type CallToken,
  type CassioError,
  CELL_STAMP_AT,
  cellExpiryMs,
  cellKey,
  cellSize,
  invariant,
  isLocked,
  isTombstone,
  type KeyHash,
  type Offset,
  type Partition,
  ReplicaOutcome,
  type StampText,
  WriteMode,
} from '@cassiopeia/protocol'
import type { CellStore, WriteSink } from '@cassiopeia/storage'
import type { Counters } from '../../base/common/counters'
import { AtomicShare } from './atomic-share'
import { LateRefusal } from './outcomes'
import { copyOfStamp, defers, keepsOut, type OpenPromise, Promises } from './promises'
import type { PurgeRecord } from './purge-record'
import { RecentCells, type ReplicaSink } from './recent-cells'
import { CutoffVerdict, type RepairCutoffs } from './repair-cutoffs'
import { RetiredTables } from './retired-tables'
import type { ReadFiltered } from './slice-reader'
import type { ReservedKeys } from './stored/reserved-keys'

/** Observes writes for the watches in `watch/`. */
export interface WriteObserver {
  /** Whether any watch exists. Checked before each write. */
  readonly isWatched: boolean
  /** @returns the sink that the store must call instead of `sink`. */
  noting(mode: WriteMode, cell: Buffer, at: Offset, sink: WriteSink, parent?: StampText): WriteSink
  noteIngested?(cell: Buffer): void
}

const UNWATCHED: WriteObserver = Object.freeze({
  isWatched: false,
  noting: (_mode: WriteMode, _cell: Buffer, _at: number, sink: WriteSink) => sink,
})

export type Verdict = 'free' | 'hides' | 'unknown'

/** Refuses atomic cells that would undo a newer plain write: see `replica/plain-guard.ts`. */
export interface CellGuard {
  /** Whether this replica may have acknowledged writes of the partition that a round has missed. */
  covers(partition: Partition): boolean
  /** Called for every cell before it is stored. 'unknown' if the key cannot be read immediately. */
  judge(cell: Buffer, at: Offset, partition: Partition, hash: KeyHash): Verdict
  /** Like `judge`, but waits for the read. The verdict holds only while `onVerdict` runs. */
  judgeLater(
    cell: Buffer,
    partition: Partition,
    hash: KeyHash,
    onVerdict: (verdict: Verdict) => void,
  ): void
}

/** Also guards the hints of weak writes: rule 4 of `weak-writes.ts`. */
export interface HintGuard extends CellGuard {
  /** Whether the newer cell `held` has missed the hinted write. If so, a round begins to apply it. */
  rescuesHint(hint: Buffer, partition: Partition, held: Buffer, heldAt: Offset): boolean
  /** Returns a sink that reports such a hint as refused, so that it is sent again. */
  guardingHint(hint: Buffer, at: Offset, partition: Partition, sink: WriteSink): WriteSink
}

/** Guards the partitions of keyspaces other than 0. */
export interface KeyspaceCells {
  /** @returns why a cell is refused: its partition belongs to another keyspace, or is not ready. */
  refusalOf(cell: Buffer, at: Offset, partition: Partition): ReplicaOutcome | undefined
  /** Called with each cell that is passed to the store. */
  onCell(cell: Buffer, at: Offset, partition: Partition): void
}

const NO_KEYSPACES: KeyspaceCells = Object.freeze({
  refusalOf: () => ReplicaOutcome.invalid,
  onCell: () => {},
})

/** Keeps the indexes of CQL tables current: see `PostingWriter`. */
export interface Postings extends Pick<CellStore, 'write'> {
  /** Undefined if the cell's table has no index. Otherwise `write` must store the cell. */
  indexesOf(cell: Buffer, at: Offset): object | undefined
  /** Stores the postings of cells that will be ingested. */
  writeFor(cells: readonly Buffer[]): Promise<void>
  /** Rises with each new index. */
  readonly additions: number
}

export interface PlacedCell {
  readonly cell: Buffer
  readonly partition: Partition
  readonly hash: KeyHash
}

/**
 * This node's replica. All cells enter the store through this class, wherever they come from. A
 * cell passes these methods in order:
 *
 * 1. `write` asks the `CellGuard`, which exists only in a cluster with datacenters.
 * 2. `checkPartition` refuses the cell if its partition is closed or belongs to another keyspace,
 *    or if its stamp is not above the partition's repair cutoff (`repair-cutoffs.ts`).
 * 3. `checkKey` refuses it if this node has promised a later Paxos ballot (`promises.ts`), or if
 *    it would undo a write at ONE (`weak-writes.ts`).
 * 4. `commit` passes it to the store, and keeps promises, locks, watches and `RecentCells` current.
 *
 * `replica-service.ts` serves the reads and writes of other nodes, and `page-reader.ts` their scans.
 */
export class LocalReplica {
  /** Partitions whose replicas this node is joining, and that are not ready for writes yet. */
  readonly closed = new Set<number>()
  /** Partitions of which this node may have lost cells or promises: see `SelfRepair`. */
  distrusted: ReadonlySet<Partition> = new Set()
  readonly retiredTables: RetiredTables = new RetiredTables()
  /** Undefined until the node has loaded the code for tables. */
  readFiltered: ReadFiltered | undefined
  postings: Postings | undefined
  /** Counts the ingestions whose postings are stored before their cells, and must not be cleaned. */
  indexedIngestions = 0
  readonly recent: RecentCells = new RecentCells()
  keyspaces: KeyspaceCells = NO_KEYSPACES
  reserved: ReservedKeys | undefined
  atomicShare: AtomicShare = new AtomicShare(Number.POSITIVE_INFINITY)
  /** Makes a Paxos promise durable. */
  keep: (promise: OpenPromise) => Promise<void> = async () => {}
  /** If absent, any tombstone up to the repair cutoff may have been purged. */
  purges: PurgeRecord | undefined
  /** Called with each cell that is passed to the store. The cell is valid during the call only. */
  onCell: (cell: Buffer, at: Offset, partition: Partition, hash: KeyHash) => void = () => {}
  /** Set once the cluster has datacenters. It covers the replicas that take no part in rounds. */
  guard: CellGuard | undefined
  /** Covers the other replicas. */
  weakGuard: HintGuard | undefined
  /** Set only after an upgrade from 0.6.0: see `SavedWrites.applyIn`. */
  applySaved: ((partitions?: readonly Partition[]) => Promise<void>) | undefined
  /** The cell that a guard need not judge again. */
  private cleared: Buffer | undefined
  /** True while `restore` stores a cell that no promise may keep out. */
  private passesPromises = false
  /** Whether no Paxos round can end until the partition has moved: see `isStranded`. */
  isStranded: (partition: Partition) => boolean = () => false
  /** The Paxos promise that has caused the latest refusal of a cell. */
  private keptOut: OpenPromise | undefined
  /** Whether `copyTogether` is running. */
  private isCopying = false

  constructor(
    private readonly store: Pick<CellStore, 'write'>,
    readonly cutoffs: RepairCutoffs,
    private readonly counters: Counters,
    private readonly buggify: Ports['buggify'],
    private readonly journal: WriteObserver = UNWATCHED,
    readonly promises = new Promises(),
  ) {}

  /**
   * Passes a cell to the store.
   *
   * @param parent The version on which the cell's Paxos round has built: see `Step.parent`.
   * @returns undefined if the store has accepted the cell. Only then is `sink` called later.
   * Otherwise the refusal: `belowRepairCutoff`, `promised`, `proven` (for repairs), or another one.
   */
  write(
    mode: WriteMode,
    cell: Buffer,
    at: Offset,
    partition: Partition,
    hash: KeyHash,
    sink: ReplicaSink,
    token: CallToken,
    parent?: StampText,
  ): ReplicaOutcome | undefined {
    const verdict = this.guard?.judge(cell, at, partition, hash) ?? 'free'
    if (verdict === 'free')
      return this.checkPartition(mode, cell, at, partition, hash, sink, token, parent)
    if (verdict === 'hides') return ReplicaOutcome.hides
    this.writeLater(this.guard!, mode, cell, at, partition, hash, sink, token, parent)
    return undefined
  }

  private writeLater(
    guard: CellGuard,
    mode: WriteMode,
    borrowed: Buffer,
    at: Offset,
    partition: Partition,
    hash: KeyHash,
    sink: WriteSink,
    token: CallToken,
    parent?: StampText,
  ): void {
    const cell = Buffer.from(borrowed.subarray(at, at + cellSize(borrowed, at)))
    guard.judgeLater(cell, partition, hash, (verdict) => {
      const { hides, overloaded, promised } = ReplicaOutcome
      let refusal: ReplicaOutcome | undefined = verdict === 'hides' ? hides : overloaded
      if (verdict === 'free') {
        this.cleared = cell
        refusal = this.checkPartition(mode, cell, 0, partition, hash, sink, token, parent)
        this.cleared = undefined
      }
      if (refusal === undefined) return
      // A late refusal carries no ballot. `hides` also tells a read to continue as a round.
      const isContended = refusal === hides || refusal === promised
      sink.onWriteFailed(token, new LateRefusal(isContended ? hides : overloaded))
    })
  }

  private checkPartition(
    mode: WriteMode,
    cell: Buffer,
    at: Offset,
    partition: Partition,
    hash: KeyHash,
    sink: WriteSink,
    token: CallToken,
    parent?: StampText,
  ): ReplicaOutcome | undefined {
    const { cutoffs, closed } = this
    const refusal = this.partitionRefusal(cell, at, partition)
    if (refusal !== undefined) return refusal
    if (closed.size > 0 && closed.has(partition)) return ReplicaOutcome.overloaded
    const verdict = cutoffs.verdictOn(partition, mode, cell, at + CELL_STAMP_AT)
    if (verdict === CutoffVerdict.refused) {
      this.counters.fenceRefusals += 1
      return ReplicaOutcome.belowRepairCutoff
    }
    if (verdict === CutoffVerdict.proven) {
      this.counters.settledRepairs += 1
      return ReplicaOutcome.proven
    }
    return this.checkKey(mode, cell, at, partition, hash, sink, token, parent)
  }

  /**
   * Like `write`, for a proven cell that this replica lacks. The caller ensures that the cell
   * brings back nothing that was deleted: see `LocalRepairPeer.restore`.
   */
  restore(
    cell: Buffer,
    partition: Partition,
    hash: KeyHash,
    sink: WriteSink,
    passesPromises = false,
  ): ReplicaOutcome | undefined {
    if (this.closed.has(partition)) return ReplicaOutcome.overloaded
    const refusal = this.partitionRefusal(cell, 0, partition)
    if (refusal !== undefined) return refusal
    // All replicas have had the cell, so it hides nothing.
    this.cleared = cell
    this.passesPromises = passesPromises
    const outcome = this.checkKey(WriteMode.repair, cell, 0, partition, hash, sink, 0)
    this.passesPromises = false
    this.cleared = undefined
    return outcome
  }

  private partitionRefusal(
    cell: Buffer,
    at: Offset,
    partition: Partition,
  ): ReplicaOutcome | undefined {
    if (this.distrusted.size > 0 && this.distrusted.has(partition)) return ReplicaOutcome.damaged
    if (partition < this.cutoffs.blockSize) return undefined
    return this.keyspaces.refusalOf(cell, at, partition)
  }

  private checkKey(
    mode: WriteMode,
    cell: Buffer,
    at: Offset,
    partition: Partition,
    hash: KeyHash,
    sink: ReplicaSink,
    token: CallToken,
    parent?: StampText,
  ): ReplicaOutcome | undefined {
    const promise = this.promiseAbout(hash, cell, at)
    const isKeptOut = promise !== undefined && keepsOut(promise, cell, at)
    const isDeferred =
      promise !== undefined && mode === WriteMode.write && defers(promise, cell, at)
    if (
      isDeferred ||
      (isKeptOut &&
        !this.passesPromises &&
        !(mode === WriteMode.repair && this.isStranded(partition)))
    ) {
      this.keptOut = promise
      return ReplicaOutcome.promised
    }
    const isJudged = cell === this.cleared || this.weakGuard === undefined
    const verdict = isJudged ? 'free' : this.weakGuard!.judge(cell, at, partition, hash)
    if (verdict === 'hides') return ReplicaOutcome.hides
    if (verdict === 'unknown') {
      this.writeLater(this.weakGuard!, mode, cell, at, partition, hash, sink, token, parent)
      return undefined
    }
    if (!this.isCopying && this.buggify?.('replica.refuse')) return ReplicaOutcome.overloaded
    const atomicBytes = AtomicShare.bytesOf(mode, cell, at)
    if (!this.atomicShare.fits(atomicBytes)) return ReplicaOutcome.overloaded
    const guarded =
      mode === WriteMode.hint && this.weakGuard?.guardingHint(cell, at, partition, sink)
    const counted = this.atomicShare.counting(atomicBytes, guarded || sink)
    const superseded = isKeptOut ? undefined : promise
    this.commit(superseded, mode, cell, at, partition, hash, counted, token, parent)
    // The promise stays open, although the cell's lock has just replaced it.
    if (isKeptOut && isLocked(cell, at)) this.promises.add({ ...promise, isLocked: true })
    sink.onTaken?.()
    return undefined
  }

  private promiseAbout(hash: KeyHash, cell: Buffer, at: Offset): OpenPromise | undefined {
    const { promises } = this
    const promise = promises.size > 0 ? promises.about(hash, cell, at) : undefined
    if (promise === undefined || this.guard?.covers(promise.partition) !== true) return promise
    // No Paxos round uses this replica. A transaction's lock may still have arrived in a cell, and
    // its promise must not stop this datacenter's writes.
    promises.lift(promise)
    return undefined
  }

  private commit(
    promise: OpenPromise | undefined,
    mode: WriteMode,
    cell: Buffer,
    at: Offset,
    partition: Partition,
    hash: KeyHash,
    sink: WriteSink,
    token: CallToken,
    parent?: StampText,
  ): void {
    invariant(promise === undefined || !keepsOut(promise, cell, at), 'promises are kept')
    this.cutoffs.arrivals[partition]! += 1
    if (partition >= this.cutoffs.blockSize) this.keyspaces.onCell(cell, at, partition)
    this.counters.cellsTaken += 1
    if (this.reserved?.isLeftover(cell, at, partition)) {
      this.store.write(cell, at, partition, hash, this.reserved.flushing(sink), token)
      return
    }
    this.onCell(cell, at, partition, hash)
    const { recent } = this
    if (recent.isPaused) recent.forget(cell, at + CELL_STAMP_AT)
    else recent.add(mode, cell, at, hash, promise !== undefined, parent)
    const isIntercepted = !recent.isPaused && sink.ignoresNewer !== true
    const storeToken = isIntercepted ? recent.intercept(sink, token) : token
    let receiver: WriteSink = isIntercepted ? recent : sink
    if (isLocked(cell, at)) receiver = this.locking(promise, cell, at, partition, hash, receiver)
    else if (promise !== undefined) receiver = this.lifting(promise, receiver)
    if (this.journal.isWatched) receiver = this.journal.noting(mode, cell, at, receiver, parent)
    if (this.postings?.indexesOf(cell, at) === undefined) {
      this.store.write(cell, at, partition, hash, receiver, storeToken)
    } else this.postings.write(cell, at, partition, hash, receiver, storeToken)
  }

  /**
   * Passes all of these cells to the store as one group, or none of them. The sink is called for
   * each cell, with its index as the token.
   *
   * @returns undefined if the store has accepted the cells; otherwise the reason.
   */
  writeTogether(
    store: Pick<CellStore, 'group'>,
    cells: readonly PlacedCell[],
    sink: WriteSink,
    mode: WriteMode = WriteMode.write,
  ): ReplicaOutcome | CassioError | undefined {
    for (const { cell, partition, hash } of cells) {
      const refusal = this.partitionRefusal(cell, 0, partition)
      if (refusal !== undefined) return refusal
      if (this.closed.has(partition)) return ReplicaOutcome.overloaded
      const verdict = this.cutoffs.verdictOn(partition, WriteMode.write, cell, CELL_STAMP_AT)
      if (verdict !== CutoffVerdict.free) return ReplicaOutcome.belowRepairCutoff
      const promise = this.promiseAbout(hash, cell, 0)
      if (promise !== undefined && keepsOut(promise, cell, 0)) return ReplicaOutcome.promised
    }
    if (this.buggify?.('replica.refuse')) return ReplicaOutcome.overloaded
    let bytes = 0
    let atomicBytes = 0
    let isRemoval = true
    for (const { cell } of cells) {
      bytes += cell.length
      atomicBytes += AtomicShare.bytesOf(WriteMode.write, cell, 0)
      isRemoval &&= isTombstone(cell, 0)
    }
    if (!this.atomicShare.fits(atomicBytes)) return ReplicaOutcome.overloaded
    const give = () => {
      for (let i = 0; i < cells.length; i += 1) {
        const { cell, partition, hash } = cells[i]!
        const promise = this.promiseAbout(hash, cell, 0)
        const shareBytes = AtomicShare.bytesOf(WriteMode.write, cell, 0)
        const counted = this.atomicShare.counting(shareBytes, sink)
        this.commit(promise, mode, cell, 0, partition, hash, counted, i)
      }
    }
    return store.group(bytes, give, isRemoval)
  }

  /**
   * Stores the copies that `give` passes to `write` as one group. The cells of CQL statements have
   * no promises, so `write` refuses all of them or none, except for proven ones.
   *
   * @returns the reason if the group is refused; then `give` was not called.
   */
  copyTogether(
    store: Pick<CellStore, 'group'>,
    bytes: number,
    give: () => void,
  ): CassioError | undefined {
    if (this.buggify?.('replica.refuse')) return new LateRefusal(ReplicaOutcome.overloaded)
    this.isCopying = true
    try {
      // In full, a large group would fit only into an idle store, so repair could starve.
      return store.group(Math.min(bytes, this.atomicShare.pendingBytesMax / 2), give)
    } finally {
      this.isCopying = false
    }
  }

  /** Whether a copied plain value may bypass `write`, which would only pass it to the store. */
  mayIngest(cell: Buffer, partition: Partition): boolean {
    const verdict = this.cutoffs.verdictOn(partition, WriteMode.repair, cell, CELL_STAMP_AT)
    return (
      verdict === CutoffVerdict.free &&
      this.partitionRefusal(cell, 0, partition) === undefined &&
      this.reserved?.isLeftover(cell, 0, partition) !== true &&
      this.postings?.indexesOf(cell, 0) === undefined &&
      !(this.journal.isWatched && cellExpiryMs(cell, 0) > 0)
    )
  }

  /**
   * Checks and counts the cells of one partition that the store is about to ingest.
   * @throws CassioError if the partition accepts no cells now.
   */
  admitIngested(partition: Partition, newest: Buffer, count: number): void {
    if (this.closed.has(partition) || this.partitionRefusal(newest, 0, partition) !== undefined) {
      throw new LateRefusal(ReplicaOutcome.overloaded)
    }
    this.cutoffs.arrivals[partition]! += count
    if (partition >= this.cutoffs.blockSize) this.keyspaces.onCell(newest, 0, partition)
    this.counters.cellsTaken += count
    this.recent.forget(newest, CELL_STAMP_AT)
    this.journal.noteIngested?.(newest)
  }

  /** Up to this time, the key's cells may have been purged, and so its operations forgotten. */
  forgottenMs(partition: Partition, hash: KeyHash): number {
    return this.purges?.forgottenMs(partition, hash) ?? this.cutoffs.cutoffOf(partition)
  }

  /** Writes to `target` the stamp that a cell must exceed after the refusal `outcome`. */
  writeLimit(outcome: ReplicaOutcome, partition: Partition, target: Buffer, at: Offset): void {
    if (outcome === ReplicaOutcome.promised) {
      invariant(this.keptOut !== undefined, 'a promise has just refused a cell')
      this.keptOut.ballot.copy(target, at)
    } else this.cutoffs.writeCutoff(partition, target, at)
  }

  /**
   * Records that the cell locks its key, so that plain writes are refused from now on. The returned
   * sink removes the lock again if the store turns out to have a newer cell.
   */
  private locking(
    promise: OpenPromise | undefined,
    cell: Buffer,
    at: Offset,
    partition: Partition,
    hash: KeyHash,
    sink: WriteSink,
  ): WriteSink {
    const locked: OpenPromise = {
      partition,
      hash,
      key: Buffer.from(cellKey(cell, at)),
      ballot: copyOfStamp(cell, at + CELL_STAMP_AT),
      madeMs: promise?.madeMs ?? Number.NEGATIVE_INFINITY,
      isLocked: true,
    }
    this.promises.add(locked)
    return {
      onWritten: (token, newest, newestAt) => {
        if (newest !== undefined) this.promises.lift(locked)
        if (newest !== undefined || promise !== undefined) {
          sink.onWritten(token, newest, newestAt)
          return
        }
        // No coordinator asked for a promise before the cell came, so the lock must be made durable
        // now. After a restart only the key's last record in the promise log counts. So if a newer
        // promise was made meanwhile, write that promise instead.
        this.keep(this.promises.of(hash, locked.key) ?? locked).then(
          () => sink.onWritten(token, undefined, 0),
          (error) => sink.onWriteFailed(token, error),
        )
      },
      onWriteFailed: (token, error) => sink.onWriteFailed(token, error),
    }
  }

  /** Returns a sink that lifts the promise once the cell, which supersedes it, is written. */
  private lifting(promise: OpenPromise, sink: WriteSink): WriteSink {
    promise.isSuperseded = true
    return {
      onWritten: (token, newest, newestAt) => {
        this.promises.lift(promise)
        sink.onWritten(token, newest, newestAt)
      },
      onWriteFailed: (token, error) => sink.onWriteFailed(token, error),
    }
  }
}
