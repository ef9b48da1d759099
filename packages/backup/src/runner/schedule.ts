import { backoffMs, pause } from '@cassiopeia/env'
import { CassioError, isMistake, refusesConnection } from '@cassiopeia/protocol'
import type { RecentPoint, Runner, RunnerPorts, RunOptions, SavedBackup } from './runner'

/** The shortest and longest pause after a failed backup. No pause exceeds the backup interval. */
const RETRY_MS_MIN = 5_000
const RETRY_MS_MAX = 600_000
/** A backup is skipped if another process took one less than this share of the interval ago. */
const RECENT_SHARE = 0.9
/** Timers stand still while the machine sleeps, so a pause looks at the wall clock this often. */
const PAUSE_MS_MAX = 60_000

export interface Schedule {
  readonly everyMs: number
  /** Whether the first backup is a full one. */
  readonly isFull?: boolean | undefined
  /** See `RunOptions`. It applies only to the first backup. */
  readonly startsOver?: boolean | undefined
  readonly signal: AbortSignal
  onSaved(backup: SavedBackup): Promise<void> | void
  /** Called instead of a backup if another process has just taken one, at `recentAtMs`. */
  onSkipped(recentAtMs: number, nextInMs: number): void
  onFailure(error: CassioError, nextInMs: number): void
}

/**
 * Takes a backup at each interval, until `signal` fires. A run that takes longer is followed by the
 * next without a pause. If several processes share a repository, only one backs up per interval.
 *
 * @throws CassioError for a wrong key, login, address or keyspace, if no run has succeeded yet;
 * CASSIO_IDENTITY if another cluster has taken the place of this one.
 */
export async function runSchedule(
  runner: Pick<Runner, 'announce'> & {
    backUp(options: RunOptions): Promise<SavedBackup | RecentPoint>
  },
  { clock, timers }: RunnerPorts,
  schedule: Schedule,
): Promise<void> {
  const { everyMs, signal } = schedule
  let { isFull, startsOver } = schedule
  let hasWorked = false
  let failures = 0
  while (!signal.aborted) {
    let dueMs = clock.monotonicMs() + everyMs
    try {
      const done = await runner.backUp({
        isFull,
        startsOver,
        unlessWithinMs: everyMs * RECENT_SHARE,
        signal,
      })
      if ('point' in done) await schedule.onSaved(done)
      else {
        const nextInMs = everyMs - Math.max(0, clock.wallMs() - done.recentAtMs)
        dueMs = clock.monotonicMs() + nextInMs
        schedule.onSkipped(done.recentAtMs, nextInMs)
      }
      isFull = false
      startsOver = false
      hasWorked = true
      failures = 0
    } catch (error) {
      if (signal.aborted) return
      if (!(error instanceof CassioError)) throw error
      // This client cannot back up the new cluster. End, so that the service is restarted.
      if (error.code === 'CASSIO_IDENTITY') throw error
      // If a schedule has never worked, its command is probably wrong.
      if (!hasWorked && (isMistake(error.code) || refusesConnection(error.code))) throw error
      const nextInMs = Math.min(everyMs, backoffMs(failures++, RETRY_MS_MIN, RETRY_MS_MAX))
      dueMs = clock.monotonicMs() + nextInMs
      schedule.onFailure(error, nextInMs)
      await runner.announce()
    }
    const dueWallMs = clock.wallMs() + dueMs - clock.monotonicMs()
    while (!signal.aborted && clock.monotonicMs() < dueMs && clock.wallMs() < dueWallMs) {
      await pause(timers, Math.min(PAUSE_MS_MAX, Math.ceil(dueMs - clock.monotonicMs())), signal)
    }
  }
}
