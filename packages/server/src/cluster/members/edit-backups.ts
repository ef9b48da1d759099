import {
  type BackupReport,
  CassioError,
  type ClusterBackups,
  isClusterBackups,
  type RepositoryRecord,
  type RestoreRecord,
  type RestoreReport,
} from '@cassiopeia/protocol'

/**
 * Applies the reports of backups and restores to their part of the cluster map. Pure.
 *
 * A report may arrive twice, or after a later one. So the time of the latest point never falls, a
 * run begins only after the run that it has seen, and an ended restore stays ended.
 */

/** The most repositories in the map. Beyond it, the oldest one without a schedule is forgotten. */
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
  if (report.action === 'stop') return checked(before, stopped(repositories, report.to))
  if (report.action !== 'report') throw malformed()
  const { to, takenAtMs, everyMs } = report
  const known = repositories.find((each) => each.to === to)
  const isNewer = takenAtMs !== undefined && !(takenAtMs <= (known?.takenAtMs ?? -1))
  const record: RepositoryRecord = {
    ...(known ?? { to }),
    ...(isNewer && { takenAtMs }),
    // A runner that starts again and again must not put off the alarm each time.
    ...(everyMs !== undefined && { everyMs, scheduledAtMs: known?.scheduledAtMs ?? nowMs }),
  }
  const others = known ? repositories : [...withSpace(repositories), record]
  return checked(before, { repositories: others.map((each) => (each.to === to ? record : each)) })
}

/** @returns and throws as `withBackupReport`. */
export function withRestoreReport(
  before: ClusterBackups,
  report: RestoreReport,
  nowMs: number,
): ClusterBackups {
  if (report.action === 'read') return before
  if (report.action === 'cancel') {
    const unfinished: readonly string[] = SLOTS.filter((slot) => before[slot]?.isEnded === false)
    if (unfinished.length === 0) return before
    const kept = Object.entries(before).filter(([name]) => !unfinished.includes(name))
    return Object.fromEntries(kept) as unknown as ClusterBackups
  }
  if (report.action === 'begin') return begun(before, report, nowMs)
  if (report.action !== 'progress' && report.action !== 'end') throw malformed()
  const slot = SLOTS.find((each) => before[each] !== undefined && before[each].run === report.run)
  if (slot === undefined) throw replaced()
  const known = before[slot]!
  if (known.isEnded) return before
  const progress =
    report.action === 'end'
      ? { done: 1, position: '', isEnded: true }
      : { done: report.done, position: report.position }
  return checked(before, { [slot]: { ...known, ...progress, activeAtMs: nowMs } })
}

function begun(
  before: ClusterBackups,
  { isFull, after, run, request, from, point, done, position }: RestoreReport & { action: 'begin' },
  nowMs: number,
): ClusterBackups {
  const slot = isFull ? 'fullRestore' : 'partialRestore'
  const known = before[slot]
  if (known !== undefined && known.run === run) return before
  if ((known?.run ?? '') !== after) throw replaced()
  const isContinued = known?.isEnded === false && known.request === request
  const record: RestoreRecord = {
    ...{ run, request, from, point, done, position },
    beganAtMs: isContinued ? known.beganAtMs : nowMs,
    activeAtMs: nowMs,
    isEnded: false,
  }
  return checked(before, { [slot]: record })
}

function stopped(
  repositories: readonly RepositoryRecord[],
  to: string | undefined,
): Partial<ClusterBackups> {
  if (to !== undefined && !repositories.some((each) => each.to === to)) {
    const known = repositories.map((each) => each.to).join(', ')
    const message = `the cluster knows of no backups to ${String(to).slice(0, 200)}`
    const advice = known === '' ? 'It expects none.' : `It knows these addresses: ${known}`
    throw new CassioError('CASSIO_REFUSED', message, { advice })
  }
  return {
    repositories: repositories.map((record) => {
      const { everyMs: _, scheduledAtMs: __, ...unscheduled } = record
      return to === undefined || record.to === to ? unscheduled : record
    }),
  }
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

/** Checks the result and not the report, so that no map can get a record that it cannot read. */
function checked(before: ClusterBackups, changes: Partial<ClusterBackups>): ClusterBackups {
  const after = { ...before, ...changes }
  if (!isClusterBackups(after)) throw malformed()
  return JSON.stringify(after) === JSON.stringify(before) ? before : after
}

function replaced(): CassioError {
  const message = 'this restore was cancelled, or another run has taken it over'
  return new CassioError('CASSIO_REFUSED', message, { advice: 'See cassio status.' })
}

function malformed(): CassioError {
  return new CassioError('CASSIO_INVALID', 'the report is malformed')
}
