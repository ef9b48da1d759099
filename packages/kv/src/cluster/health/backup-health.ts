import {
  type BackupStatus,
  type ClusterBackups,
  describeGaps,
  formatDuration,
  type NodeStatus,
  RESTORE_SILENCE_MS,
  type RepositoryRecord,
  type RestoreStatus,
} from '@cassiopeia/protocol'
import { isInFuture } from '../members/backups/edit-backups'
import type { Finding } from './own-problems'

/** Backups are late after this many scheduled intervals, so one failed backup raises no alarm. */
const INTERVALS_LATE = 3

/** Returns the fields about backups and restores for a node's status report. Pure. */
export function backupStatus(
  state: ClusterBackups | undefined,
  wallMs: number,
): Pick<NodeStatus, 'backups' | 'restore'> {
  if (state === undefined) return {}
  const backups = state.repositories
    .filter(({ takenAtMs, everyMs }) => (takenAtMs ?? everyMs) !== undefined)
    .map((record) => statusOf(record, wallMs))
  const restore = restoreOf(state, wallMs)
  return { ...(backups.length > 0 && { backups }), ...(restore && { restore }) }
}

/** Finds late and incomplete backups, and an unfinished restore. Pure. */
export function findBackupProblems(state: ClusterBackups | undefined, wallMs: number): Finding[] {
  if (state === undefined) return []
  const late = state.repositories.filter((record) => isLate(record, wallMs))
  const incomplete = state.repositories.filter(({ gaps }) => gaps !== undefined)
  const restore = restoreOf(state, wallMs)
  return [
    ...(late.length > 0 ? [lateBackups(late, wallMs)] : []),
    ...(incomplete.length > 0 ? [incompleteBackups(incomplete)] : []),
    ...(restore ? [unfinished(restore)] : []),
  ]
}

/** A backup dated in the future counts as late, so that a wrong clock cannot end the alarm. */
function isLate(record: RepositoryRecord, wallMs: number): boolean {
  return isInFuture(record.takenAtMs ?? record.scheduledAtMs, wallMs) || lateMs(record, wallMs) > 0
}

/** How long the backups have been late; at most 0 if they are not. */
function lateMs({ takenAtMs, everyMs, scheduledAtMs }: RepositoryRecord, wallMs: number): number {
  if (everyMs === undefined) return 0
  const times = [takenAtMs, scheduledAtMs].filter((ms) => !isInFuture(ms, wallMs))
  const lastMs = Math.max(0, ...times.map((ms) => ms ?? 0))
  return lastMs === 0 ? 0 : wallMs - lastMs - INTERVALS_LATE * everyMs
}

function statusOf(record: RepositoryRecord, wallMs: number): BackupStatus {
  const { to, takenAtMs = null, everyMs = null, gaps, testedAtMs, testRestoreMs = 0 } = record
  const ageMs = takenAtMs === null ? null : msSince(takenAtMs, wallMs)
  const isTested = testedAtMs !== undefined && !isInFuture(testedAtMs, wallMs)
  return {
    to,
    takenAtMs,
    ageMs,
    everyMs,
    isLate: isLate(record, wallMs),
    ...(gaps && { gaps }),
    ...(isTested && { testAgeMs: msSince(testedAtMs, wallMs), testRestoreMs }),
  }
}

function restoreOf({ fullRestore }: ClusterBackups, wallMs: number): RestoreStatus | undefined {
  if (fullRestore === undefined || fullRestore.isEnded) return undefined
  const { from, point, done, beganAtMs, activeAtMs } = fullRestore
  const [sinceMs, silentMs] = [msSince(beganAtMs, wallMs), msSince(activeAtMs, wallMs)]
  return { from, point, done, sinceMs, silentMs }
}

/** Reports all late repositories as one problem, since problems are keyed by kind and node. */
function lateBackups(late: readonly RepositoryRecord[], wallMs: number): Finding {
  const sentences = late.map(({ to, takenAtMs, everyMs }) => {
    if (isInFuture(takenAtMs, wallMs)) {
      const ahead = formatDuration(takenAtMs! - wallMs)
      return `a wrong clock has dated the last backup to ${to} ${ahead} ahead`
    }
    const last =
      takenAtMs === undefined
        ? `no backup to ${to} has succeeded`
        : `the last backup to ${to} is ${formatDuration(msSince(takenAtMs, wallMs))} old`
    return `${last}, and one is due every ${formatDuration(everyMs!)}`
  })
  // Derive the duration from the records' times if possible, so that it survives restarts.
  const sinceMs = Math.round(Math.max(...late.map((record) => lateMs(record, wallMs))))
  return {
    kind: 'backup-late',
    node: '',
    ...(sinceMs > 0 && { sinceMs }),
    message: sentences.join('; '),
    advice:
      'See whether cassio backup runs, and read its output. If backups were ended on purpose, ' +
      `type: cassio backup ${late[0]!.to} --stop`,
  }
}

function incompleteBackups(records: readonly RepositoryRecord[]): Finding {
  const sentences = records.map(
    ({ to, gaps }) => `the last backup to ${to} lacks ${describeGaps(gaps!)}`,
  )
  return {
    kind: 'backup-incomplete',
    node: '',
    message: sentences.join('; '),
    advice:
      'Start the nodes that are down, and put or delete the damaged files, which cassio backup ' +
      'names. The next backup is then complete.',
  }
}

function unfinished({ from, done, sinceMs, silentMs }: RestoreStatus): Finding {
  const isInterrupted = silentMs >= RESTORE_SILENCE_MS
  const state = isInterrupted ? 'has stopped at' : 'is at'
  return {
    kind: 'restoring',
    node: '',
    sinceMs,
    message: `a restore from ${from} ${state} ${Math.floor(done * 100)}%: the data is incomplete`,
    advice: isInterrupted
      ? 'Repeat the interrupted command. To keep the data as it is: cassio restore --cancel'
      : 'Start applications after it has ended.',
  }
}

/** Never negative: `atMs` comes from another node's clock, which may be ahead. */
function msSince(atMs: number, wallMs: number): number {
  return Math.max(0, Math.round(wallMs - atMs))
}
