import { type Logger, messageOf, type WorkerHandle } from '@cassiopeia/env'
import type { Compaction } from '../../compaction/picker'
import type { JobResult, MergeJob, MergeProgress, Purged, TableRef } from '../../jobs/job'
import type { ValueFileInfo } from '../../manifest/format'
import { comparePositions, type Position } from '../../table/position'
import {
  isLocalTable,
  revivePosition,
  reviveTableInfo,
  type TableInfo,
  TableKind,
} from '../../table/table-info'
import type { ValueFileId } from '../../values/value-file-id'
import { installMerge, type JobOutcome, type MergeTarget, mayJoin } from './install'
import {
  compressionOf,
  entriesOf,
  type OutputParts,
  outputSettings,
  plainSizeOf,
} from './job-tables'
import { passedMs } from './next-compaction'
import type { PurgeGate } from './purge-gate'
import type { ValueMover } from './value-mover'

/**
 * A merge is small if it reads at most this many memtables of data. Small merges run at half speed,
 * unless there are more than `UNHURRIED_RUNS_MAX` sorted runs.
 */
const SMALL_MERGE_MEMTABLES = 4
const UNHURRIED_RUNS_MAX = 6

export type MergeCompaction = Extract<Compaction, { type: 'merge' }>

/** Totals since the store was opened. */
export interface CompactionCounts {
  compactions: number
  bytesCompacted: number
  /** Absent until the first merge has ended. */
  workedMs?: number
  /** Tombstones purged, plus expired values that were purged without becoming tombstones. */
  tombstonesPurged: number
}

export interface MergerParts extends OutputParts {
  readonly logger: Logger
  readonly worker: WorkerHandle
  readonly mover: ValueMover
  readonly counts: CompactionCounts
  /** Approves purges. If undefined, expired values are not purged, but become tombstones. */
  readonly gate: PurgeGate | undefined
  /** Whether a caller waits for the merge. */
  readonly isRequested: boolean
  /** Whether the disk is short of space. See `MergeJob.awaitsInstalls`. Default false. */
  readonly isTight?: boolean
  readonly onProgress: () => void
}

/** Thrown when `PurgeGate` refuses a merge's purges. The outputs installed so far remain. */
export class PurgeRefused extends Error {}

/** Runs one merge of data tables on a worker, and installs its outputs as they come. */
export class Merger {
  /** The runs that the merge reads or writes. */
  readonly runs: ReadonlySet<number>
  private readonly job: MergeJob
  private readonly target: MergeTarget
  /** The delete tables whose tombstones the merge applies. */
  readonly covers: ReadonlySet<number>
  private readonly written = new UninstalledOutputs()
  private installed: Promise<void> = Promise.resolve()
  /** The installs that wait until one of them removes an input. */
  private readonly deferred: (() => Promise<void>)[] = []
  /** Where each input ends that has not been removed yet. */
  private ends: readonly Position[]
  private deleteRun: number | undefined

  constructor(
    private readonly parts: MergerParts,
    { inputs, outputRun, full, isLocal, keepable, moved = [] }: MergeCompaction,
  ) {
    const { tables, settings, mover, gate } = parts
    const reached = isLocal ? tables.state.tables.filter(isLocalTable) : tables.state.tables
    const covers = reached.filter(
      ({ info }) => info.kind === TableKind.tombstones && !tables.damage.tables.has(info.number),
    )
    const entries = entriesOf(tables, inputs)
    const refs = tables.refs(entries)
    this.job = {
      ...outputSettings(parts, refs, compressionOf(settings, refs, full)),
      type: 'merge',
      inputs: refs,
      covers: tables.refs(covers),
      keepable,
      awaitsInstalls: parts.isTight === true,
      workShare: this.workShare(refs),
      nowMs: passedMs(parts),
      purging: gate?.begin(inputs),
      values: mover.planFor(refs, moved),
      bytesPerSecondMax: settings.compactionBytesPerSecondMax,
    }
    const joins = outputRun !== 'new' && mayJoin(tables.state, outputRun, inputs)
    const run = joins ? outputRun : tables.takeRun()
    this.target = { run, inputs: new Set(inputs), full, applied: undefined }
    this.ends = entries.map(({ info }) => info.last)
    this.covers = new Set(covers.map(({ info }) => info.number))
    this.runs = new Set([run, ...entries.map((entry) => entry.run)])
  }

  /** Call this right after the constructor. @throws the errors of the job; `PurgeRefused`. */
  async run(): Promise<void> {
    const { worker, tables, counts } = this.parts
    try {
      let resume = (): void => {}
      const onStart = (send: (message: unknown) => void) => {
        resume = () => send(true)
      }
      const onProgress = (message: unknown) => {
        const installed = this.install(message as MergeProgress)
        if (this.job.awaitsInstalls) installed.then(() => tables.removed()).then(resume, resume)
      }
      const result = (await worker.run(this.job, { onStart, onProgress })) as JobResult
      counts.bytesCompacted += result.bytesWritten
      counts.workedMs = (counts.workedMs ?? 0) + result.workedMs
      await this.install({ ...result, upTo: undefined }, this.target.full ? this.covers : undefined)
    } catch (error) {
      // A failed install cancels the job. In that case, report the install's error instead.
      await this.installed
      throw error
    } finally {
      await tables.discard(this.written.outcome)
    }
  }

  /**
   * Installs the outputs of one progress message, after those of all earlier messages. Stops at the
   * first failure: an install releases inputs, which is safe only if no earlier output is missing.
   *
   * Outputs are installed only once they replace a whole input. Until then they are copies, which
   * would take the disk's last space for good if the rest of the merge did not fit.
   */
  private install(message: MergeProgress, applied?: ReadonlySet<number>): Promise<void> {
    const { tables, worker, counts, onProgress } = this.parts
    const outcome = { infos: message.tables.map(reviveTableInfo), valueFiles: message.valueFiles }
    this.written.add(outcome)
    const upTo = message.upTo === undefined ? undefined : revivePosition(message.upTo)
    const inputs = new Set(this.target.inputs)
    for (const table of message.kept ?? []) inputs.delete(table)
    const target = { ...this.target, inputs, applied }
    this.deferred.push(async () => {
      if (message.purged > 0) await this.admit(message)
      await tables.edit(
        (state) => installMerge(state, outcome, upTo, target, this.takeDeleteRun),
        onProgress,
      )
      this.written.remove(outcome)
      counts.tombstonesPurged += message.purged
    })
    const ends = this.ends.filter((end) => upTo !== undefined && comparePositions(end, upTo) > 0)
    if (ends.length > 0 && ends.length === this.ends.length) return this.installed
    this.ends = ends
    for (const step of this.deferred.splice(0)) this.installed = this.installed.then(step)
    this.installed.catch(() => worker.cancel())
    return this.installed
  }

  /**
   * All delete tables that one merge writes share a run, since they do not overlap. The merge
   * writes one delete table per data table, and that many runs would slow down reads and writes.
   */
  private readonly takeDeleteRun = (): number => {
    this.deleteRun ??= this.parts.tables.takeRun()
    return this.deleteRun
  }

  /** @throws PurgeRefused if `gate` refuses or fails. The next merge then purges nothing. */
  private async admit(purged: Purged): Promise<void> {
    const { gate, logger } = this.parts
    try {
      if (await gate?.admits(purged)) return
    } catch (error) {
      logger.warn('expired values not purged', { error: messageOf(error) })
    }
    throw new PurgeRefused()
  }

  /** The share of the time that the merge may work. Small merges leave half to other work. */
  private workShare(inputs: readonly TableRef[]): number {
    const { tables, settings, isRequested } = this.parts
    const runs = new Set(tables.state.tables.map(({ run }) => run)).size
    const isSmall = plainSizeOf(inputs) <= settings.memtableBytes * SMALL_MERGE_MEMTABLES
    return isSmall && !isRequested && runs <= UNHURRIED_RUNS_MAX ? 1 / 2 : 1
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
