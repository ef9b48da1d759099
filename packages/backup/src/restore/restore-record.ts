import type { Timer } from '@cassiopeia/env'
import {
  BACKUP_TEXT_LENGTH_MAX,
  CassioError,
  isTransient,
  RESTORE_REPORT_MS,
  type RestoreAnswer,
  type RestoreReport,
} from '@cassiopeia/protocol'
import { REPORT } from '../state/backup-state'
import type { Mode } from './changes'
import type { Checkpoint } from './contents-writer'
import type { KeyspacesMark } from './plan-keyspaces'
import type { TablesMark } from './table-choice'
import type { Target } from './target'

/** The state from which a later run continues a restore. */
export interface Position extends Checkpoint, Pick<Mode, 'isBlind'> {
  readonly restoreId: string
  /** Absent if only the default keyspace is written. */
  readonly keyspaces?: KeyspacesMark | undefined
  /** Absent until the restore has begun to fill CQL tables. */
  readonly tables?: TablesMark | undefined
  /** How many files and collections were left out so far (`gapCount`). Absent if it is 0. */
  readonly gaps?: number | undefined
}

export interface Progress {
  readonly position: Position
  /** From 0 to 1. */
  readonly done: number
}

export function formatPosition(position: Position): string {
  const { restoreId, isBlind, fileBytes, after = null, keyspaces, gaps, tables } = position
  const rest: unknown[] = [after, keyspaces?.ids ?? null, keyspaces?.created ?? null, gaps || null]
  if (tables !== undefined) rest.push([tables.ids, tables.partition])
  while (rest.at(-1) === null) rest.pop()
  // `parsePosition` does not accept null for the list `keyspaces.created`, so write [].
  if (rest.length > 2) rest[2] ??= []
  return JSON.stringify([restoreId, isBlind, fileBytes, ...rest])
}

/** @throws CassioError CASSIO_REFUSED. */
export function parsePosition(text: string): Position {
  try {
    const [restoreId, isBlind, fileBytes, after, ids, created = [], gaps, tables] = JSON.parse(text)
    const types = [restoreId, isBlind, fileBytes, after ?? '', ids ?? ''].map((each) => typeof each)
    if (types.join() === 'string,boolean,number,string,string' && Array.isArray(created)) {
      const keyspaces = ids ? { ids, created } : undefined
      return {
        restoreId,
        isBlind,
        fileBytes,
        after: after ?? undefined,
        keyspaces,
        gaps: Number(gaps) || undefined,
        ...(tables && { tables: { ids: String(tables[0]), partition: Number(tables[1]) || 0 } }),
      }
    }
  } catch {
    // The error below says what to do.
  }
  const advice = 'Use the version that began it, or begin again after: cassio restore --cancel'
  throw new CassioError('CASSIO_REFUSED', 'the unfinished restore cannot be continued', { advice })
}

export async function sendReport(target: Target, report: RestoreReport): Promise<RestoreAnswer> {
  return target.noteEpoch(await target.retried(() => sendReportOnce(target, report)))
}

export function sendReportOnce(target: Target, report: RestoreReport): Promise<RestoreAnswer> {
  const { signal, timeoutMs = 0 } = target.request
  const options = { signal, timeoutMs: Math.max(REPORT.timeoutMs, timeoutMs) }
  return target.reports.call('restore-report', report, options)
}

/**
 * Reports the progress of one run of a restore to the cluster, which saves it in the cluster map.
 * If a report gets lost, the next run only repeats some work. If the cluster refuses a report,
 * another run has taken over, so this run ends.
 */
export class ProgressReporter {
  private timer: Timer | undefined
  private isClosed = false

  /** @param position The position at which the run has begun. */
  constructor(
    private readonly target: Target,
    private readonly run: string,
    private position: string,
    private readonly read: () => Progress,
    private readonly everyMs: number = RESTORE_REPORT_MS,
  ) {
    this.schedule()
  }

  /** Reports now, even after `target.end`. It never rejects. */
  async report(timeoutMs: number = RESTORE_REPORT_MS): Promise<void> {
    const { target, run } = this
    const { position, done } = this.read()
    const text = formatPosition(position)
    // A position contains a key, so it may be too long to save. If so, resend the previous one.
    if (text.length <= BACKUP_TEXT_LENGTH_MAX) this.position = text
    const report: RestoreReport = { action: 'progress', run, done, position: this.position }
    try {
      await target.reports.call('restore-report', report, { timeoutMs })
    } catch (error) {
      if (!isTransient(error) && !this.isClosed) target.end(error)
    }
  }

  close(): void {
    this.isClosed = true
    this.timer?.cancel()
  }

  private schedule(): void {
    if (this.isClosed) return
    this.timer = this.target.ports.timers.after(this.everyMs, () => {
      void this.report().then(() => this.schedule())
    })
  }
}
