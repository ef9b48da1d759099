import {
  type Clock,
  isDiskFull,
  type Logger,
  messageOf,
  Sleeper,
  systemCode,
  type Timers,
  type WorkerHandle,
} from '@cassiopeia/env'
import { compareStamps } from '@cassiopeia/protocol'
import type { Compaction } from '../../compaction/picker'
import { PurgeTimes } from '../../delete-log/purge-times'
import { SYNC_FAILED } from '../../file-operations'
import type {
  JobResult,
  MergeJob,
  MergeProgress,
  PurgeJob,
  TableRef,
  VerifyJob,
  VerifyResult,
} from '../../jobs/job'
import type { ManifestTable, ValueFileInfo } from '../../manifest/format'
import type { StoreSettings } from '../../options'
import {
  type BlockCompression,
  plainBytes,
  revivePosition,
  reviveTableInfo,
  type TableInfo,
  TableKind,
} from '../../table/table-info'
import type { ValueFileId } from '../../values/value-file-id'
import type { DiskSpaceMonitor } from '../budgets/disk-space'
import { smallestStamp } from '../stamps'
import type { TableSet } from '../versions/table-set'
import { CompactionTimer } from './compaction-timer'
import { installMerge, type JobOutcome, mayJoin, replaceDeletes } from './install'
import { fullCompaction, nextCompaction, passedMs, untilExpiryMs } from './next-compaction'
import { ValueMover } from './value-mover'

/**
 * A merge is small if it reads at most this many memtables of data. Small merges run at half speed,
 * unless there are more than `UNHURRIED_RUNS_MAX` sorted runs.
 */
const SMALL_MERGE_MEMTABLES = 4
const UNHURRIED_RUNS_MAX = 6
/** Compaction waits this long after a failure. */
const RETRY_MS = 1_000
/** Table numbers reserved for one job. */
const NUMBERS_PER_JOB = 1_000_000
/**
 * A merge of all data writes about this many tables. It releases its inputs table by table, so more
 * tables need less extra space. But small tables need many files for little gain, hence the limits.
 */
const TABLES_PER_MERGE = 32
const TABLE_BYTES_MIN = 2 * 1024 * 1024
const TABLE_BYTES_MAX = 1024 * 1024 * 1024

export interface CompactorParts {
  readonly settings: StoreSettings
  readonly directory: string
  readonly timers: Timers
  readonly clock: Clock
  readonly logger: Logger
  readonly worker: WorkerHandle
  readonly tables: TableSet
  readonly space: DiskSpaceMonitor
  /** The smallest stamp of any cell in memory; undefined without cells. */
  readonly memoryMinStamp: () => Buffer | undefined
  /** The bytes of all writes so far. */
  readonly bytesTaken: () => number
  readonly onProgress: () => void
  readonly onFailed: (cause: unknown) => void
}

/** Merges tables in the background, one job at a time. `compaction/picker` decides which. */
export class Compactor {
  compactions = 0
  bytesCompacted = 0
  tombstonesPurged = 0
  private running: Promise<void> | undefined
  /**
   * Whether `wake` was called while `run` was busy. It may have missed the new work, so it is
   * called again.
   */
  private again = false
  private closed = false
  /** The pause after a failure. */
  private readonly rest: Sleeper
  /** Delete tables from which a job could purge nothing. They stay here until something changes. */
  private readonly tried = new Set<number>()
  /** Counts the calls of `proofsMoved`. */
  private proofChanges = 0
  /** The smallest stamp of any cell that was flushed during the current purge job. */
  private flushedMinStamp: Buffer | undefined
  private readonly mover: ValueMover
  private readonly timer: CompactionTimer
  private readonly requests: CompactionRequest[] = []

  constructor(private readonly parts: CompactorParts) {
    this.mover = new ValueMover(parts)
    this.rest = new Sleeper(parts.timers)
    const { memtableBytes } = parts.settings
    this.timer = new CompactionTimer({ ...parts, memtableBytes, wake: () => this.wake() })
  }

  /** Looks for something to merge. */
  wake(): void {
    if (this.closed) return
    if (this.running !== undefined) {
      this.again = true
      return
    }
    this.running = this.run().finally(() => {
      this.running = undefined
      if (!this.again) return
      this.again = false
      this.wake()
    })
  }

  /** Looks for merges that free space, because the disk is full. */
  freeSpace(): void {
    // A running merge checks the disk itself when it ends. Waking it each time would make it run
    // for ever.
    if (this.running === undefined) this.wake()
  }

  /** Notes that cells with stamps from `minStamp` on were just flushed. */
  noteFlushed(minStamp: Buffer | undefined): void {
    this.flushedMinStamp = smallestStamp([this.flushedMinStamp, minStamp])
  }

  /** Tombstones that could not be purged before may be purgeable now. */
  proofsMoved(): void {
    this.proofChanges += 1
    this.tried.clear()
    this.wake()
  }

  /** Called after partitions were dropped, which may make tables worth a merge. */
  dropped(): void {
    for (const { entry, hidden } of this.parts.tables.version.tables) {
      if (hidden !== undefined) this.tried.delete(entry.info.number)
    }
    this.mover.dropped()
    this.wake()
  }

  /**
   * Merges all data and moves all large values, as many at a time as fit on the disk. Then purges
   * tombstones.
   * @throws the first error of these jobs.
   */
  async compactAll(): Promise<void> {
    const files = this.parts.tables.state.valueFiles.map(({ file }) => file)
    const moved = new Set(files)
    do await this.force('merge', moved)
    while (moved.size > 0 && !this.closed)
    if (!this.closed) this.mover.checkMovedToTables(files)
    await this.force('purge')
  }

  /** Reads all tables completely, after the running job. */
  async verify(): Promise<VerifyResult> {
    const { tables, worker, directory, settings } = this.parts
    const { version } = tables
    version.retain()
    try {
      const job: VerifyJob = {
        type: 'verify',
        directory,
        values: tables.values.directories,
        tables: tables.refs(tables.state.tables),
        bytesPerSecondMax: settings.compactionBytesPerSecondMax,
      }
      const result = (await worker.run(job)) as VerifyResult
      for (const damage of result.damages) tables.quarantine(damage)
      return result
    } finally {
      version.release()
    }
  }

  /** Starts no more jobs, and cancels the running one. */
  halt(): void {
    this.closed = true
    this.timer.cancel()
    for (const { answer } of this.requests.splice(0)) answer()
    this.rest.wake()
    this.parts.worker.cancel()
  }

  async close(): Promise<void> {
    this.halt()
    await this.running
    await this.parts.worker.close()
  }

  private async force(type: Compaction['type'], moved = new Set<ValueFileId>()): Promise<void> {
    if (this.closed) return
    const request: CompactionRequest = { type, moved, error: undefined, answer: () => {} }
    const answered = new Promise<void>((resolve) => {
      request.answer = resolve
    })
    this.requests.push(request)
    this.wake()
    this.rest.wake()
    await answered
    if (request.error !== undefined) throw request.error
  }

  private async run(): Promise<void> {
    for (;;) {
      await this.mover.measure()
      if (this.closed) return
      const request = this.requests[0]
      const { parts, mover, tried } = this
      const compaction =
        request === undefined
          ? nextCompaction({ ...parts, mover, tried }, this.timer.takeQuiet())
          : fullCompaction({ ...parts, mover }, request.type, request.moved)
      let isAnswered = request !== undefined
      try {
        if (compaction !== undefined) await this.perform(compaction)
        else if (request === undefined) return this.setTimer()
        if (compaction?.type === 'merge') {
          for (const file of compaction.moved ?? []) request?.moved.delete(file)
        }
      } catch (error) {
        // Damaged tables are quarantined now, so try again without them.
        isAnswered = request !== undefined && !isDamage(error)
        if (isAnswered) request!.error = error
        if (!(await this.recoverFrom(error))) return
      } finally {
        if (isAnswered) this.requests.shift()?.answer()
      }
    }
  }

  /** Sets the timer for work that may become due without another flush. */
  private setTimer(): void {
    const { parts, mover, tried, timer } = this
    if (nextCompaction({ ...parts, mover, tried }, true) !== undefined) timer.countWrites()
    else timer.awaitExpiry(untilExpiryMs(parts))
  }

  /** @returns whether compaction continues after an error. */
  private async recoverFrom(error: unknown): Promise<boolean> {
    if (this.closed) return false
    const { logger, space, tables, onFailed } = this.parts
    const code = systemCode(error)
    logger.warn('compaction failed', { error: messageOf(error) })
    if (code === SYNC_FAILED || code === 'CASSIO_INTERNAL') {
      onFailed(error)
      return false
    }
    if (tables.quarantineThrown(error)) return true
    if (isDiskFull(error)) space.noteFull()
    if (this.requests.length > 0) return true
    await this.rest.sleep(RETRY_MS)
    return true
  }

  private async perform(compaction: Compaction): Promise<void> {
    const { logger, clock } = this.parts
    const startedMs = clock.monotonicMs()
    const { type, inputs, reason } = compaction
    if (compaction.type === 'merge') await this.merge(compaction)
    else await this.purge(compaction.inputs)
    this.compactions += 1
    const durationMs = Math.round(clock.monotonicMs() - startedMs)
    logger.debug('compacted', { type, tables: inputs.length, reason, durationMs })
    this.parts.onProgress()
  }

  /**
   * The share of the time in which a merge may work: half for small ones that are not urgent, which
   * leaves processors to others.
   */
  private workShare(inputs: readonly TableRef[]): number {
    const { tables, settings } = this.parts
    const runs = new Set(tables.state.tables.map(({ run }) => run)).size
    const isUrgent = this.requests.length > 0 || runs > UNHURRIED_RUNS_MAX
    return isUrgent || plainSizeOf(inputs) > settings.memtableBytes * SMALL_MERGE_MEMTABLES
      ? 1
      : 1 / 2
  }

  private async merge({ inputs, outputRun, full, moved = [] }: MergeCompaction): Promise<void> {
    const { tables, worker, settings } = this.parts
    const covers = tables.state.tables.filter(
      ({ info }) => info.kind === TableKind.tombstones && !tables.damage.tables.has(info.number),
    )
    const refs = tables.refs(this.entries(inputs))
    const job: MergeJob = {
      ...this.outputSettings(refs, compressionOf(settings, refs, full)),
      type: 'merge',
      inputs: refs,
      covers: tables.refs(covers),
      workShare: this.workShare(refs),
      nowMs: passedMs(this.parts),
      values: this.mover.planFor(plainSizeOf(refs), moved),
      bytesPerSecondMax: settings.compactionBytesPerSecondMax,
    }
    const target = {
      run:
        outputRun === 'new' || !mayJoin(tables.state, outputRun, inputs)
          ? tables.takeRun()
          : outputRun,
      inputs: new Set(inputs),
      full,
    }
    const written = new UninstalledOutputs()
    // Install the outputs in order, and stop at the first failure. Each step releases inputs, which
    // is safe only if the outputs of all earlier steps are installed.
    let installed = Promise.resolve()
    const install = (message: MergeProgress, applied?: ReadonlySet<number>) => {
      const infos = message.tables.map(reviveTableInfo)
      const outcome = { infos, valueFiles: message.valueFiles }
      written.add(outcome)
      const upTo = message.upTo === undefined ? undefined : revivePosition(message.upTo)
      installed = installed.then(async () => {
        await tables.edit(
          (state) => installMerge(state, outcome, upTo, { ...target, applied }, tables.takeRun),
          this.parts.onProgress,
        )
        written.remove(outcome)
      })
      installed.catch(() => worker.cancel())
      return installed
    }
    try {
      const onProgress = (message: unknown) => void install(message as MergeProgress)
      const result = (await worker.run(job, { onProgress })) as JobResult
      this.bytesCompacted += result.bytesWritten
      const applied = full ? new Set(covers.map(({ info }) => info.number)) : undefined
      await install({ ...result, upTo: undefined }, applied)
      if (full) this.tried.clear()
      this.mover.emptied(moved)
    } catch (error) {
      await installed.catch((cause: unknown) => {
        // This failure is why the job was cancelled, so report it instead.
        throw cause
      })
      throw error
    } finally {
      await tables.discard(written.outcome)
    }
  }

  private async purge(inputs: readonly number[]): Promise<void> {
    const { tables, settings, worker, memoryMinStamp } = this.parts
    const entries = this.entries(inputs)
    const refs = tables.refs(entries)
    const { proofChanges } = this
    this.flushedMinStamp = undefined
    const job: PurgeJob = {
      ...this.outputSettings(refs, settings.compression),
      type: 'purge',
      inputs: refs,
      data: tables.refs(tables.state.tables.filter(({ info }) => info.kind === TableKind.data)),
      proofs: settings.proof.proofs(),
      memtableMinStamp: memoryMinStamp(),
    }
    const result = (await worker.run(job)) as JobResult
    this.bytesCompacted += result.bytesWritten
    const infos = result.tables.map(reviveTableInfo)
    const outcome = { infos, valueFiles: [] }
    const { purgedMaxStamp, purgeTimes } = result
    try {
      if (purgeTimes !== undefined) await settings.proof.beforePurge?.(new PurgeTimes(purgeTimes))
    } catch (error) {
      await tables.discard(outcome)
      throw error
    }
    // If a cell that is as old as a purged tombstone has arrived meanwhile, a deleted value could
    // reappear. Then discard the output.
    const arrived = smallestStamp([this.flushedMinStamp, memoryMinStamp()])
    if (
      purgedMaxStamp !== undefined &&
      arrived !== undefined &&
      compareStamps(arrived, 0, Buffer.from(purgedMaxStamp), 0) <= 0
    ) {
      this.noteTried(inputs, proofChanges)
      await tables.discard(outcome)
      return
    }
    const applied = entries.every((entry) => entry.applied)
    try {
      await tables.edit(
        (state) => replaceDeletes(state, new Set(inputs), infos, tables.takeRun(), applied),
        this.parts.onProgress,
      )
    } catch (error) {
      await tables.discard(outcome)
      throw error
    }
    this.tombstonesPurged += result.purged
    this.noteTried(
      infos.map(({ number }) => number),
      proofChanges,
    )
  }

  /**
   * Remembers that a purge job could purge nothing more, unless proofs have moved since it began.
   */
  private noteTried(numbers: readonly number[], proofChanges: number): void {
    if (proofChanges !== this.proofChanges) return
    for (const number of numbers) this.tried.add(number)
  }

  private outputSettings(refs: readonly TableRef[], compression: BlockCompression) {
    const { settings, directory, tables, clock } = this.parts
    const { blockBytes, filterBitsPerKey } = settings
    const share = Math.ceil(sizeOf(refs) / TABLES_PER_MERGE)
    const tableBytes =
      settings.tableBytes || Math.min(TABLE_BYTES_MAX, Math.max(TABLE_BYTES_MIN, share))
    return {
      directory,
      settings: { blockBytes, filterBitsPerKey, compression, tableBytes },
      firstNumber: tables.takeNumbers(NUMBERS_PER_JOB),
      createdMs: clock.wallMs(),
    }
  }

  private entries(numbers: readonly number[]): ManifestTable[] {
    const wanted = new Set(numbers)
    return this.parts.tables.state.tables.filter(({ info }) => wanted.has(info.number))
  }
}

/** The files that a merge has written and the manifest does not name yet. */
class UninstalledOutputs {
  private readonly infos = new Set<TableInfo>()
  private readonly files = new Map<ValueFileId, ValueFileInfo>()

  get outcome(): JobOutcome {
    return { infos: [...this.infos], valueFiles: [...this.files.values()] }
  }

  add({ infos, valueFiles }: JobOutcome): void {
    for (const info of infos) this.infos.add(info)
    for (const file of valueFiles) this.files.set(file.file, file)
  }

  remove({ infos, valueFiles }: JobOutcome): void {
    for (const info of infos) this.infos.delete(info)
    for (const { file } of valueFiles) this.files.delete(file)
  }
}

/** A compaction that a caller has requested, and its error. */
interface CompactionRequest {
  readonly type: Compaction['type']
  /** Value files that are still to be emptied. */
  readonly moved: Set<ValueFileId>
  error: unknown
  /** Resolves the caller's promise. */
  answer: () => void
}

function sizeOf(refs: readonly TableRef[]): number {
  return refs.reduce((sum, { info }) => sum + info.bytes, 0)
}

function plainSizeOf(refs: readonly TableRef[]): number {
  return refs.reduce((sum, { info }) => sum + plainBytes(info), 0)
}

/**
 * A merge compresses if it writes the bottom run. So does one with a compressed input, such as a
 * part of that run, because the space that is kept free for merges assumes that no data grows.
 */
function compressionOf(
  { compression, compressBottomRun }: StoreSettings,
  inputs: readonly TableRef[],
  full: boolean,
): BlockCompression {
  if (compression !== 'none' || !compressBottomRun) return compression
  return full || plainSizeOf(inputs) > sizeOf(inputs) ? 'sampled' : 'none'
}

function isDamage(error: unknown): boolean {
  const { table } = error as { table?: unknown }
  return systemCode(error) === 'CASSIO_CORRUPT' && table !== undefined
}

type MergeCompaction = Extract<Compaction, { type: 'merge' }>
