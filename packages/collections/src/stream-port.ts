import type { Pending, PendingQuery } from './pending-entries'
import type { StreamId } from './stream-id'

/**
 * A stream, as the commands in `stream.ts` and `stream-groups.ts` see it. A small stream is one
 * value, and a large stream is stored in many cells. An instance serves one command, which does its
 * reads first and then makes at most one change.
 */
export interface Stream {
  readonly length: number
  readonly head: StreamHead
  /** Whether the head's counters (`added`, `deletedId`, `groups`) are stored besides `lastId`. */
  readonly isCounted: boolean
  /** The id of the first entry; the lowest possible id if there is none. */
  readonly firstId: StreamId
  /** The id of the last entry; the lowest possible id if there is none. */
  readonly topId: StreamId

  /**
   * Returns the entries of a range, each passed through `convert`. A large stream reads and
   * converts them page by page.
   * @param convert Must be pure. Its function name must be unique: results are cached under it.
   */
  range<Item>(range: EntryRange, convert: (entry: StreamEntry) => Item): readonly Item[]
  entriesOf(ids: readonly StreamId[], isJustId?: boolean): readonly (StreamEntry | undefined)[]
  countBelow(id: StreamId): number
  edit(edit: StreamEdit): NextStream

  group(name: Buffer): Group | undefined
  /** Returns all groups, sorted by name. */
  groups(): readonly Group[]
  /** True only if the group exists and has no new entries. Reads no cells; false if unsure. */
  isKnownIdle(name: Buffer): boolean
  addGroup(name: Buffer, lastId: StreamId, entriesRead: bigint): NextStream
  saveGroup(group: Group): NextStream
  removeGroup(group: Group): NextStream
}

/** The new bytes of a small stream. Undefined for a large stream, which changes in place. */
export type NextStream = Buffer | undefined

export interface StreamEntry {
  readonly id: StreamId
  /** Names and values alternate. */
  readonly fields: readonly Buffer[]
  /** The entry's size, if `entriesOf` has left out its fields. */
  readonly bytes?: number
}

/** Up to `count` entries from `from` to `to`, both included. */
export interface EntryRange {
  readonly from: StreamId
  readonly to: StreamId
  readonly count: number
  readonly isReverse?: boolean
}

/** The identity function, for `Stream.range`. */
export function sameEntry(entry: StreamEntry): StreamEntry {
  return entry
}

/** The fields that a stream stores besides its entries. */
export interface StreamHead {
  /** The highest id that the stream ever had. */
  readonly lastId: StreamId
  /**
   * How many entries were ever added. A stream without groups does not store this count, and
   * reports its current number of entries instead.
   */
  readonly added: bigint
  /** The highest id that XDEL has removed. A stream without groups has the lowest possible id. */
  readonly deletedId: StreamId
  readonly groups: number
}

export interface StreamEdit {
  readonly head?: StreamHead
  /** Whether to store the head's counters. Default: unchanged. */
  readonly isCounted?: boolean
  /** How many of the oldest entries to remove. */
  readonly trimmed?: number
  /** Entries to remove, from `entriesOf` with `isJustId`, sorted by id. Excludes `trimmed`. */
  readonly deleted?: readonly StreamEntry[]
  readonly added?: StreamEntry | undefined
}

/** A consumer group. Its changes take effect with `Stream.saveGroup`. */
export interface Group {
  readonly name: Buffer
  /** The last entry that was delivered to a consumer. */
  lastId: StreamId
  /** How many entries, deleted ones included, were added up to the id `lastId`; -1 if unknown. */
  entriesRead: bigint
  readonly consumerCount: number
  readonly pendingCount: number

  consumer(name: Buffer): NumberedConsumer | undefined
  /** Returns all consumers, in the order of their creation. */
  allConsumers(): readonly CountedConsumer[]
  /** Returns the consumers of pending entries, by their numbers. */
  ownersOf(pending: readonly Pending[]): ReadonlyMap<number, Consumer>
  /**
   * Records that a consumer has requested something, and creates it if it is new.
   * @returns its number.
   */
  see(name: Buffer, seenMs: number): number
  /**
   * Removes a consumer and its pending entries.
   * @returns how many entries were pending.
   */
  forget(number: number): number

  pendingIn(query: PendingQuery): readonly Pending[]
  lastPending(): Pending | undefined
  pendingOf(ids: readonly StreamId[]): readonly (Pending | undefined)[]
  /** Adds entries, or replaces those with the same ids. */
  putPending(pending: readonly Pending[]): void
  /** @returns how many of the entries were pending. */
  removePending(ids: readonly StreamId[]): number
}

export interface Consumer {
  readonly name: Buffer
  /** When the consumer last requested entries and there were any. */
  readonly seenMs: number
}

export interface NumberedConsumer extends Consumer {
  /** Identifies the consumer in its group. `Pending.owner` refers to this number. */
  readonly number: number
}

export interface CountedConsumer extends NumberedConsumer {
  readonly pendingCount: number
}
