import type { CassioClient } from '@cassiopeia/client'
import type { BackupReport, PointGaps } from '@cassiopeia/protocol'
import { controlOf } from '../common/control'

/** The call needs a leader of the voters, whose election takes some seconds. */
export const REPORT = Object.freeze({ timeoutMs: 15_000 })

export interface ReportedBackup {
  /** The repository's address, as `status` is to show it. */
  readonly to: string
  /** The time of a new point. */
  readonly takenAtMs?: number | undefined
  /** The interval of a schedule. Without it, a known schedule stays. */
  readonly everyMs?: number | undefined
  /** What the new point lacks, if anything. */
  readonly gaps?: PointGaps | undefined
}

/**
 * Reports a new point or a schedule, so that the cluster notices when backups are late.
 * @throws CassioError CASSIO_UNAVAILABLE without a majority of the voters.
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
 * Reports that a point was restored and compared.
 * @throws CassioError CASSIO_REFUSED for an unknown address, or below the feature level.
 */
export async function reportTest(client: CassioClient, to: string, ms: number): Promise<void> {
  const report: BackupReport = { action: 'tested', to, restoreMs: Math.max(1, Math.round(ms)) }
  await controlOf(client).call('backup-report', report, REPORT)
}

/**
 * Ends the schedule of a repository, or of all. A runner that still works begins it again with its
 * next point.
 * @throws CassioError CASSIO_REFUSED for an address that the cluster does not know.
 */
export async function stopBackups(client: CassioClient, to?: string): Promise<void> {
  const report: BackupReport = { action: 'stop', ...(to !== undefined && { to }) }
  await controlOf(client).call('backup-report', report, REPORT)
}
