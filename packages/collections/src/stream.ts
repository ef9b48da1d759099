import { refusal } from '@cassiopeia/protocol'
import type { Change } from './change'
import { type StreamValue, streamIn } from './stored-stream'
import { after, compareIds, ID_MAX, ID_MIN, ID_PART_MAX, type StreamId } from './stream-id'
import type { Stream } from './stream-port'

/**
 * Redis stores a stream's entries in blocks of this many. A rough trim, which has `~` before its
 * MAXLEN or MINID value, removes only whole blocks.
 */
export const ROUGH_STEP = 100

/** Commands on the entries of small and large streams. Functions are named as in Redis. */

export interface Trim {
  /** Keeps this many of the newest entries. */
  readonly maxLength?: number
  /** Keeps the entries from this id on. */
  readonly minId?: StreamId
  /** Set only for a rough trim: the most entries to remove. Rounded down to whole blocks. */
  readonly roughMost?: number | undefined
}

/** The id that a client wants for a new entry. The stream chooses the parts that are omitted. */
export interface WantedId {
  readonly ms?: bigint
  readonly sequence?: bigint
}

/** @returns the id of the new entry. */
export function xadd(
  present: StreamValue,
  wanted: WantedId,
  fields: readonly Buffer[],
  wallMs: number,
  trim: Trim = {},
): Change<StreamId> {
  const stream = streamIn(present)
  const { head } = stream
  const id = nextId(head.lastId, wanted, BigInt(Math.floor(wallMs)))
  const entry = { id, fields }
  const { maxLength = 1, minId = ID_MIN } = trim
  const trimmed = countToRemove(stream, trim, 1)
  // An exact trim may remove the new entry itself.
  const isKept = trim.roughMost !== undefined || (maxLength > 0 && compareIds(id, minId) >= 0)
  const { deletedId, groups } = head
  const next = stream.edit({
    head: { lastId: id, added: head.added + 1n, deletedId, groups },
    trimmed,
    added: isKept ? entry : undefined,
  })
  return { next, reply: id }
}

export function xlen(present: StreamValue): number {
  return streamIn(present).length
}

/** @returns how many of the entries existed. */
export function xdel(present: StreamValue, ids: readonly StreamId[]): Change<number> {
  const stream = streamIn(present)
  const distinct = ids
    .toSorted(compareIds)
    .filter((id, i, all) => i === 0 || compareIds(id, all[i - 1]!) !== 0)
  const deleted = stream.entriesOf(distinct, true).filter((entry) => entry !== undefined)
  if (deleted.length === 0) return { next: undefined, reply: 0 }
  const { head } = stream
  const last = deleted.at(-1)!.id
  const deletedId = compareIds(last, head.deletedId) > 0 ? last : head.deletedId
  return { next: stream.edit({ head: { ...head, deletedId }, deleted }), reply: deleted.length }
}

/** @returns how many entries were removed. */
export function xtrim(present: StreamValue, trim: Trim): Change<number> {
  const stream = streamIn(present)
  const removed = countToRemove(stream, trim, 0)
  return { next: removed === 0 ? undefined : stream.edit({ trimmed: removed }), reply: removed }
}

/** The counters that XSETID may set: entries ever added, and the highest deleted id. */
export interface Counters {
  readonly added?: bigint | undefined
  readonly deletedId?: StreamId | undefined
}

/** Sets the stream's last id. Entries that are added later must have higher ids. */
export function xsetid(
  present: StreamValue,
  id: StreamId,
  { added, deletedId }: Counters,
): Change<null> {
  const stream = streamIn(present)
  const { length, head } = stream
  if (length > 0 && compareIds(id, stream.topId) < 0) {
    throw refusal('The ID specified in XSETID is smaller than the target stream top item')
  }
  if (length > 0 && added !== undefined && added < length) {
    throw refusal('The entries_added specified in XSETID is smaller than the target stream length')
  }
  const isCounted = stream.isCounted || added !== undefined || deletedId !== undefined
  const next = {
    lastId: id,
    added: added ?? head.added,
    deletedId: deletedId ?? head.deletedId,
    groups: head.groups,
  }
  return { next: stream.edit({ head: next, isCounted }), reply: null }
}

/** Returns the highest id that the stream ever had. */
export function lastId(present: StreamValue): StreamId {
  return streamIn(present).head.lastId
}

function nextId(last: StreamId, { ms, sequence }: WantedId, nowMs: bigint): StreamId {
  if (compareIds(last, ID_MAX) === 0) {
    throw refusal('The stream has exhausted the last possible ID, unable to add more items')
  }
  if (ms === undefined) {
    return nowMs > last.ms ? { ms: nowMs, sequence: 0n } : after(last)
  }
  const id = { ms, sequence: sequence ?? (ms === last.ms ? last.sequence + 1n : 0n) }
  if (compareIds(id, ID_MIN) === 0)
    throw refusal('The ID specified in XADD must be greater than 0-0')
  if (compareIds(id, last) > 0 && id.sequence <= ID_PART_MAX) return id
  throw refusal('The ID specified in XADD is equal or smaller than the target stream top item')
}

/**
 * How many of the oldest entries MAXLEN or MINID removes.
 * @param more How many entries are about to be added.
 */
function countToRemove(stream: Stream, trim: Trim, more: number): number {
  const { maxLength, minId, roughMost } = trim
  if (maxLength === undefined && minId === undefined) return 0
  const { length } = stream
  const beyond =
    maxLength === undefined
      ? stream.countBelow(minId!)
      : Math.min(length, Math.max(0, length + more - maxLength))
  if (roughMost === undefined) return beyond
  return Math.floor(Math.min(beyond, roughMost) / ROUGH_STEP) * ROUGH_STEP
}
