import type { Change } from './api/change'
import { isSameKey } from './api/key-name'

const ROWS_MAX = 200

export type Reported = { readonly change: Change } | { readonly gap: string; readonly atMs: number }
export type Row = Reported & { readonly id: number }

/** The changes and gaps that a watch reported, newest first. */
export interface ChangesLog {
  readonly rows: readonly Row[]
  /** The number of changes since the start, including those that are no longer shown. */
  readonly count: number
  readonly nextId: number
}

export const EMPTY_LOG: ChangesLog = { rows: [], count: 0, nextId: 1 }

/**
 * Returns the log with new rows. A change that arrives again after a lost connection is skipped.
 * @param reported Changes and gaps in order of arrival.
 */
export function addToLog(log: ChangesLog, reported: readonly Reported[]): ChangesLog {
  let { count, nextId } = log
  const rows = [...log.rows]
  for (const each of reported) {
    if (rows.some((known) => isSameChange(known, each))) continue
    rows.unshift({ ...each, id: nextId })
    rows.length = Math.min(rows.length, ROWS_MAX)
    nextId += 1
    if ('change' in each) count += 1
  }
  return { rows, count, nextId }
}

function isSameChange(one: Reported, other: Reported): boolean {
  if (!('change' in one && 'change' in other)) return false
  return one.change.stamp === other.change.stamp && isSameKey(one.change.key, other.change.key)
}
