import { pack } from '@cassiopeia/protocol'
import type { WatchCursor } from '../../../src/replication/watch/cursor'

/** Writes a cursor in the long form, which clients may still hold from old releases. */
export function longCursor({ sinceMs, nodes, membership }: WatchCursor): string {
  const entries = [...nodes].map(([id, { journal, number }]) => [id, journal, number])
  const counts = membership === undefined ? [] : [[membership.departed, membership.epoch]]
  return pack([1, sinceMs, entries, ...counts]).toString('base64url')
}
