import {
  type Clock,
  type Disk,
  type Logger,
  messageOf,
  type Timer,
  type Timers,
} from '@cassiopeia/env'
import type { ManifestState } from '../../manifest/format'
import { TableKind } from '../../table/table-info'

/**
 * The reserve is the disk space that is kept free. Free space is measured after this many written
 * bytes, or after `MEASURE_EVERY_SHARE` of the reserve if that is less.
 */
const MEASURE_EVERY_BYTES_MAX = 8 * 1024 * 1024
const MEASURE_EVERY_SHARE = 1 / 8
/** While the disk is full, free space is checked this often. */
const MEASURE_EVERY_MS = 1_000
/** `freeBytes` starts a new measurement when the last one is older than this. */
const FREE_BYTES_AGE_MS = 10_000
/** If the reserve is 0, a disk stops counting as full once it has this much free space. */
const FREE_BYTES_MIN = 1024 * 1024
/** Deletes may not use this share of the reserve: flushes and merges need it to free space. */
const KEPT_SHARE = 1 / 4
/**
 * Deletes also leave space for their own flush: this many times their size, because a table has
 * long keys again in its index. A flush that lacks space would keep all deletes from freeing any.
 */
const FLUSH_FACTOR = 2
/** On a full disk, a merge may always use this share of the free space for value files. */
const HEADROOM_SHARE = 1 / 4
/** A written byte takes up to this many on disk: it is in the log until its table is complete. */
const WRITE_FACTOR = 2

export interface SpacePorts {
  readonly disk: Disk
  readonly timers: Timers
  readonly clock: Clock
  readonly logger: Logger
}

/**
 * Watches the free space of the disk. The disk counts as full when a write has failed with ENOSPC,
 * or when less than the reserve is free. Then the store accepts no new values. The reserve is for
 * work that frees space: removals (writes of tombstones only) may use most of it, flushes and
 * merges all of it. A full disk is checked every second.
 *
 * The free space above the reserve is *spare*. The store keeps its garbage from using it up:
 *
 * - Merges begin when garbage reaches a share of the spare space (`compaction/garbage.ts`).
 * - A memtable is flushed before its log and its table would exceed the spare space.
 * - The space that a running merge takes from the reserve does not count as used.
 * - Writes slow down if they would use up the spare space faster than merges free it (`Throttle`).
 */
export class DiskSpaceMonitor {
  full = false
  /** The garbage that merges are freeing; 0 while they rest or fail, or if the disk is roomy. */
  freeingBytes = 0
  /** Called when the disk becomes full, and every second while it is. */
  onFull: () => void = () => {}
  /** The space that merges need before they free any. */
  mergeHeadroom: () => MergeHeadroom = () => ({ tableBytes: 0, valueBytes: 0 })
  /** The size of the memtables. */
  unflushedBytes: () => number = () => 0
  /** Whether all memtables are full, so that only a flush makes room for more writes. */
  lacksMemory: () => boolean = () => false
  /** Bytes that removals may still use while the disk is full. */
  private forRemovals = 0
  /** The bytes of the removals since the disk has become full. */
  private removedBytes = 0
  private sinceMeasured = 0
  /** The sum of the bytes passed to `spend`. The last amount may not be on disk yet. */
  private spentBytes = 0
  private lastSpentBytes = 0
  private measuredBytes: number | undefined
  /** The spare space at the last measurement, and when the running merge began. */
  private measured: SpareMark = { spareBytes: Number.POSITIVE_INFINITY, spentBytes: 0 }
  private beforeMerge: SpareMark | undefined
  private measuredMs = Number.NEGATIVE_INFINITY
  private measuring = false
  private closed = false
  private timer: Timer | undefined
  private waiting: (() => void)[] = []

  constructor(
    private readonly directory: string,
    private readonly reserveBytes: number,
    private readonly ports: SpacePorts,
  ) {}

  /** Whether a write of `bytes` bytes is allowed. A removal is a write of tombstones only. */
  takes(bytes: number, isRemoval: boolean): boolean {
    if (!this.full) return true
    // While a failed flush waits for space, removals could only pile up in memory.
    if (this.waiting.length > 0 && this.lacksMemory()) return false
    return isRemoval && bytes <= this.forRemovals
  }

  /** Notes that `bytes` bytes are about to be written. Checks the free space from time to time. */
  spend(bytes: number): void {
    this.sinceMeasured += bytes
    this.spentBytes += bytes
    this.lastSpentBytes = bytes
    this.forRemovals -= bytes
    this.removedBytes = this.full ? this.removedBytes + bytes : 0
    if (this.reserveBytes === 0) return
    if (
      this.sinceMeasured <
      Math.min(MEASURE_EVERY_BYTES_MAX, this.reserveBytes * MEASURE_EVERY_SHARE)
    )
      return
    this.sinceMeasured = 0
    void this.measure()
  }

  /**
   * Free bytes of the disk when last measured; undefined if the file system does not report them.
   * Starts a new measurement if the last one is old.
   */
  get freeBytes(): number | undefined {
    if (this.ports.clock.monotonicMs() - this.measuredMs >= FREE_BYTES_AGE_MS) void this.measure()
    return this.measuredBytes
  }

  /**
   * The space that writes may still take before values are refused. It is negative below the
   * reserve, and infinite if there is no reserve or the free space is unknown.
   */
  get spareBytes(): number {
    return this.leftOf(this.measured)
  }

  /**
   * How far flushes and merges would be behind after a write of `bytes`: the share, 0 to 1, that is
   * missing of the space that will be spare once they have caught up.
   */
  shortfallAfter(bytes: number): number {
    const pendingBytes = this.freeingBytes + this.unflushedBytes()
    const reachableBytes = Math.max(1, this.spareBytes + pendingBytes)
    return Math.min(1, (pendingBytes + WRITE_FACTOR * bytes) / reachableBytes)
  }

  /** Runs a merge, which may use the reserve. It must remove its inputs before it resolves. */
  async whileMerging(merge: () => Promise<void>): Promise<void> {
    this.beforeMerge = { spareBytes: this.spareBytes, spentBytes: this.spentBytes }
    try {
      await merge()
    } finally {
      this.beforeMerge = undefined
    }
  }

  /** How many bytes of values a merge may copy to new files before it frees any space. */
  get headroomBytes(): number {
    const { reserveBytes, full, measuredBytes } = this
    if (measuredBytes === undefined) return full ? 0 : Number.POSITIVE_INFINITY
    if (!full && reserveBytes === 0) return measuredBytes
    if (!full) return this.mergeHeadroom().valueBytes + Math.max(0, this.spareBytes) / 2
    // Leave the part that removals may use, and what the merge needs for its tables.
    const others = reserveBytes * (1 - KEPT_SHARE) + this.mergeHeadroom().tableBytes
    return Math.max(measuredBytes * HEADROOM_SHARE, measuredBytes - others)
  }

  /** Whether the disk is full, or had less than twice its reserve free when last measured. */
  get isLow(): boolean {
    const { full, measuredBytes } = this
    return full || (measuredBytes !== undefined && measuredBytes < 2 * this.reserveNow())
  }

  /** Call it when a write has failed because the disk is full. */
  noteFull(): void {
    this.forRemovals = 0
    this.setFull()
  }

  /** Resolves when the disk has space again, or when this monitor is closed. */
  whenFree(): Promise<void> {
    if (!this.full || this.closed) return Promise.resolve()
    return new Promise((resolve) => this.waiting.push(resolve))
  }

  async measure(): Promise<void> {
    if (this.measuring || this.closed) return
    this.measuring = true
    this.measuredMs = this.ports.clock.monotonicMs()
    const writtenBytes = this.spentBytes - this.lastSpentBytes
    const { beforeMerge } = this
    try {
      const free = await this.ports.disk.freeBytes(this.directory)
      this.measuredBytes = free
      const reserve = this.reserveNow()
      // A merge's own use of the disk is unknown. But the writes since its start are known.
      const withoutMerge = beforeMerge ? this.leftOf(beforeMerge) : Number.NEGATIVE_INFINITY
      const spareBytes = Math.max(free - reserve, Math.min(withoutMerge, free - this.reserveBytes))
      if (reserve > 0) this.measured = { spareBytes, spentBytes: writtenBytes }
      // A disk stays full until its free space is well above the reserve, to avoid flapping.
      const isFull = this.full ? free < Math.max(reserve * 1.25, FREE_BYTES_MIN) : spareBytes < 0
      const keptBytes = (this.reserveBytes || FREE_BYTES_MIN) * KEPT_SHARE
      const leftBytes = free - (this.spentBytes - writtenBytes)
      // Each further removal is in the log, and has to be flushed too.
      const unflushedBytes = Math.min(this.unflushedBytes(), this.removedBytes)
      const besideFlushes = (leftBytes - FLUSH_FACTOR * unflushedBytes) / (1 + FLUSH_FACTOR)
      this.forRemovals = Math.min(leftBytes - keptBytes, besideFlushes)
      if (isFull) this.setFull()
      else this.setFree()
    } catch (error) {
      // If the file system cannot report free space, assume that there is enough until a write
      // fails.
      this.measuredBytes = undefined
      this.measured = { spareBytes: Number.POSITIVE_INFINITY, spentBytes: 0 }
      this.ports.logger.warn('free space unknown', { error: messageOf(error) })
      this.setFree()
    } finally {
      this.measuring = false
    }
  }

  close(): void {
    this.closed = true
    this.timer?.cancel()
    this.release()
  }

  private leftOf({ spareBytes, spentBytes }: SpareMark): number {
    return spareBytes - WRITE_FACTOR * (this.spentBytes - spentBytes)
  }

  /**
   * The free space below which values are refused. This may exceed the configured reserve, because
   * merges need working space, and deletes free no space until a merge has run.
   */
  private reserveNow(): number {
    const { reserveBytes } = this
    if (reserveBytes === 0) return 0
    const { tableBytes, valueBytes } = this.mergeHeadroom()
    return Math.max(reserveBytes, reserveBytes * (1 - KEPT_SHARE) + tableBytes + valueBytes)
  }

  private setFull(): void {
    const wasFull = this.full
    this.full = true
    if (!wasFull) {
      this.ports.logger.error('the disk is full: only deletes are taken until there is room', {
        directory: this.directory,
        freeBytesNeeded: this.reserveNow(),
      })
    }
    if (this.closed) return
    if (!wasFull) this.onFull()
    this.timer ??= this.ports.timers.after(MEASURE_EVERY_MS, () => void this.measureAgain())
  }

  private async measureAgain(): Promise<void> {
    this.timer = undefined
    // The last write has ended by now. If a large one still counted, it would keep all deletes out.
    this.lastSpentBytes = 0
    await this.measure()
    // `onFull` may start a measurement, so calling it after every measurement could loop.
    if (this.full && !this.closed) this.onFull()
  }

  private setFree(): void {
    if (!this.full) return
    // Free bytes do not show a quota or a lack of inodes. A flush must prove that there is room.
    if (this.lacksMemory()) {
      this.setFull()
      return
    }
    this.full = false
    this.ports.logger.info('the disk has room: all writes are taken again', {
      directory: this.directory,
    })
    this.release()
  }

  private release(): void {
    const waiting = this.waiting
    this.waiting = []
    for (const resolve of waiting) resolve()
  }
}

/** The spare space at some moment, and the bytes that had been written until then. */
interface SpareMark {
  readonly spareBytes: number
  readonly spentBytes: number
}

/** Bytes that a merge of all data may write before it can release any of its inputs. */
export interface MergeHeadroom {
  /**
   * The sum over all runs of each run's largest table. A merge reads one table of each run at a
   * time, and can remove that table only when all its live cells are in new tables.
   */
  readonly tableBytes: number
  /**
   * Size of the largest value file. A file can only be removed when all its live values have been
   * moved.
   */
  readonly valueBytes: number
}

export function mergeHeadroomOf({
  tables,
  valueFiles,
}: Pick<ManifestState, 'tables' | 'valueFiles'>): MergeHeadroom {
  const largest = new Map<number, number>()
  for (const { info, run } of tables) {
    if (info.kind !== TableKind.data) continue
    largest.set(run, Math.max(largest.get(run) ?? 0, info.bytes))
  }
  let tableBytes = 0
  for (const each of largest.values()) tableBytes += each
  const valueBytes = valueFiles.reduce((most, { bytes }) => Math.max(most, bytes), 0)
  return { tableBytes, valueBytes }
}
