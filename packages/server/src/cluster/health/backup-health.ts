import {
  type BackupStatus,
  type ClusterBackups,
  formatDuration,
  type NodeStatus,
  RESTORE_SILENCE_MS,
  type RepositoryRecord,
  type RestoreStatus,
} from '@cassiopeia/protocol'
import type { Finding } from './own-problems'

/** Backups are late after this many intervals. One failed or slow backup is no cause for alarm. */
const INTERVALS_LATE = 3

/** The fields of the status about backups and restores. Pure. */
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

/** Finds late backups and an unfinished restore. Their durations outlast restarts. Pure. */
export function findBackupProblems(state: ClusterBackups | undefined, wallMs: number): Finding[] {
  if (state === undefined) return []
  const late = state.repositories.filter((record) => lateMs(record, wallMs) > 0)
  const restore = restoreOf(state, wallMs)
  return [
    ...(late.length > 0 ? [lateBackups(late, wallMs)] : []),
    ...(restore ? [unfinished(restore)] : []),
  ]
}

/** How long the backups have been late; at most 0 if they are not. */
function lateMs({ takenAtMs, everyMs, scheduledAtMs }: RepositoryRecord, wallMs: number): number {
  if (everyMs === undefined) return 0
  return wallMs - Math.max(takenAtMs ?? 0, scheduledAtMs ?? 0) - INTERVALS_LATE * everyMs
}

function statusOf(record: RepositoryRecord, wallMs: number): BackupStatus {
  const { to, takenAtMs = null, everyMs = null } = record
  const ageMs = takenAtMs === null ? null : msSince(takenAtMs, wallMs)
  return { to, takenAtMs, ageMs, everyMs, isLate: lateMs(record, wallMs) > 0 }
}

function restoreOf({ fullRestore }: ClusterBackups, wallMs: number): RestoreStatus | undefined {
  if (fullRestore === undefined || fullRestore.isEnded) return undefined
  const { from, point, done, beganAtMs, activeAtMs } = fullRestore
  const [sinceMs, silentMs] = [msSince(beganAtMs, wallMs), msSince(activeAtMs, wallMs)]
  return { from, point, done, sinceMs, silentMs }
}

/** One problem names all late repositories, since a kind occurs once for each node. */
function lateBackups(late: readonly RepositoryRecord[], wallMs: number): Finding {
  const sentences = late.map(({ to, takenAtMs, everyMs }) => {
    const last =
      takenAtMs === undefined
        ? `no backup to ${to} has succeeded`
        : `the last backup to ${to} is ${formatDuration(msSince(takenAtMs, wallMs))} old`
    return `${last}, and one is due every ${formatDuration(everyMs!)}`
  })
  return {
    kind: 'backup-late',
    node: '',
    sinceMs: Math.round(Math.max(...late.map((record) => lateMs(record, wallMs)))),
    message: sentences.join('; '),
    advice:
      'See whether cassio backup runs, and read its output. If backups were ended on purpose, ' +
      `type: cassio backup ${late[0]!.to} --stop`,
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
      ? 'Repeat its command to continue it. To keep the data as it is: cassio restore --cancel'
      : 'Start applications after it has ended.',
  }
}

/** Another node's clock has taken the time, and may be ahead. */
function msSince(atMs: number, wallMs: number): number {
  return Math.max(0, Math.round(wallMs - atMs))
}
