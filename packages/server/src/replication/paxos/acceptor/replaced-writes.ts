import { type Timer, type Timers, within } from '@cassiopeia/env'
import { partitionOfKey } from '@cassiopeia/placement'
import {
  CELL_STAMP_AT,
  cellKey,
  isSerial,
  type KeyHash,
  KeyMap,
  NO_STAMP,
  type Offset,
  type Partition,
  type StampText,
  stampMs,
  stampTextMs,
  totalLength,
  unpackCells,
  versionOf,
} from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import type { ClusterView } from '../../../cluster/topology/cluster-view'
import type { LocalReplica, PlacedCell, WeakKeeper } from '../../replica/local-replica'
import { UNSETTLED } from '../../replica/outcomes'
import { covers, readCell } from '../../replica/read-cell'
import type { ReplacedRecord } from '../../replica/replaced-record'
import { isColocatedCell, isWeakCell, weakWriteAbove } from '../../replica/weak-writes'
import { WeakTimes } from './weak-times'

/**
 * Rule 5 of `weak-writes.ts`. A cell that is not weak may replace the only copy of a weak write,
 * and then never be chosen. So the replica keeps the write until it is *safe*: a majority has
 * agreed on its version, or on a later one.
 *
 * 1. `onCell` notes the times of weak writes by their keys' hashes, until a coordinator reports
 *    that a majority has accepted them (`onChosen`). Such a write is as safe as one at QUORUM. Other
 *    cells cost nothing unless a noted time lies above their partition's proof.
 * 2. Otherwise `screen` reads the key before the cell's batch enters the commit log. If a weak
 *    write is being replaced, it asks the other replicas, and usually finds the write safe.
 * 3. If not, the write is saved in the `ReplacedRecord` first, or else the batch is refused.
 * 4. `settle` applies it by a round if the majority's version is older. Until then repair proves
 *    nothing beyond it, so no tombstone that covers it is purged.
 * 5. Meanwhile the replica confirms no older version to a plain read (`isBehind`). Atomic reads and
 *    scans that need more than a majority wait for the write (`hurry`, `settleAmong`). The steps of
 *    rounds never wait, so `settle` does not wait for itself.
 *
 * Rejected: refusing the cell until the write is safe. The round that makes it safe may need this
 * replica to accept just such a cell.
 */

/** How far `weakUntilMs` is set ahead, so that weak writes seldom wait for the record. */
const AHEAD_MS = 3_600_000
/** How long a batch waits for the other replicas: about as long as saving the record takes. */
const LOOK_MS = 10
/**
 * A batch waits this much longer for each key, up to `LOOK_MS_MAX`. The replicas answer key by key,
 * and a write that is kept only because they were late costs several times as much.
 */
const LOOK_MS_PER_KEY = 1
const LOOK_MS_MAX = 250
/** The pause between attempts to settle, and the time limit of each. */
const SETTLE_MS = 1_000
const SETTLING_MAX = 64
/** How long a safe write is remembered, for reads that have older answers from other replicas. */
const REMEMBERED_MS = 60_000
/** Beyond this size of the kept writes, plain cells that may add to them are refused. */
const BYTES_MAX = 16 * 1024 * 1024

export interface ReplacedWritesParts {
  readonly store: Pick<CellStore, 'read' | 'settled' | 'screenBatch' | 'newestStamp'>
  readonly local: LocalReplica
  readonly record: ReplacedRecord
  readonly view: () => ClusterView
  readonly timers: Timers
  readonly time: { refresh(): number }
  readonly serial: {
    lookUpCell(key: Buffer, deadlineMs: number): Promise<{ cell?: Buffer | undefined } | undefined>
    read(key: Buffer, deadlineMs: number): Promise<{ readonly changed: StampText }>
    applyPlain(plain: Buffer, deadlineMs: number): Promise<unknown>
    isPurged(key: Buffer): boolean
  }
}

interface KeptWrite {
  readonly cell: Buffer
  readonly partition: Partition
  /** When a round's cell with an older version first arrived. */
  missedMs?: number
  settling?: Promise<void> | undefined
}

interface SafeWrite {
  readonly version: StampText
  readonly partition: Partition
  readonly untilMs: number
}

export class ReplacedWrites implements WeakKeeper {
  private readonly kept = new KeyMap<KeptWrite>()
  /** Writes that were kept until recently. This replica's own cell may still be older. */
  private readonly safe = new KeyMap<SafeWrite>()
  private bytes = 0
  private times: WeakTimes | undefined
  private highestMs: number
  /** Up to this time, any key may have a weak write from before the node's start. */
  private readonly unknownMs: number
  /** Lookups that a majority has answered. */
  private answers = 0
  /** A batch has waited in vain. Until the next answer, batches wait only for `LOOK_MS`. */
  private isSilent = false
  private timer: Timer | undefined
  private closed = false

  constructor(private readonly parts: ReplacedWritesParts) {
    const { store, record, view } = parts
    const newest = store.newestStamp()
    const newestMs = newest ? stampMs(newest, 0) : 0
    this.unknownMs = record.isLost ? newestMs : Math.min(record.weakUntilMs, newestMs)
    this.highestMs = this.unknownMs
    for (const cell of record.cells) {
      const partition = partitionOfKey(cellKey(cell, 0), view().table.partitionBits)
      if (!this.isProven(cell, partition)) this.keep({ cell, partition })
    }
  }

  onCell(cell: Buffer, at: Offset, partition: Partition, hash: KeyHash): void {
    if (isWeakCell(cell, at)) {
      if (isColocatedCell(cell, at)) return
      this.timesUpTo(stampMs(cell, at + CELL_STAMP_AT)).add(hash, cell, at + CELL_STAMP_AT)
      if (this.highestMs <= this.parts.record.savedUntilMs) return
    } else if (!this.mayReplace(cell, at, partition, hash)) return
    this.parts.store.screenBatch!(this.screen)
  }

  onChosen(hash: KeyHash, stamps: Buffer, at: Offset): void {
    this.times?.onChosen(hash, stamps, at)
  }

  isFullFor(cell: Buffer, at: Offset, partition: Partition, hash: KeyHash): boolean {
    return (
      this.bytes > BYTES_MAX && !isSerial(cell, at) && this.mayReplace(cell, at, partition, hash)
    )
  }

  /**
   * Returns the kept write that a round's cell has missed, which is a reason to refuse the cell.
   * The refusals end after `SETTLE_MS`, because the write may be waiting for that cell to unlock
   * its key.
   */
  missedBy(cell: Buffer, at: Offset): Buffer | undefined {
    const kept = this.kept.size > 0 ? this.kept.get(nameOf(cell, at)) : undefined
    if (kept === undefined || versionOf(cell, at) >= versionOf(kept.cell, 0)) return undefined
    kept.missedMs ??= this.parts.time.refresh()
    return this.isApplying(cellKey(cell, at)) ? kept.cell : undefined
  }

  isApplying(key: Buffer): boolean {
    const kept = this.kept.size > 0 ? this.kept.get(key.toString('latin1')) : undefined
    return kept?.missedMs !== undefined && this.parts.time.refresh() < kept.missedMs + SETTLE_MS
  }

  isBehind(cell: Buffer, at: Offset): boolean {
    if (this.kept.size + this.safe.size === 0) return false
    const name = nameOf(cell, at)
    const kept = this.kept.get(name)
    if (kept && versionOf(cell, at) < versionOf(kept.cell, 0)) return this.hurry(cellKey(cell, at))
    const safe = this.safe.get(name)
    if (safe === undefined || versionOf(cell, at) >= safe.version) return false
    // A key whose tombstone was purged has no version any more.
    return stampTextMs(safe.version) > this.parts.local.cutoffs.provenOf(safe.partition)
  }

  hurry(key: Buffer): boolean {
    const kept = this.kept.get(key.toString('latin1'))
    if (kept !== undefined && !this.closed) this.settleOnce(kept).catch(() => {})
    return kept !== undefined
  }

  async settleAmong(cells: Buffer): Promise<Buffer[]> {
    if (this.kept.size + this.safe.size === 0) return []
    const all = unpackCells(cells).map((cell) => nameOf(cell, 0))
    const names = all.filter((name) => this.kept.has(name) || this.safe.has(name))
    const due = new Set(names.map((name) => this.kept.get(name)))
    await this.settleAll((write) => due.has(write))
    // A newer kept write may have taken the place of one that is not safe yet.
    const isLeft = (write?: KeptWrite) =>
      write !== undefined &&
      (this.safe.get(nameOf(write.cell, 0))?.version ?? NO_STAMP) < versionOf(write.cell, 0)
    if ([...due].some(isLeft)) throw UNSETTLED
    return names.map((name) => Buffer.from(name, 'latin1'))
  }

  async keepHidden(cell: Buffer, partition: Partition): ReturnType<WeakKeeper['keepHidden']> {
    const { store, local } = this.parts
    const write = { cell, partition }
    const held = await readCell(store, partition, cellKey(cell, 0)).catch(() => undefined)
    if (held === undefined) return undefined
    if (versionOf(held, 0) > versionOf(cell, 0)) return 'superseded'
    // A proof up to the cutoff may have passed `beforeProof` already.
    if (stampMs(cell, CELL_STAMP_AT) <= local.cutoffs.cutoffOf(partition)) return undefined
    if (this.closed || this.bytes > BYTES_MAX || !this.isOwn(write)) return undefined
    this.keep(write)
    return this.save().then(
      () => 'written',
      () => undefined,
    )
  }

  /** Called when a majority has the version of this weak write, or a later one. */
  onSafe(cell: Buffer): void {
    const name = nameOf(cell, 0)
    const kept = this.kept.get(name)
    if (kept === undefined) return
    if (covers(cell, kept.cell)) this.kept.delete(name)
    const version = versionOf(cell, 0)
    if (version < (this.safe.get(name)?.version ?? NO_STAMP)) return
    const untilMs = this.parts.time.refresh() + REMEMBERED_MS
    this.safe.set(name, { version, partition: kept.partition, untilMs })
  }

  /** Drops the writes of partitions whose proofs no longer wait for this replica. */
  dropForeign(): void {
    for (const [name, kept] of [...this.kept]) if (!this.isOwn(kept)) this.kept.delete(name)
  }

  async beforeProof(partitions: readonly Partition[], cutoffMs: number): Promise<void> {
    const isDue = ({ cell, partition }: KeptWrite) =>
      partitions.includes(partition) && stampMs(cell, CELL_STAMP_AT) <= cutoffMs
    await this.settleAll(isDue)
    await this.save()
  }

  beforeMove(partitions: readonly Partition[]): Promise<void> {
    const view = this.parts.view()
    return this.settleAll(
      ({ partition }) =>
        partitions.includes(partition) && view.rowOf(partition).move?.leaver === view.ownIndex,
    )
  }

  /** Batches are still screened afterwards, until the store has closed. */
  async close(): Promise<void> {
    this.closed = true
    this.timer?.cancel()
    await this.save().catch(() => {})
  }

  /** Returns the table, for noting this time in it. */
  private timesUpTo(ms: number): WeakTimes {
    if (ms > this.highestMs) this.highestMs = ms
    this.times ??= new WeakTimes()
    return this.times
  }

  private mayReplace(cell: Buffer, at: Offset, partition: Partition, hash: KeyHash): boolean {
    if (this.highestMs === 0 || isWeakCell(cell, at)) return false
    const { cutoffs, weakGuard } = this.parts.local
    const weakMs = Math.max(this.unknownMs, this.times?.newestMs(hash) ?? 0)
    return (
      weakMs > cutoffs.provenOf(partition) &&
      !isColocatedCell(cell, at) &&
      weakGuard!.covers(partition)
    )
  }

  private isProven(cell: Buffer, partition: Partition): boolean {
    return stampMs(cell, CELL_STAMP_AT) <= this.parts.local.cutoffs.provenOf(partition)
  }

  private isOwn({ cell, partition }: KeptWrite): boolean {
    const { view, local, serial } = this.parts
    return (
      !serial.isPurged(cellKey(cell, 0)) &&
      view().rowOf(partition).holders.includes(view().ownIndex) &&
      !local.distrusted.has(partition) &&
      local.weakGuard!.covers(partition)
    )
  }

  private readonly screen = async (batch: readonly PlacedCell[]): Promise<void> => {
    const suspects = batch.filter((each) =>
      this.mayReplace(each.cell, 0, each.partition, each.hash),
    )
    const byKey = new KeyMap<PlacedCell[]>(suspects.map(({ cell }) => [nameOf(cell, 0), []]))
    for (const each of batch) byKey.get(nameOf(each.cell, 0))?.push(each)
    const extraMs = this.isSilent ? 0 : (byKey.size - 1) * LOOK_MS_PER_KEY
    const [lookMs, answers] = [Math.min(LOOK_MS_MAX, LOOK_MS + extraMs), this.answers]
    const found = await Promise.all([...byKey.values()].map((all) => this.screenKey(all, lookMs)))
    this.isSilent = this.answers === answers && (this.isSilent || found.includes(true))
    const { record } = this.parts
    const isCovered = ({ cell }: PlacedCell) =>
      !isWeakCell(cell, 0) ||
      isColocatedCell(cell, 0) ||
      stampMs(cell, CELL_STAMP_AT) <= record.savedUntilMs
    if (!found.includes(true) && this.highestMs <= record.savedUntilMs) return
    const isSaved = await this.save().then(
      () => true,
      () => false,
    )
    if ((isSaved || !found.includes(true)) && batch.every(isCovered)) return
    throw Object.assign(new Error('the file `replaced` cannot be written'), { code: 'ENOSPC' })
  }

  /** @returns whether these new cells of one key replace a weak write, which is now kept. */
  private async screenKey(cells: readonly PlacedCell[], lookMs: number): Promise<boolean> {
    const { store, serial, time, timers } = this.parts
    const { partition, hash } = cells[0]!
    const key = Buffer.from(cellKey(cells[0]!.cell, 0))
    // Repair must be able to replace a damaged cell.
    let newest = await readCell(store, partition, key).catch(() => undefined)
    let weak: Buffer | undefined
    if (newest && !this.isProven(newest, partition)) weak = weakWriteAbove(NO_STAMP, newest, 0)
    for (const { cell } of cells) {
      if (covers(newest, cell)) continue
      newest = cell
      if (isWeakCell(cell, 0)) weak = weakWriteAbove(NO_STAMP, cell, 0)
    }
    if (weak === undefined) return false
    const version = versionOf(weak, 0)
    if (versionOf(newest!, 0) === version) {
      const ms = stampMs(newest!, CELL_STAMP_AT)
      if (isSerial(newest!, 0)) this.timesUpTo(ms).raise(hash, ms)
      return false
    }
    if (!this.closed) {
      const look = serial.lookUpCell(key, time.refresh() + lookMs).catch(() => undefined)
      const agreed = await within(timers, lookMs, look)
      if (agreed !== undefined) this.answers += 1
      if (agreed?.cell !== undefined && versionOf(agreed.cell, 0) >= version) return false
    }
    this.keepIfStored({ cell: weak, partition }).catch(() => {})
    return true
  }

  /** The write may be part of the batch. If the log refuses that, it must never be applied. */
  private async keepIfStored(write: KeptWrite): Promise<void> {
    const { store } = this.parts
    const name = nameOf(write.cell, 0)
    const before = this.kept.get(name)
    this.keep(write)
    await store.settled()
    const held = await readCell(store, write.partition, cellKey(write.cell, 0))
    if (covers(held, write.cell) || !this.isKept(write)) return
    this.kept.delete(name)
    if (before !== undefined) this.keep(before)
  }

  private keep(write: KeptWrite): void {
    const name = nameOf(write.cell, 0)
    if (!covers(this.kept.get(name)?.cell, write.cell)) this.kept.set(name, write)
    this.settleLater()
  }

  private save(): Promise<void> {
    const { record } = this.parts
    const cells = [...this.kept.values()].map(({ cell }) => cell)
    this.bytes = totalLength(cells)
    const isCovered = this.highestMs <= record.weakUntilMs
    record.change(isCovered ? record.weakUntilMs : this.highestMs + AHEAD_MS, cells)
    return record.save()
  }

  private settleLater(): void {
    if (this.closed) return
    this.timer ??= this.parts.timers.after(SETTLE_MS, async () => {
      await this.settleAll(() => true).catch(() => {})
      if (this.closed) return
      this.timer = undefined
      const nowMs = this.parts.time.refresh()
      for (const [name, { untilMs }] of [...this.safe]) if (untilMs < nowMs) this.safe.delete(name)
      if (this.kept.size + this.safe.size > 0) this.settleLater()
      await this.save().catch(() => this.settleLater())
    })
  }

  /** @throws CassioError CASSIO_OVERLOADED if one of these writes is not safe yet. */
  private async settleAll(isDue: (write: KeptWrite) => boolean): Promise<void> {
    this.dropForeign()
    const due = [...this.kept.values()].filter(isDue)
    for (let at = 0; at < due.length && !this.closed; at += SETTLING_MAX) {
      await Promise.allSettled(
        due.slice(at, at + SETTLING_MAX).map((each) => this.settleOnce(each)),
      )
    }
    if (due.some((each) => this.isKept(each))) throw UNSETTLED
  }

  private settleOnce(write: KeptWrite): Promise<void> {
    write.settling ??= this.settle(write).finally(() => {
      write.settling = undefined
    })
    return write.settling
  }

  private async settle(write: KeptWrite): Promise<void> {
    const { store, serial, time } = this.parts
    const { cell } = write
    await store.settled()
    const { changed } = await serial.read(cellKey(cell, 0), time.refresh() + SETTLE_MS)
    // The read may have brought a map in which this node is no replica any more.
    if (!this.isKept(write)) return
    if (changed < versionOf(cell, 0)) await serial.applyPlain(cell, time.refresh() + SETTLE_MS)
    this.onSafe(cell)
  }

  private isKept(write: KeptWrite): boolean {
    return this.kept.get(nameOf(write.cell, 0)) === write
  }
}

function nameOf(cell: Buffer, at: Offset): string {
  return cellKey(cell, at).toString('latin1')
}
