import { type Clock, nextTurn, Sleeper, sleep, type Timers } from '@cassiopeia/env'
import { CELL_HEADER_BYTES, cellKeyLength, cellSize, reconcile } from '@cassiopeia/protocol'
import type { LogWriter } from '../../commit-log/writer'
import { cellKeyHash, cellPartition } from '../../memtable/key-bytes'
import { type Memtable, NO_SLOT, PREFETCH_MAX } from '../../memtable/memtable'
import { NumberList } from '../../number-list'
import type { StoreSettings } from '../../options'
import type { MemtableWithLog } from '../memtable-with-log'
import type { Committer } from '../write/committer'

/** Cells that are visited in one turn of the event loop: about half a millisecond. */
const CELLS_PER_TURN = 2_048
/** The share of `pendingBytesMax` that one turn may copy: clients' writes need the rest. */
const PENDING_SHARE = 1 / 16
/**
 * To *rewrite* a full (old) memtable is to copy its live cells to the current memtable, instead of
 * flushing it. The rewrite waits until the current memtable is filled to this share. The longer the
 * wait, the more of the old keys have been overwritten. But enough space must remain to take writes
 * during a flush, in case a flush is needed after all.
 */
const FILL_SHARE = 0.6
/**
 * The old memtable is flushed if, after that wait, its live cells still exceed this share of a
 * memtable's size: keys that are written only once belong in tables.
 */
const LIVE_SHARE_MAX = 1 / 5
/**
 * The wait for the current memtable ends after this many times the time that the old memtable took
 * to fill, but not before `WAIT_MS_MIN`. By then the load has probably ended, so there is time for
 * a flush. The minimum covers loads that pause or switch to reads for some seconds.
 */
const WAIT_FACTOR = 2
const WAIT_MS_MIN = 10_000
/**
 * After this many rewrites in a row the next memtable is flushed, if there are tombstones.
 * Rewritten cells keep their old stamps, and a tombstone cannot be purged while memory has an older
 * cell.
 */
const IN_A_ROW_MAX = 4

export interface RewriteParts {
  readonly settings: StoreSettings
  readonly timers: Timers
  readonly clock: Clock
  /** Oldest first; the last one receives cells. */
  readonly memtables: readonly MemtableWithLog[]
  readonly committer: Committer
  readonly log: LogWriter
  /** Whether a flush is needed: a caller is waiting for tables, or the disk is full. */
  readonly isUrgent: () => boolean
  readonly hasTombstones: () => boolean
}

/**
 * Avoids the flush of a memtable when most of its cells have been overwritten. Its keys will
 * probably be written again soon, so flushing them would only cause another merge.
 *
 * 1. Wait until the next memtable is well filled.
 * 2. Find the cells of the old memtable that are still the newest of their keys.
 * 3. Write these cells to the log again, and to the current memtable.
 * 4. The old memtable and its log segments can then be released.
 *
 * The rewrite can stop after any step, and the memtable is flushed instead. Cells that were already
 * copied do no harm, because equal cells count as one.
 *
 * @see RocksDB, "MemPurge: In-Memory Garbage Collection", 2021, for the idea.
 */
export class MemtableRewriter {
  private movingMinStamp: Buffer | undefined
  private readonly rest: Sleeper
  private lastMs: number
  private inARow = 0
  private readonly hashes = new Float64Array(PREFETCH_MAX)

  constructor(private readonly parts: RewriteParts) {
    this.lastMs = parts.clock.monotonicMs()
    this.rest = new Sleeper(parts.timers)
  }

  /** A lower bound on the stamps of cells on their way to the new memtable; undefined if none. */
  get minStamp(): Buffer | undefined {
    return this.parts.committer.rewrites.pending > 0 ? this.movingMinStamp : undefined
  }

  /** Called when cells were added to a memtable, and when `isUrgent` may have changed. */
  wakeIfDue(): void {
    if (this.rest.isSleeping && (this.mustFlush() || this.isTime())) this.rest.wake()
  }

  /** @returns true if `mem` and its segments are no longer needed, false if it must be flushed. */
  async rewrite(mem: MemtableWithLog): Promise<boolean> {
    const { clock, log } = this.parts
    const nowMs = clock.monotonicMs()
    const filledMs = nowMs - this.lastMs
    this.lastMs = nowMs
    const isRewritten =
      this.isWorthwhile(mem) &&
      (await this.isNextFilled(Math.max(WAIT_MS_MIN, filledMs * WAIT_FACTOR))) &&
      (await this.rewriteLive(mem))
    this.inARow = isRewritten ? this.inARow + 1 : 0
    // The old segments are about to be removed, and the new segments may not be synced yet.
    if (isRewritten) await log.sync()
    return isRewritten
  }

  private isWorthwhile({ memtable }: MemtableWithLog): boolean {
    const { settings, hasTombstones } = this.parts
    if (memtable.liveBytes * 100 > memtable.usedBytes * settings.rewriteLivePercentMax) return false
    return this.inARow < IN_A_ROW_MAX || (memtable.tombstones === 0 && !hasTombstones())
  }

  /** Waits until the current memtable is well filled. @returns whether that happened in time. */
  private async isNextFilled(waitMs: number): Promise<boolean> {
    if (!this.isTime() && !this.mustFlush()) await this.rest.sleep(waitMs)
    return this.isTime() && !this.mustFlush()
  }

  private async rewriteLive({ memtable }: MemtableWithLog): Promise<boolean> {
    const { settings, committer, timers } = this.parts
    const { rewrites } = committer
    const slots = await this.findLive(memtable)
    if (slots === undefined || rewrites.pending > 0) return false
    rewrites.refused = false
    const stamp = memtable.minStamp()
    this.movingMinStamp = stamp === undefined ? undefined : Buffer.from(stamp)
    const bytesPerTurn = settings.pendingBytesMax * PENDING_SHARE
    for (let i = 0; i < slots.length; ) {
      for (let bytes = 0; i < slots.length && bytes < bytesPerTurn; i += 1) {
        const slot = slots[i]!
        bytes += this.rewriteCell(memtable.cellOf(slot), memtable.offsetOf(slot))
      }
      await nextTurn(timers)
      while (rewrites.pending > 0 && !this.mustFlush()) {
        await sleep(timers, 1)
      }
      if (this.mustFlush() || rewrites.refused) return false
    }
    return true
  }

  /**
   * Finds the slots with no newer version in the current memtable; undefined if a flush is better.
   */
  private async findLive(memtable: Memtable): Promise<Float64Array | undefined> {
    const { memtables, settings, timers } = this.parts
    const live = new NumberList()
    let bytes = 0
    for (let start = 0; start < memtable.keys; start += CELLS_PER_TURN) {
      // Start in a new turn, because the first call comes from within a write.
      await nextTurn(timers)
      if (this.mustFlush()) return undefined
      const newest = memtables.at(-1)!.memtable
      const end = Math.min(memtable.keys, start + CELLS_PER_TURN)
      for (let from = start; from < end; from += PREFETCH_MAX) {
        bytes += this.collectLive(memtable, newest, from, Math.min(end, from + PREFETCH_MAX), live)
      }
      if (bytes > settings.memtableBytes * LIVE_SHARE_MAX) return undefined
    }
    return live.view()
  }

  /**
   * Checks the slots `[from..to)`, and adds a slot to `live` unless `newest` has a newer version.
   * @returns the total size of the added slots' cells.
   */
  private collectLive(
    memtable: Memtable,
    newest: Memtable,
    from: number,
    to: number,
    live: NumberList,
  ): number {
    const { hashes } = this
    memtable.prefetchCells(from, to)
    for (let slot = from; slot < to; slot += 1) {
      hashes[slot - from] = cellKeyHash(memtable.cellOf(slot), memtable.offsetOf(slot))
    }
    newest.prefetch(hashes, 0, to - from)
    let bytes = 0
    for (let slot = from; slot < to; slot += 1) {
      const cell = memtable.cellOf(slot)
      const at = memtable.offsetOf(slot)
      const keyAt = at + CELL_HEADER_BYTES
      const keyEnd = keyAt + cellKeyLength(cell, at)
      const other = newest.find(hashes[slot - from]!, cell, keyAt, keyEnd)
      const isOld =
        other !== NO_SLOT && reconcile(newest.cellOf(other), newest.offsetOf(other), cell, at) >= 0
      if (isOld) continue
      live.push(slot)
      bytes += cellSize(cell, at)
    }
    return bytes
  }

  /** @returns the size of the cell. */
  private rewriteCell(cell: Buffer, at: number): number {
    const { settings, committer } = this.parts
    const size = cellSize(cell, at)
    const hash = cellKeyHash(cell, at)
    committer.rewrite(cell, at, size, cellPartition(settings.partitionOf, hash, cell, at), hash)
    return size
  }

  /** Whether the current memtable is full enough for the rewrite to begin. */
  private isTime(): boolean {
    const { memtables, settings } = this.parts
    return memtables.at(-1)!.usedBytes >= settings.memtableBytes * FILL_SHARE
  }

  /**
   * Whether to flush instead. If the current memtable is full too, rewriting would deadlock: the
   * rewritten cells would wait for a flush, and the flush would wait for the rewrite.
   */
  private mustFlush(): boolean {
    return this.parts.memtables.length !== 2 || this.parts.isUrgent()
  }
}
