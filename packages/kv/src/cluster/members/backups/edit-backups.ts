import {
  asUnknown,
  type BackupReport,
  CassioError,
  type ClusterBackups,
  type ClusterMap,
  EDIT_ID_BYTES,
  type EditId,
  isClusterBackups,
  type MapChange,
  type RepositoryRecord,
  type RestoreRecord,
  type RestoreReport,
  type RestoreRun,
  restoreReplaced,
} from '@cassiopeia/protocol'
import { hasEdit, withEdit } from '../../access/edit-once'

/**
 * Applies the reports of backups and restores to their part of the cluster map. Pure.
 *
 * A report may arrive twice, or out of order. So a new run (attempt) of a restore begins only if it
 * names the previous run, and an ended restore stays ended. The time of the latest backup never
 * falls, unless the recorded time lies in the future: that time came from a wrong clock.
 */

/** The clocks of a cluster differ by less than this, unless one is wrong. */
const CLOCKS_APART_MS_MAX = 600_000

/** Whether a record's time is from a clock that was far ahead. */
export function isInFuture(atMs: number | undefined, nowMs: number): boolean {
  return atMs !== undefined && atMs > nowMs + CLOCKS_APART_MS_MAX
}

/** The most backup repositories in the map. To make space, the oldest unscheduled is dropped. */
export const REPOSITORIES_MAX = 8

export const NO_BACKUPS: ClusterBackups = Object.freeze({ repositories: [] })

const SLOTS = ['fullRestore', 'partialRestore'] as const

/**
 * @returns `before` itself if nothing changes.
 * @throws CassioError CASSIO_INVALID; CASSIO_REFUSED.
 */
export function withBackupReport(
  before: ClusterBackups,
  report: BackupReport,
  nowMs: number,
): ClusterBackups {
  const { repositories } = before
  if (report.action === 'stop') {
    if (report.to !== undefined) checkIsKnown(repositories, report.to)
    return edited(before, report.to, (record) => {
      const { everyMs: _, scheduledAtMs: __, gaps: ___, takenAtMs, ...rest } = record
      return takenAtMs === undefined || isInFuture(takenAtMs, nowMs) ? rest : { ...rest, takenAtMs }
    })
  }
  if (report.action === 'tested') {
    checkIsKnown(repositories, report.to)
    const test = { testedAtMs: nowMs, testRestoreMs: report.restoreMs ?? 0 }
    return edited(before, report.to, (record) => ({ ...record, ...test }))
  }
  if (report.action !== 'report') throw malformed()
  const { to, takenAtMs, everyMs, gaps } = report
  const known = repositories.find((each) => each.to === to)
  const past = (ms: number | undefined) => (isInFuture(ms, nowMs) ? undefined : ms)
  const isNewer = takenAtMs !== undefined && !(takenAtMs <= (past(known?.takenAtMs) ?? -1))
  const { gaps: _, ...withoutGaps } = known ?? { to }
  const record: RepositoryRecord = {
    ...(isNewer
      ? {
          ...withoutGaps,
          takenAtMs,
          ...(gaps && { gaps: { keyspaces: gaps.keyspaces, files: gaps.files } }),
        }
      : (known ?? { to })),
    // Keep the first `scheduledAtMs`. Otherwise a backup job in a crash loop would keep postponing
    // the alarm about late backups.
    ...(everyMs !== undefined && { everyMs, scheduledAtMs: past(known?.scheduledAtMs) ?? nowMs }),
  }
  const others = known ? repositories : [...withSpace(repositories), record]
  return checked(before, { repositories: others.map((each) => (each.to === to ? record : each)) })
}

/** Applies a restore's report. The result and the errors are as for `withBackupReport`. */
export function withRestoreReport(
  before: ClusterBackups,
  report: RestoreReport,
  nowMs: number,
): ClusterBackups {
  if (report.action === 'read') return before
  if (report.action === 'cancel') {
    const { runs } = report
    if (runs !== undefined && !Array.isArray(runs)) throw malformed()
    const unfinished: readonly string[] = SLOTS.filter(
      (slot) => before[slot]?.isEnded === false && (runs?.includes(before[slot].run) ?? true),
    )
    if (unfinished.length === 0) return before
    const kept = Object.entries(before).filter(([name]) => !unfinished.includes(name))
    return Object.fromEntries(kept) as unknown as ClusterBackups
  }
  if (report.action === 'begin') return begun(before, report, nowMs)
  if (report.action !== 'progress' && report.action !== 'end') throw malformed()
  const slot = SLOTS.find((each) => before[each] !== undefined && before[each].run === report.run)
  if (slot === undefined) throw restoreReplaced()
  const known = before[slot]!
  if (known.isEnded) return before
  const progress =
    report.action === 'end'
      ? { done: 1, position: report.position ?? '', isEnded: true }
      : { done: report.done, position: report.position }
  return checked(before, { [slot]: { ...known, ...progress, activeAtMs: nowMs } })
}

export function backupChange(
  { epoch, backups: before = NO_BACKUPS }: ClusterMap,
  report: BackupReport,
  nowMs: number,
): MapChange | undefined {
  const backups = withBackupReport(before, report, nowMs)
  return backups === before ? undefined : { epoch, backups }
}

/**
 * A run's name begins with the id of an edit, so that a late 'begin' cannot undo a 'cancel'. A
 * report needs no id while the map has its run: that proves that it has succeeded.
 */
export function editIdOf({ backups }: ClusterMap, report: RestoreReport | null): Partial<EditId> {
  if (report?.action !== 'begin' || typeof report.run !== 'string') return {}
  if (backups?.[report.isFull ? 'fullRestore' : 'partialRestore']?.run === report.run) return {}
  const editId = Buffer.from(report.run.slice(0, 2 * EDIT_ID_BYTES), 'hex')
  const { sinceEpoch } = report
  if (editId.length !== EDIT_ID_BYTES) return {}
  return sinceEpoch === undefined ? { editId } : { editId, sinceEpoch }
}

/**
 * Stops the change of a run that was cancelled or overtaken. The run's lease usually does that, but
 * not if a node's clock has stood still while the node held the change.
 * @throws CassioError CASSIO_REFUSED.
 */
export function checkRestoreRun(
  { backups }: ClusterMap,
  { restoreRun, isRepeat }: RestoreRun & { readonly isRepeat?: boolean },
): void {
  if (restoreRun === undefined) return
  const isOwner = (record?: RestoreRecord) => record?.run === restoreRun && !record.isEnded
  if (SLOTS.some((slot) => isOwner(backups?.[slot]))) return
  throw isRepeat === true ? asUnknown(restoreReplaced()) : restoreReplaced()
}

export function restoreChange(
  map: ClusterMap,
  report: RestoreReport,
  nowMs: number,
): MapChange | undefined {
  const { epoch, access, backups: before = NO_BACKUPS } = map
  const backups = withRestoreReport(before, report, nowMs)
  if (backups === before) return undefined
  const { editId } = editIdOf(map, report)
  if (editId === undefined) return { epoch, backups }
  if (hasEdit(access, { editId })) throw restoreReplaced()
  return { epoch, backups, access: withEdit(access, { editId }) }
}

function begun(
  before: ClusterBackups,
  report: RestoreReport & { action: 'begin' },
  nowMs: number,
): ClusterBackups {
  const { isFull, after, run, request, from, point, done, position } = report
  const slot = isFull ? 'fullRestore' : 'partialRestore'
  const known = before[slot]
  if (known !== undefined && known.run === run) return before
  if ((known?.run ?? '') !== after) throw restoreReplaced()
  if (report.wasUnfinished === true && known?.isEnded === true) throw restoreReplaced()
  const isContinued = known?.isEnded === false && known.request === request
  const record: RestoreRecord = {
    run,
    request,
    from,
    point,
    done,
    position,
    beganAtMs: isContinued ? known.beganAtMs : nowMs,
    activeAtMs: nowMs,
    isEnded: false,
  }
  return checked(before, { [slot]: record })
}

function checkIsKnown(repositories: readonly RepositoryRecord[], to: string): void {
  if (repositories.some((each) => each.to === to)) return
  const known = repositories.map((each) => each.to).join(', ')
  const message = `the cluster knows of no backups to ${String(to).slice(0, 200)}`
  const advice = known === '' ? 'It expects none.' : `It knows these addresses: ${known}`
  throw new CassioError('CASSIO_REFUSED', message, { advice })
}

/** Changes the record of the repository `to`, or all records if `to` is undefined. */
function edited(
  before: ClusterBackups,
  to: string | undefined,
  change: (record: RepositoryRecord) => RepositoryRecord,
): ClusterBackups {
  const repositories = before.repositories.map((record) =>
    to === undefined || record.to === to ? change(record) : record,
  )
  return checked(before, { repositories })
}

function withSpace(repositories: readonly RepositoryRecord[]): readonly RepositoryRecord[] {
  if (repositories.length < REPOSITORIES_MAX) return repositories
  const [oldest] = repositories
    .filter(({ everyMs }) => everyMs === undefined)
    .sort((a, b) => (a.takenAtMs ?? 0) - (b.takenAtMs ?? 0))
  if (oldest !== undefined) return repositories.filter((each) => each !== oldest)
  const message = `the cluster watches ${REPOSITORIES_MAX} schedules of backups already`
  const advice = 'End one that is no longer used: cassio backup ADDRESS --stop'
  throw new CassioError('CASSIO_REFUSED', message, { advice })
}

/** Validates the result and not the report, so that no unreadable record can get into the map. */
function checked(before: ClusterBackups, changes: Partial<ClusterBackups>): ClusterBackups {
  const after = { ...before, ...changes }
  if (!isClusterBackups(after)) throw malformed()
  return JSON.stringify(after) === JSON.stringify(before) ? before : after
}

function malformed(): CassioError {
  return new CassioError('CASSIO_INVALID', 'the report is malformed')
}
