import type { LockLine, LockLineEntry } from '@cassiopeia/protocol'
import { formatCount, plural } from './format'

/** The queue of a lock (`LockLine`), divided into the holders and the callers that wait. */
export interface LockHolders {
  /** The kind of lock, for display; undefined if the queue is empty. */
  readonly mode: string | undefined
  readonly holders: readonly LockLineEntry[]
  readonly waiting: readonly LockLineEntry[]
}

export function describeLock(line: LockLine): string {
  const { holders, waiting } = holdersOf(line)
  return `${plural(holders.length, 'holder')}, ${formatCount(waiting.length)} waiting`
}

/**
 * Divides a lock's queue. `entries` is absent if the API could only send the lock as raw bytes.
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
