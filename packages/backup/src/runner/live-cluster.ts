import type { Cut, CutOptions } from '../cut/cut'
import type { PointName } from '../repository/names'
import type { ReportedBackup } from '../state/backup-state'

/** What the backup process (the runner) needs from the cluster. A *point* is one backup. */
export interface LiveCluster {
  /**
   * Connects, unless that has succeeded before.
   * @returns the cluster's id.
   * @throws CassioError CASSIO_NO_KEYSPACE if the cluster lacks the given keyspace.
   */
  connect(keyspace?: string): Promise<string>
  /** Takes a repository's lock. @returns undefined while another runner holds the lock. */
  tryLock(address: string, stop?: AbortSignal): Promise<RunLock | undefined>
  /** Whether a full restore has begun, and not ended. */
  isRestoring(): Promise<boolean>
  takeCut(options: CutOptions): Promise<Cut>
  /**
   * Reads a file as it is now, from `start` up to `end`. Each chunk is checked against its hash.
   * @returns undefined if there is no such file.
   */
  readFile(sha256: string, start: number, end: number): Promise<AsyncIterable<Buffer> | undefined>
  report(backup: ReportedBackup): Promise<void>
  /** The time of the last point that `report` has recorded for a repository's address, if any. */
  reportedAtMs(address: string): Promise<number | undefined>
  /** Whether the point is in the cluster's history of its own backups: see `lineage.ts`. */
  hasNoted(point: PointName): Promise<boolean>
  /** Adds a point to the history. @returns false if the disks are full. */
  note(point: PointName): Promise<boolean>
  /** Lets an old chain expire from the history, once a newer chain is in it. Never rejects. */
  letExpire(chain: string): Promise<void>
}

/**
 * A runner's lock on a repository. It only prevents duplicate work. The repository must stay
 * correct without the lock, because a runner may lose it unnoticed at any time: see `retention.ts`.
 */
export interface RunLock {
  /** Fires when the lock is lost. */
  readonly signal: AbortSignal
  /** Asks the cluster. @returns whether the lock is still held. */
  isHeld(): Promise<boolean>
  /** Never rejects. */
  release(): Promise<void>
}
