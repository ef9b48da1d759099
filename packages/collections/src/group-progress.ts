import { compareIds, ID_MIN, type StreamId } from './stream-id'
import type { Group, Stream, StreamHead } from './stream-port'

/** Computes how many entries a consumer group has read, and its lag, as Redis does. */

/** The value of a group's `entriesRead` if the stream's counters cannot tell it. */
export const UNKNOWN = -1n

/** The counters and ids of a stream from which a group's progress is computed. */
export interface StreamFacts extends StreamHead {
  readonly length: bigint
  /** The id of the first entry; the lowest possible id if the stream is empty. */
  readonly firstId: StreamId
}

export function factsOf(stream: Stream): StreamFacts {
  const { lastId, added, deletedId, groups } = stream.head
  const { length, firstId } = stream
  return { lastId, added, deletedId, groups, length: BigInt(length), firstId }
}

/** Returns a group's new `entriesRead` once it has read its next entry, `id`. */
export function readWith(facts: StreamFacts, entriesRead: bigint, id: StreamId): bigint {
  if (entriesRead !== UNKNOWN && !hasGapFrom(facts, id)) return entriesRead + 1n
  return facts.added === 0n ? entriesRead : entriesUpTo(facts, id)
}

/**
 * How many entries a group has still to read.
 * @returns null if this is unknown because entries were deleted.
 */
export function lagOf(facts: StreamFacts, group: Group): bigint | null {
  if (facts.added === 0n) return 0n
  if (group.entriesRead !== UNKNOWN && !hasGapFrom(facts, group.lastId)) {
    return facts.added - group.entriesRead
  }
  const read = entriesUpTo(facts, group.lastId)
  return read === UNKNOWN ? null : facts.added - read
}

/** Whether an entry may have been deleted from the middle of the stream, at or after `id`. */
function hasGapFrom({ length, deletedId, firstId }: StreamFacts, id: StreamId): boolean {
  if (length === 0n || compareIds(deletedId, ID_MIN) === 0) return false
  return compareIds(firstId, deletedId) <= 0 && compareIds(id, deletedId) <= 0
}

/** Returns how many entries were ever added up to `id`, or UNKNOWN if the counters cannot tell. */
function entriesUpTo(facts: StreamFacts, id: StreamId): bigint {
  const { added, length, lastId, firstId, deletedId } = facts
  if (added === 0n) return 0n
  const toLast = compareIds(id, lastId)
  if (toLast === 0 || (length === 0n && toLast < 0)) return added
  const isWhole = compareIds(deletedId, ID_MIN) === 0 || compareIds(deletedId, firstId) < 0
  const toFirst = compareIds(id, firstId)
  if (toLast > 0 || !isWhole || toFirst > 0) return UNKNOWN
  return toFirst < 0 ? added - length : added - length + 1n
}
