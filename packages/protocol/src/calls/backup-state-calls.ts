import type { PointGaps, RestoreRecord } from '../cluster/cluster-backups'
import { CassioError } from '../common/errors'

/**
 * The control calls by which backups and restores report to the cluster. The Raft leader serves
 * them, and each may be repeated. A *point* is one backup: the cluster's data as of one moment.
 * Points are stored in a *repository*, whose address is in the field `to` or `from`.
 *
 * | method         | params          | result          |
 * | -------------- | --------------- | --------------- |
 * | backup-report  | `BackupReport`  | `{ epoch }`     |
 * | restore-report | `RestoreReport` | `RestoreAnswer` |
 */

export type BackupReport =
  | {
      readonly action: 'report'
      readonly to: string
      /** The time of a new point. */
      readonly takenAtMs?: number
      /** The interval of a schedule. If absent, the recorded schedule is kept. */
      readonly everyMs?: number
      /** What the new point lacks, if anything. */
      readonly gaps?: PointGaps
    }
  /** A test restore of a point has succeeded. */
  | { readonly action: 'tested'; readonly to: string; readonly restoreMs: number }
  /** Ends the schedule of one repository, or of all. */
  | { readonly action: 'stop'; readonly to?: string }

export type RestoreReport =
  | { readonly action: 'read' }
  | ({
      /** A process begins a restore, or continues one. `run` is the id of that process. */
      readonly action: 'begin'
      readonly isFull: boolean
      /** The `run` that the caller last read, or ''. The call fails if it has changed since. */
      readonly after: string
      /** That run was unfinished. The call fails if it has ended since. */
      readonly wasUnfinished?: boolean
      /** See `EditId`. This report has no `editId`: the first 16 digits of `run` serve as one. */
      readonly sinceEpoch?: number
    } & Pick<RestoreRecord, 'run' | 'request' | 'from' | 'point' | 'done' | 'position'>)
  | ({ readonly action: 'progress' } & Pick<RestoreRecord, 'run' | 'done' | 'position'>)
  /** Ends the restore. */
  | { readonly action: 'end'; readonly run: string; readonly position?: string }
  /**
   * Forgets the unfinished restores with these `runs`, or all.
   * A process that is still at work fails at its next report.
   */
  | { readonly action: 'cancel'; readonly runs?: readonly string[] }

/**
 * A run that has taken a restore's record adds this to its changes of users, keyspaces and tables.
 * The leader makes such a change only while that run owns the record of an unfinished restore.
 */
export interface RestoreRun {
  readonly restoreRun?: string
}

/** Returns the field `restoreRun` of a call, if it has one. @throws CassioError CASSIO_INVALID. */
export function restoreRunOf(params: unknown): RestoreRun {
  const { restoreRun } = (params ?? {}) as { readonly restoreRun?: unknown }
  if (restoreRun === undefined) return {}
  if (typeof restoreRun === 'string') return { restoreRun }
  throw new CassioError('CASSIO_INVALID', "the name of a restore's run must be a string")
}

/** The cluster's restore records after the call. */
export interface RestoreAnswer {
  readonly epoch: number
  /** The time on the Raft leader's clock, from which the records' times also come. */
  readonly nowMs: number
  readonly fullRestore?: RestoreRecord
  readonly partialRestore?: RestoreRecord
}

/** The backups to one repository, as `status` shows them. */
export interface BackupStatus {
  /** The repository's address. */
  readonly to: string
  /** The latest point's time in milliseconds since the Unix epoch; null before the first. */
  readonly takenAtMs: number | null
  /** The age of that point in milliseconds; null before the first. */
  readonly ageMs: number | null
  /** The interval in milliseconds; null unless backups run on a schedule. */
  readonly everyMs: number | null
  /** Whether three intervals have passed without a new point, or `takenAtMs` is in the future. */
  readonly isLate: boolean
  /** What the latest point lacks. Absent if it is complete. */
  readonly gaps?: PointGaps
  /** Milliseconds since `cassio backups --test` last succeeded. Absent if it never has. */
  readonly testAgeMs?: number
  /** How many milliseconds the restore of that test took. */
  readonly testRestoreMs?: number
}

/** A full restore that has not ended. */
export interface RestoreStatus {
  /** The repository's address. */
  readonly from: string
  /** The name of the point in it. */
  readonly point: string
  /** How much is done, from 0 to 1. */
  readonly done: number
  /** Milliseconds since it began. */
  readonly sinceMs: number
  /** Milliseconds since it last reported. A running restore reports every few seconds. */
  readonly silentMs: number
}

/** A running restore reports at this interval. */
export const RESTORE_REPORT_MS = 5_000
/** A restore that has been silent for this long counts as interrupted. */
export const RESTORE_SILENCE_MS = 30_000

/** The error for a run that does not own the record. */
export function restoreReplaced(): CassioError {
  const message = 'this restore was cancelled, or another run has taken it over'
  return new CassioError('CASSIO_REFUSED', message, { advice: 'See cassio status.' })
}
