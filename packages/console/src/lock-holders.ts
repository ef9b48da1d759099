import type { LockLine, LockLineEntry } from '@cassiopeia/protocol'
import { formatCount, plural } from './format'

/** Divides the line of a lock into its holders and the callers that wait. Pure. */
export interface LockHolders {
  /** The kind of lock, for people; undefined if the line has no entries. */
  readonly mode: string | undefined
  readonly holders: readonly LockLineEntry[]
  readonly waiting: readonly LockLineEntry[]
}

/** The line in a few words. */
export function describeLock(line: LockLine): string {
  const { holders, waiting } = holdersOf(line)
  return `${plural(holders.length, 'holder')}, ${formatCount(waiting.length)} waiting`
}

/**
 * A line that the API could only send as raw bytes has no entries. A semaphore whose callers all
 * have an SDK up to 0.4.0 looks like a shared lock.
 */
export function holdersOf({ entries = [], round }: Partial<LockLine>): LockHolders {
  const split = (mode: string | undefined, count: number): LockHolders => {
    return { mode, holders: entries.slice(0, count), waiting: entries.slice(count) }
  }
  const seats = entries.find((each) => typeof each.seats === 'number')?.seats
  if (seats === 0 || round !== undefined) return split('barrier', 0)
  if (seats !== undefined) return split(`semaphore, ${plural(seats, 'seat')}`, seats)
  const firstAlone = entries.findIndex(({ kind }) => kind === 'alone')
  if (firstAlone === 0) return split('exclusive', 1)
  return split(entries[0] && 'shared', firstAlone < 0 ? entries.length : firstAlone)
}
