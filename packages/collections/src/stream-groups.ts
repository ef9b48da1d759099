import type { Change } from './change'
import { factsOf, readWith, UNKNOWN } from './group-progress'
import type { Pending } from './pending-entries'
import { type StreamValue, streamIn } from './stored-stream'
import { after, compareIds, formatId, ID_MAX, ID_MIN, type StreamId } from './stream-id'
import {
  type CountedConsumer,
  type Group,
  type Stream,
  type StreamEntry,
  sameEntry,
} from './stream-port'

/**
 * Consumer groups deliver each entry of a stream to one consumer, and keep it pending until it is
 * acknowledged.
 */

/** An entry that was delivered before. `fields` is null if the entry was deleted since. */
export interface DeliveredEntry {
  readonly id: StreamId
  readonly fields: readonly Buffer[] | null
}

/** Options of XCLAIM and XAUTOCLAIM, which move pending entries to another consumer. */
export interface Claim {
  /** Claims only entries that were delivered at least this long ago. */
  readonly minIdleMs: number
  /** JUSTID: the reply has only ids, and the claim does not count as a delivery. */
  readonly isJustId: boolean
  readonly deliveredMs: number
  /** The delivery count to set. Default: one more than before, or the same with JUSTID. */
  readonly times?: bigint | undefined
  /** Whether entries that are not pending are claimed too. */
  readonly isForced?: boolean
  /** Advances the group's last delivered id to this id, unless the group is already past it. */
  readonly lastId?: StreamId
}

export interface AutoClaimed {
  /** The id at which the next call continues; `ID_MIN` if no pending entries are left. */
  readonly next: StreamId
  readonly entries: readonly StreamEntry[]
  readonly deleted: readonly StreamId[]
}

/** XAUTOCLAIM examines at most this many pending entries per entry requested. */
const EXAMINED_PER_ENTRY = 10
/** A reread that finds no pending entries updates the consumer's `seenMs` only this often. */
const SEEN_EVERY_MS = 1000

/**
 * Creates a consumer group. The reply is false if the group already exists.
 * @param from The group begins after this entry; undefined: after the last one.
 */
export function createGroup(
  present: StreamValue,
  name: Buffer,
  from: StreamId | undefined,
  entriesRead = UNKNOWN,
): Change<boolean> {
  const stream = streamIn(present)
  if (stream.group(name) !== undefined) return { next: undefined, reply: false }
  return { next: stream.addGroup(name, from ?? stream.head.lastId, entriesRead), reply: true }
}

/** @returns undefined if there is no such group. */
export function findGroup(present: StreamValue, name: Buffer): StreamGroup | undefined {
  const stream = streamIn(present)
  const group = stream.group(name)
  return group && new StreamGroup(stream, group)
}

/** Time since delivery. Never negative, even if the delivering node's clock is ahead. */
export function idleMs({ deliveredMs }: Pick<Pending, 'deliveredMs'>, nowMs: number): number {
  return Math.max(0, Math.floor(nowMs) - deliveredMs)
}

export function consumersByName(group: Group): CountedConsumer[] {
  return group.allConsumers().toSorted((a, b) => Buffer.compare(a.name, b.name))
}

/** A group together with its stream, for the duration of one command. */
export class StreamGroup {
  constructor(
    readonly stream: Stream,
    readonly group: Group,
  ) {}

  /** Whether there are entries that were not delivered to any consumer yet. */
  get hasNew(): boolean {
    return compareIds(this.stream.topId, this.group.lastId) > 0
  }

  destroy(): Change<number> {
    return { next: this.stream.removeGroup(this.group), reply: 1 }
  }

  /** Repositions the group, so that it next delivers the first entry after `from`. */
  moveTo(from: StreamId | undefined, entriesRead: bigint): Change<null> {
    const { group, stream } = this
    group.lastId = from ?? stream.head.lastId
    group.entriesRead = entriesRead
    return this.save(null)
  }

  createConsumer(name: Buffer, nowMs: number): Change<number> {
    const { group } = this
    if (group.consumer(name) !== undefined) return { next: undefined, reply: 0 }
    group.see(name, nowMs)
    return this.save(1)
  }

  /** @returns how many entries were pending for the consumer. */
  deleteConsumer(name: Buffer): Change<number> {
    const found = this.group.consumer(name)
    if (found === undefined) return { next: undefined, reply: 0 }
    return this.save(this.group.forget(found.number))
  }

  /**
   * Delivers entries that no consumer has received yet.
   * @param addsPending Whether the entries become pending.
   */
  readNew(
    consumer: Buffer,
    count: number | undefined,
    addsPending: boolean,
    nowMs: number,
  ): Change<readonly StreamEntry[]> {
    const { stream, group } = this
    if (!this.hasNew) return { next: undefined, reply: [] }
    const range = {
      from: after(group.lastId),
      to: ID_MAX,
      count: count ?? Number.POSITIVE_INFINITY,
    }
    const entries = stream.range(range, sameEntry)
    const facts = factsOf(stream)
    const owner = group.see(consumer, nowMs)
    for (const { id } of entries) {
      group.entriesRead = readWith(facts, group.entriesRead, id)
      group.lastId = id
    }
    if (addsPending) {
      group.putPending(entries.map(({ id }) => ({ id, deliveredMs: nowMs, times: 1n, owner })))
    }
    return this.save(entries)
  }

  /** Returns the entries after `afterId` that are pending for a consumer. */
  readAgain(
    consumer: Buffer,
    afterId: StreamId,
    count = Number.POSITIVE_INFINITY,
    nowMs: number,
  ): Change<DeliveredEntry[]> {
    const { stream, group } = this
    const known = group.consumer(consumer)
    const pending = known
      ? group.pendingIn({ from: after(afterId), count, owner: known.number })
      : []
    const entries = stream.entriesOf(pending.map(({ id }) => id))
    const found = pending.map(({ id }, i) => entries[i] ?? { id, fields: null })
    const delivered = pending.filter((_, i) => entries[i] !== undefined)
    const isSeen = nowMs < (known?.seenMs ?? 0) + SEEN_EVERY_MS
    if (delivered.length === 0 && isSeen) return { next: undefined, reply: found }
    const owner = group.see(consumer, nowMs)
    group.putPending(
      delivered.map(({ id, times }) => ({ id, deliveredMs: nowMs, times: times + 1n, owner })),
    )
    return this.save(found)
  }

  /** @returns how many of the entries were pending. */
  acknowledge(ids: readonly StreamId[]): Change<number> {
    const count = this.group.removePending(ids)
    return count === 0 ? { next: undefined, reply: 0 } : this.save(count)
  }

  /** Transfers pending entries to `consumer`. Deleted entries are dropped from the pending list. */
  claim(
    consumer: Buffer,
    ids: readonly StreamId[],
    how: Claim,
    nowMs: number,
  ): Change<StreamEntry[]> {
    const { stream, group } = this
    const { lastId = ID_MIN, isForced = false } = how
    const pending = group.pendingOf(ids)
    const stored = stream.entriesOf(ids, !needsFields(pending, how, nowMs))
    const entries: StreamEntry[] = []
    const gone: StreamId[] = []
    // An id may be given twice. It is then claimed twice.
    const claimed = new Map<string, Delivery>()
    for (const [i, id] of ids.entries()) {
      const entry = stored[i]
      const found = claimed.get(formatId(id)) ?? pending[i]
      if (entry === undefined && found !== undefined) gone.push(id)
      if (entry === undefined || (found === undefined && !isForced)) continue
      if (found !== undefined && idleMs(found, nowMs) < how.minIdleMs) continue
      claimed.set(formatId(id), deliveryOf(id, found, how))
      entries.push(entry)
    }
    const isMoved = compareIds(lastId, group.lastId) > 0
    if (isMoved) group.lastId = lastId
    const isChanged = this.transfer([...claimed.values()], gone, consumer, nowMs) || isMoved
    return isChanged ? this.save(entries) : { next: undefined, reply: entries }
  }

  /** Like `claim`, for all entries from an id on that have been pending long enough. */
  autoClaim(
    consumer: Buffer,
    from: StreamId,
    count: number,
    how: Claim,
    nowMs: number,
  ): Change<AutoClaimed> {
    const { stream, group } = this
    const entries: StreamEntry[] = []
    const claimed: Delivery[] = []
    const deleted: StreamId[] = []
    const examinedMax = count * EXAMINED_PER_ENTRY
    const pending = group.pendingIn({ from, count: examinedMax + 1 })
    const end = Math.min(pending.length, examinedMax)
    let stored: readonly (StreamEntry | undefined)[] = []
    let i = 0
    for (; i < end && entries.length + deleted.length < count; i += 1) {
      // Read the entries `count` at a time, because usually the first `count` are enough.
      if (i % count === 0) {
        const some = pending.slice(i, i + count)
        const ids = some.map(({ id }) => id)
        stored = stream.entriesOf(ids, !needsFields(some, how, nowMs))
      }
      const [found, entry] = [pending[i]!, stored[i % count]]
      if (entry === undefined) deleted.push(found.id)
      else if (idleMs(found, nowMs) >= how.minIdleMs) {
        claimed.push(deliveryOf(found.id, found, how))
        entries.push(entry)
      }
    }
    const reply = { next: pending[i]?.id ?? ID_MIN, entries, deleted }
    const isChanged = this.transfer(claimed, deleted, consumer, nowMs)
    return isChanged ? this.save(reply) : { next: undefined, reply }
  }

  /** @returns whether anything has changed. */
  private transfer(
    claimed: readonly Delivery[],
    gone: readonly StreamId[],
    consumer: Buffer,
    nowMs: number,
  ): boolean {
    const { group } = this
    group.removePending(gone)
    if (claimed.length === 0) return gone.length > 0
    const owner = group.see(consumer, nowMs)
    group.putPending(claimed.map((each) => ({ ...each, owner })))
    return true
  }

  private save<Reply>(reply: Reply): Change<Reply> {
    return { next: this.stream.saveGroup(this.group), reply }
  }
}

type Delivery = Omit<Pending, 'owner'>

/**
 * Whether a claim may return the fields of any of these entries. It is decided for all together:
 * otherwise a long scan would begin again whenever one more entry becomes idle.
 */
function needsFields(
  pending: readonly (Pending | undefined)[],
  how: Claim,
  nowMs: number,
): boolean {
  const { isJustId, isForced, minIdleMs } = how
  return !isJustId && pending.some((each) => (each ? idleMs(each, nowMs) >= minIdleMs : isForced))
}

function deliveryOf(id: StreamId, found: Delivery | undefined, how: Claim): Delivery {
  // Redis counts one earlier delivery for an entry that was not pending.
  const before = found?.times ?? 1n
  const times = how.times ?? (how.isJustId ? before : before + 1n)
  return { id, deliveredMs: how.deliveredMs, times }
}
