import type { CassioClient } from '@cassiopeia/client'
import type { BackupReport, PointGaps } from '@cassiopeia/protocol'
import { controlOf } from '../common/control'

/** Call options for reports to the cluster. A report may wait seconds for a Raft election. */
export const REPORT = Object.freeze({ timeoutMs: 15_000 })

export interface ReportedBackup {
  /** The address of the backup repository, as `cassio status` will show it. */
  readonly to: string
  /** The time of a new backup. */
  readonly takenAtMs?: number | undefined
  /** The interval of a schedule. If omitted, the cluster keeps the schedule that it knows. */
  readonly everyMs?: number | undefined
  /** The keyspaces and files that the new backup lacks, if any. */
  readonly gaps?: PointGaps | undefined
}

/**
 * Reports a new backup or a schedule, so that the cluster notices when backups are late.
 * @throws CassioError CASSIO_UNAVAILABLE if no majority of the Raft voters can be reached.
 */
export async function reportBackup(
  client: CassioClient,
  { to, takenAtMs, everyMs, gaps }: ReportedBackup,
): Promise<void> {
  const report: BackupReport = {
    action: 'report',
    to,
    ...(takenAtMs !== undefined && { takenAtMs: Math.floor(takenAtMs) }),
    ...(everyMs !== undefined && { everyMs }),
    ...(gaps !== undefined && { gaps }),
  }
  await controlOf(client).call('backup-report', report, REPORT)
}

/**
 * Reports that a backup was test-restored, and that this took `ms`.
 * @throws CassioError CASSIO_REFUSED for an unknown address.
 */
export async function reportTest(client: CassioClient, to: string, ms: number): Promise<void> {
  const report: BackupReport = { action: 'tested', to, restoreMs: Math.max(1, Math.round(ms)) }
  await controlOf(client).call('backup-report', report, REPORT)
}

/**
 * Makes the cluster stop expecting backups to one repository, or to any. A backup process that is
 * still running registers its schedule again with its next backup.
 * @throws CassioError CASSIO_REFUSED for an address that the cluster does not know.
 */
export async function stopBackups(client: CassioClient, to?: string): Promise<void> {
  const report: BackupReport = { action: 'stop', ...(to !== undefined && { to }) }
  await controlOf(client).call('backup-report', report, REPORT)
}
