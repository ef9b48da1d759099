import { KEYSPACES_MAX } from '../cells/keyspace-keys'

/**
 * The part of the cluster map that says how old the backups are, and how far restores have come.
 * This is kept in the map, not under a key, so that every node knows it without a read, and no
 * backup carries it into another cluster. It survives restarts.
 *
 * @see docs/internals/formats/cluster-map.md
 */
export interface ClusterBackups {
  /** The repositories that have received backups. */
  readonly repositories: readonly RepositoryRecord[]
  /** The latest restore of all data. Its record is kept after the restore has ended. */
  readonly fullRestore?: RestoreRecord
  /** The latest restore of a prefix, or of missing keys. */
  readonly partialRestore?: RestoreRecord
  /** Each hold keeps tombstones for an incremental backup. Absent until there has been one. */
  readonly holds?: readonly TombstoneHold[]
}

/** Why a hold on tombstones has ended: it expired, data was lost, or a disk was nearly full. */
export type HoldEnd = 'lapse' | 'loss' | 'disk'

/** Keeps tombstones and expired values for the next incremental backup to one repository. */
export interface TombstoneHold {
  /** The repository's address. */
  readonly to: string
  /** The epoch in which the hold began. */
  readonly epoch: number
  /** Tombstones with stamps above this time are kept. It only rises. */
  readonly sinceMs: number
  /** When the Raft leader ends the hold, in milliseconds since the Unix epoch. */
  readonly untilMs: number
  /** Whether the hold has ended. The record stays a while, to show why the next backup is full. */
  readonly isEnded: boolean
  /** Why this hold has ended. While it lasts: why the repository's previous hold ended. */
  readonly lastEnd?: HoldEnd
}

/** The backups to one repository. Times are milliseconds since the Unix epoch. */
export interface RepositoryRecord {
  /** The repository's address. */
  readonly to: string
  /** When the latest point (one backup) was taken. Absent before the first one. */
  readonly takenAtMs?: number
  /** The interval of the backups in milliseconds. Absent unless they run on a schedule. */
  readonly everyMs?: number
  /** When the schedule began. Absent without one. */
  readonly scheduledAtMs?: number
  /** What the latest point lacks. Absent if it is complete. */
  readonly gaps?: PointGaps
  /** When `cassio backups --test` last succeeded. Absent before that. */
  readonly testedAtMs?: number
  /** How many milliseconds the restore of that test took. */
  readonly testRestoreMs?: number
}

/** The data that a point (one backup) lacks, although the cluster should have it. */
export interface PointGaps {
  /** The names of the keyspaces of which too many replicas were down. */
  readonly keyspaces: readonly string[]
  /** The number of files that were damaged in the cluster. */
  readonly files: number
}

/** One restore. A run is one process that works on it. Times are milliseconds since 1970. */
export interface RestoreRecord {
  /** The id of the only run that may report progress. */
  readonly run: string
  /** A hash of the user's request. A new run with the same hash continues this restore. */
  readonly request: string
  /** The repository's address. */
  readonly from: string
  /** The name of the point (the backup) that is restored. */
  readonly point: string
  /** When its first run began. */
  readonly beganAtMs: number
  /** When a run last reported. */
  readonly activeAtMs: number
  /** How much is done, from 0 to 1. */
  readonly done: number
  /** Where the next run continues, and what was left out so far. It is opaque to the nodes. */
  readonly position: string
  /** Whether everything was restored. */
  readonly isEnded: boolean
}

/** The maximum length of addresses, names and positions in these records. */
export const BACKUP_TEXT_LENGTH_MAX = 1_024

type Fields = Readonly<Record<string, unknown>>

function isBackupText(text: unknown): text is string {
  return typeof text === 'string' && text.length <= BACKUP_TEXT_LENGTH_MAX
}

export function isClusterBackups(given: unknown): given is ClusterBackups {
  const { repositories, fullRestore, partialRestore, holds = [] } = (given ?? {}) as Fields
  return (
    Array.isArray(holds) &&
    holds.every(isTombstoneHold) &&
    Array.isArray(repositories) &&
    repositories.every(isRepositoryRecord) &&
    [fullRestore, partialRestore].every((each) => each === undefined || isRestoreRecord(each))
  )
}

function isTombstoneHold(given: unknown): boolean {
  const { to, epoch, sinceMs, untilMs, isEnded, lastEnd = 'lapse' } = (given ?? {}) as Fields
  return (
    isBackupText(to) &&
    [epoch, untilMs].every(isMs) &&
    (sinceMs === 0 || isMs(sinceMs)) &&
    typeof isEnded === 'boolean' &&
    (lastEnd === 'lapse' || lastEnd === 'loss' || lastEnd === 'disk')
  )
}

function isRepositoryRecord(given: unknown): boolean {
  const record = (given ?? {}) as Fields
  const { to, takenAtMs, everyMs, scheduledAtMs, testedAtMs, testRestoreMs, gaps } = record
  const times = [takenAtMs, everyMs, scheduledAtMs, testedAtMs, testRestoreMs]
  return (
    isBackupText(to) &&
    times.every((ms) => ms === undefined || isMs(ms)) &&
    (gaps === undefined || arePointGaps(gaps))
  )
}

function arePointGaps(given: unknown): boolean {
  const { keyspaces, files } = (given ?? {}) as Fields
  return (
    Array.isArray(keyspaces) &&
    keyspaces.every(isBackupText) &&
    keyspaces.length <= KEYSPACES_MAX &&
    Number.isSafeInteger(files) &&
    (files as number) >= 0
  )
}

function isRestoreRecord(given: unknown): boolean {
  const record = (given ?? {}) as Fields
  const { run, request, from, point, position, beganAtMs, activeAtMs, done } = record
  return (
    [run, request, from, point, position].every(isBackupText) &&
    [beganAtMs, activeAtMs].every(isMs) &&
    typeof done === 'number' &&
    done >= 0 &&
    done <= 1 &&
    typeof record.isEnded === 'boolean'
  )
}

function isMs(ms: unknown): boolean {
  return Number.isSafeInteger(ms) && (ms as number) > 0
}

/** A message names at most this many keyspaces. */
const NAMES_MAX = 5

/** Describes the gaps for a message, as in 'the keyspace cache and 2 damaged files'. */
export function describeGaps({ keyspaces, files }: PointGaps): string {
  const more = keyspaces.length > NAMES_MAX ? ` and ${keyspaces.length - NAMES_MAX} more` : ''
  const names = keyspaces.slice(0, NAMES_MAX).join(', ') + more
  return [
    ...(keyspaces.length > 0 ? [`the keyspace${keyspaces.length > 1 ? 's' : ''} ${names}`] : []),
    ...(files > 0 ? [`${files} damaged file${files > 1 ? 's' : ''}`] : []),
  ].join(' and ')
}
