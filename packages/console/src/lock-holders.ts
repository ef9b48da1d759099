import type { LockLine, LockLineEntry } from '@cassiopeia/protocol'
import { formatCount, plural } from './format'

/** Divides the line of a lock into its holders and the callers that wait. Pure. */
export interface LockHolders {
  /**
   * A line does not store how many seats a semaphore has, or whether it is a barrier's. So all
   * shared entries at its front count as holders.
   */
  readonly holders: readonly LockLineEntry[]
  readonly waiting: readonly LockLineEntry[]
}

/** The line in a few words. */
export function describeLock(line: LockLine): string {
  const { holders, waiting } = holdersOf(line)
  return `${plural(holders.length, 'holder')}, ${formatCount(waiting.length)} waiting`
}

/** A line that the API could only send as raw bytes has no entries. */
export function holdersOf({ entries = [] }: Partial<LockLine>): LockHolders {
  const firstAlone = entries.findIndex(({ kind }) => kind === 'alone')
  const count = firstAlone < 0 ? entries.length : Math.max(1, firstAlone)
  return { holders: entries.slice(0, count), waiting: entries.slice(count) }
}
