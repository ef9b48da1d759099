import {
  backoffMs,
  type Clock,
  isDiskFull,
  type Logger,
  messageOf,
  sleep,
  systemCode,
  type Timers,
  type WorkerHandle,
} from '@cassiopeia/env'
import type { SegmentSize } from '../../commit-log/writer'
import { SYNC_FAILED } from '../../file-operations'
import type { FlushJob, JobResult, LoggedValues } from '../../jobs/job'
import { isWritable } from '../../manifest/writable-level'
import type { StoreSettings } from '../../options'
import { reviveTableInfo } from '../../table/table-info'
import type { DiskSpaceMonitor } from '../budgets/disk-space'
import { installFlush, type JobOutcome } from '../compact/install'
import type { MemtableWithLog } from '../memtable-with-log'
import type { CellCache } from '../read/cell-cache'
import { warmCache } from '../read/warm-cache'
import type { TableSet } from '../versions/table-set'
import type { Throttle } from '../write/throttle'
import type { MemtableRewriter } from './memtable-rewriter'
import { type StagingMemory, stageMemtable } from './staging'

/** The store fails after this many errors in a row, not counting those of a full disk. */
const ATTEMPTS_MAX = 5
const RETRY_MS = 100
/** Table numbers for one flush: a table of values and one of tombstones. */
const NUMBERS_PER_FLUSH = 2
/**
 * A flush is paced to take this share of the time that its memtable took to fill. The flush job
 * pauses to stretch its work, but works at least `WORK_SHARE_MIN` of the time.
 */
const FILL_SHARE = 0.3
const WORK_SHARE_MIN = 0.25
/** A flush caches its cells if there were this many reads per key since the previous flush. */
const READS_SHARE = 1 / 8

export interface FlusherParts {
  readonly settings: StoreSettings
  readonly directory: string
  readonly timers: Timers
  readonly clock: Clock
  readonly logger: Logger
  readonly worker: WorkerHandle
  readonly tables: TableSet
  readonly space: DiskSpaceMonitor
  readonly throttle: Throttle
  readonly memtables: MemtableWithLog[]
  readonly staging: StagingMemory
  /** Allocates memory that is shared with the threads. */
  readonly allocate: (bytes: number) => Uint8Array
  readonly cells: CellCache
  /** The store's number of reads so far. */
  readonly reads: () => number
  readonly rewriter: MemtableRewriter
  /** The first log segment that is still needed once the oldest memtable is flushed. */
  readonly logFirstAfterOldest: () => number
  /** The existing segments from `from` to below `to`. */
  readonly segments: (from: number, to: number) => readonly SegmentSize[]
  /** Makes everything in the log durable. */
  readonly syncLog: () => Promise<void>
  readonly findMissingSegment: () => Promise<string | undefined>
  /** Called synchronously when the store replaces a memtable by the tables of `outcome`. */
  readonly onSwapped: (mem: MemtableWithLog, outcome: JobOutcome) => void
  /** Called when the log segments below `logFirst` are no longer needed. */
  readonly onFlushed: (logFirst: number) => Promise<void>
  /** Called when the flush no longer holds the memtable's memory. */
  readonly onReleased: () => void
  readonly onFailed: (cause: unknown) => void
}

const NOTHING: JobOutcome = Object.freeze({ infos: [], valueFiles: [] })

/** Writes full memtables to tables, one at a time, the oldest first. */
export class Flusher {
  flushes = 0
  /** Memtables whose live cells were copied to the next memtable, instead of being flushed. */
  rewrites = 0
  bytesFlushed = 0
  workedMs = 0
  private running: Promise<void> | undefined
  private lastBegunMs: number
  private readsBefore = 0
  /** How many callers wait for their cells to be in tables. */
  private awaited = 0
  /** A flag shared with the flush job: nonzero tells the job to stop pausing. */
  private readonly hurry: Uint8Array
  /** Set if `wake` was called during `run`, which may have missed the new work and must repeat. */
  private again = false
  private closed = false
  private waiters: { readonly mem: MemtableWithLog; readonly resolve: () => void }[] = []

  constructor(private readonly parts: FlusherParts) {
    this.lastBegunMs = parts.clock.monotonicMs()
    this.hurry = parts.allocate(1)
  }

  /** Looks for a memtable to flush. */
  wake(): void {
    if (this.closed || !isWritable(this.parts.tables.state)) return
    this.hurryWhereNeeded()
    if (this.running !== undefined) {
      this.again = true
      return
    }
    this.running = this.run().finally(() => {
      this.running = undefined
      for (const { resolve } of this.waiters.splice(0)) resolve()
      if (!this.again) return
      this.again = false
      this.wake()
    })
  }

  /**
   * Resolves when `mem` is flushed, or when flushing has failed or been closed. It does not wait
   * for later memtables, because under load there may always be one.
   */
  async attempt(mem: MemtableWithLog): Promise<void> {
    this.wake()
    if (this.running === undefined) return
    await new Promise<void>((resolve) => this.waiters.push({ mem, resolve }))
  }

  /** Runs `action`. Meanwhile, every full memtable is written to tables, at full speed. */
  async intoTables(action: () => Promise<void>): Promise<void> {
    this.awaited += 1
    this.hurryWhereNeeded()
    try {
      await action()
    } finally {
      this.awaited -= 1
    }
  }

  /** Whether to flush at once: a caller needs tables, the disk is full, or the store is closing. */
  get isUrgent(): boolean {
    return this.awaited > 0 || this.closed || this.parts.space.full
  }

  /** Starts no more flushes, and cancels the running one. */
  halt(): void {
    this.closed = true
    this.parts.rewriter.wakeIfDue()
    this.parts.worker.cancel()
  }

  async close(): Promise<void> {
    this.halt()
    await this.running
    await this.parts.worker.close()
  }

  private async run(): Promise<void> {
    const { memtables, space, timers, logger, onFailed } = this.parts
    let attempts = 0
    while (memtables.length > 1 && !this.closed) {
      try {
        const oldest = memtables[0]!
        await this.flush(oldest)
        for (const { mem, resolve } of this.waiters) if (mem === oldest) resolve()
        this.waiters = this.waiters.filter(({ mem }) => mem !== oldest)
        attempts = 0
      } catch (error) {
        if (this.closed) return
        attempts += 1
        logger.warn('flush failed', { error: messageOf(error), attempts })
        if (isDiskFull(error)) {
          space.noteFull()
          void space.whenFree().then(() => this.wake())
          return
        }
        if (attempts === ATTEMPTS_MAX || systemCode(error) === SYNC_FAILED) {
          onFailed(error)
          return
        }
        // The flush reads large values from the log, and that read may be what failed. The memtable
        // has these values too, so take them from the memtable next time.
        memtables[0]!.locations.clear()
        await sleep(timers, backoffMs(attempts, RETRY_MS, Number.POSITIVE_INFINITY))
      }
    }
  }

  /** Caches the flushed cells if the store had many reads, as they will probably be read soon. */
  private async warmCacheIfRead({ memtable }: MemtableWithLog): Promise<void> {
    const { reads, cells, timers, memtables, tables } = this.parts
    const readsSince = reads() - this.readsBefore
    this.readsBefore = reads()
    if (readsSince < memtable.keys * READS_SHARE) return
    const tablesMaxStampMs = () => tables.version.maxStampMs
    await warmCache({ cells, timers, memtables, tablesMaxStampMs })
  }

  /** Tells the flush to stop pausing if the next memtable or a caller is waiting for it. */
  private hurryWhereNeeded(): void {
    this.hurry[0] = this.parts.memtables.length > 2 || this.awaited > 0 ? 1 : 0
    this.parts.rewriter.wakeIfDue()
  }

  /** The share of the time that a flush should work, if it starts now with `bytes` bytes. */
  private workShare(bytes: number): number {
    const { clock, throttle } = this.parts
    const nowMs = clock.monotonicMs()
    const filledMs = nowMs - this.lastBegunMs
    this.lastBegunMs = nowMs
    this.hurryWhereNeeded()
    const share = throttle.flushMs(bytes) / (filledMs * FILL_SHARE)
    return Math.min(1, Math.max(WORK_SHARE_MIN, share))
  }

  private async flush(mem: MemtableWithLog): Promise<void> {
    const { timers, rewriter, logger, clock, throttle } = this.parts
    // The log may still be writing the memtable's last batch.
    while (mem.batches > 0) {
      await sleep(timers, 1)
      // After a failure the batches may never end. The log has all acknowledged cells.
      if (this.closed) return
    }
    const bytes = mem.usedBytes
    const { keys } = mem.memtable
    const begunMs = clock.monotonicMs()
    if (keys === 0) {
      await this.release(mem, NOTHING)
      return
    }
    if (await rewriter.rewrite(mem)) {
      await this.release(mem, NOTHING)
      this.rewrites += 1
      const durationMs = Math.round(clock.monotonicMs() - begunMs)
      logger.debug('memtable rewritten', { bytes, keys, durationMs })
      return
    }
    // The rewriter may have waited until the store was closed. The log has all cells.
    if (this.closed) return
    const { restedMs, ...outcome } = await this.writeTables(mem, this.workShare(bytes))
    await this.warmCacheIfRead(mem)
    await this.release(mem, outcome)
    this.flushes += 1
    const durationMs = clock.monotonicMs() - this.lastBegunMs
    throttle.flushed(bytes, durationMs - restedMs)
    logger.debug('flushed', { bytes, keys, durationMs: Math.round(durationMs) })
  }

  private async writeTables(
    mem: MemtableWithLog,
    workShare: number,
  ): Promise<JobOutcome & { restedMs: number }> {
    const { settings, directory, tables, clock, worker, timers, staging } = this.parts
    // A table must not refer to values in a segment that was deleted.
    if (mem.locations.count > 0 && (await this.parts.findMissingSegment())) mem.locations.clear()
    const job: FlushJob = {
      type: 'flush',
      workShare,
      hurry: this.hurry,
      directory,
      settings: {
        blockBytes: settings.blockBytes,
        filterBitsPerKey: settings.filterBitsPerKey,
        beginnings: settings.beginnings,
        compression: settings.compression,
        // A memtable's cells always fit into one table.
        tableBytes: Number.MAX_SAFE_INTEGER,
      },
      // Local partitions get their own tables.
      firstNumber: tables.takeNumbers(NUMBERS_PER_FLUSH * (mem.memtable.localKeys > 0 ? 2 : 1)),
      createdMs: clock.wallMs(),
      memtable: await stageMemtable(mem, staging, timers),
      values: this.loggedValues(mem),
    }
    try {
      const begunMs = clock.monotonicMs()
      const result = (await worker.run(job)) as JobResult
      this.bytesFlushed += result.bytesWritten
      this.workedMs += result.workedMs
      const restedMs = Math.max(0, clock.monotonicMs() - begunMs - result.workedMs)
      const { valueFiles } = result
      // The manifest is about to refer to log segments, which some sync modes have not synced yet.
      if (valueFiles.length > 0) await this.parts.syncLog()
      return { infos: result.tables.map(reviveTableInfo), valueFiles, restedMs }
    } finally {
      staging.reset()
    }
  }

  private loggedValues({ locations, firstSegment }: MemtableWithLog): LoggedValues | undefined {
    const { tables, segments, logFirstAfterOldest } = this.parts
    if (locations.count === 0 || firstSegment === undefined) return undefined
    const { directories } = tables.values
    const ofMemtable = segments(firstSegment, logFirstAfterOldest())
    return { directories, locations: locations.image(), segments: ofMemtable }
  }

  /**
   * Releases the oldest memtable and its segments. Its cells are in the tables of `outcome`, or in
   * newer memtables.
   */
  private async release(mem: MemtableWithLog, outcome: JobOutcome): Promise<void> {
    const { tables, memtables, onSwapped, onFlushed, onReleased } = this.parts
    const logFirst = this.parts.logFirstAfterOldest()
    try {
      await tables.edit(
        (state) => installFlush(state, outcome, logFirst, tables.takeRun),
        () => {
          memtables.shift()
          this.forgetHidden(outcome)
          onSwapped(mem, outcome)
        },
      )
    } catch (error) {
      await tables.discard(outcome)
      throw error
    }
    await onFlushed(logFirst)
    mem.release()
    onReleased()
  }

  /** Removes from the cache the cells of partitions that were dropped during the flush. */
  private forgetHidden({ infos }: JobOutcome): void {
    const { tables, cells } = this.parts
    for (const { entry, hidden } of tables.version.tables) {
      if (hidden !== undefined && infos.includes(entry.info)) cells.drop(hidden.partitions)
    }
  }
}

export interface FullDiskFlusherParts {
  readonly settings: StoreSettings
  readonly memtables: readonly MemtableWithLog[]
  readonly flush: () => Promise<void>
}

/**
 * Flushes memtables while the disk is full. No values are accepted then, so memtables would never
 * fill up by themselves. A flush frees log segments, and lets merges apply the tombstones.
 */
export class FullDiskFlusher {
  private flushing = false

  constructor(private readonly parts: FullDiskFlusherParts) {}

  /** Called when the disk is full, and regularly while it is. */
  work(): void {
    const { settings, memtables, flush } = this.parts
    const { usedBytes, memtable } = memtables.at(-1)!
    // After a failed flush, a memtable waits for free space. But flushing that memtable may be the
    // only way to free space, so try again.
    const isWaiting = memtables.length > 1
    const isUseful = isWaiting || usedBytes >= settings.memtableBytes || memtable.tombstones > 0
    if (!isUseful || this.flushing) return
    this.flushing = true
    // Errors can be ignored: writers get their own errors, and the flusher tries again when there
    // is space.
    const done = () => {
      this.flushing = false
    }
    flush().then(done, done)
  }
}
