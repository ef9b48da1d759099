import {
  BoundedMap,
  type CassioError,
  CELL_STAMP_AT,
  ChangeMark,
  type CollectionInfo,
  cellExpiryMs,
  cellKey,
  cellSize,
  formatStamp,
  isTombstone,
  type StampText,
  stampText,
  stampTextMs,
  type WatchAnswer,
  type WatchConsistency,
} from '@cassiopeia/protocol'
import { checkNames, keyEncodingOf, OptionNames, wantsStored } from '../call-options'
import type { Caller } from '../dispatch/caller'
import { encodeBound, encodeKey, type Key } from '../keys/keys'
import { readScanEntry } from '../keys/scan'
import { compareChanges, EventCursors, type StampedKey } from './event-cursors'
import { fromOf, WatchIterator } from './watch-iterator'

/** Options of `client.watch`. Give `key` or `prefix`, or neither for all keys. */
export interface WatchOptions {
  /** Watch only this key. */
  readonly key?: Key | undefined
  /** Watch the keys that begin with these bytes. */
  readonly prefix?: Key | undefined
  /**
   * Continue after the event that had this `cursor`, even if another client got it. That event does
   * not come again, but on a busy watch earlier events of other keys may. Default: start now.
   */
  readonly from?: string | undefined
  /**
   * With 'QUORUM', the default, the watch follows the home datacenter from anywhere. With
   * 'LOCAL_QUORUM' it follows the client's datacenter, even while that is cut off. The default
   * consistency levels of the client and the keyspace do not apply.
   */
  readonly consistency?: WatchConsistency | undefined
  /** Whether keys come as text or as Buffers. Default 'utf8'. */
  readonly keyEncoding?: 'utf8' | 'buffer' | undefined
  /**
   * 'decoded' returns values as they were set, 'stored' returns each as a `StoredValue`. Default
   * 'decoded'.
   */
  readonly valueEncoding?: 'decoded' | 'stored' | undefined
  /**
   * The watch fails when no node has answered for this many milliseconds. Time in which this
   * process did not run does not count. 1 to 600,000; default 30,000.
   */
  readonly timeoutMs?: number | undefined
  /**
   * Called when the client's login has ended and may be renewed; the watch then waits for it
   * without a limit. Unless `timeoutMs` is given, it is also called when no node has answered for
   * 30 s, and a watch that has begun then waits on instead of failing.
   */
  readonly onProblem?: ((error: CassioError) => void) | undefined
  /** Ends the watch with CASSIO_ABORTED. */
  readonly signal?: AbortSignal | undefined
}

/** A change of a key, or a gap: a notice that changes may be missing. */
export type WatchEvent<T = unknown, K = string> = {
  /** Pass it as `from` to continue after this event, also in another process. */
  readonly cursor: string
} & (
  | {
      /** A key has a new value. */
      readonly type: 'set'
      /** The key that was set. */
      readonly key: K
      /**
       * Undefined when the value was overwritten before it could be read; a later event has the
       * newer one.
       */
      readonly value: T | undefined
      /** The stamp of the write. */
      readonly stamp: string
      /** When the value expires, in milliseconds since the Unix epoch; absent for never. */
      readonly expiresAtMs?: number
      /** Set when the value cannot be decoded, or is too large a collection (see `collection`). */
      readonly error?: CassioError
      /** Set instead of `value` for a collection above 4 MiB. Read it with `client.items`. */
      readonly collection?: CollectionInfo
    }
  | {
      /** A key was deleted. */
      readonly type: 'delete'
      /** The key that was deleted. */
      readonly key: K
      /** The stamp of the delete. */
      readonly stamp: string
    }
  | {
      /** Changes may be missing here: read the keys themselves. */
      readonly type: 'gap'
      /** Why they may be missing. */
      readonly reason: string
    }
)

/** A `WatchEvent` as a watch returns it. */
export type ReceivedWatchEvent<T = unknown, K = string> = WatchEvent<T, K> & {
  /** Pass it as `from` to continue after this event. */
  readonly cursor: string
}

/** How many keys have their last stamp kept, so that repeats from a new node can be dropped. */
const KEYS_MAX = 16_384
/** A stamp that is further ahead of the nodes' clocks is taken for one of an earlier cluster. */
const AHEAD_MS_MAX = 10_000

/**
 * Iterates over changes as they happen. Changes of one key come in order, each once. When the node
 * that reports them is lost, the watch continues through another one.
 */
export class Watch<T = unknown, K = string> extends WatchIterator<ReceivedWatchEvent<T, K>> {
  private readonly encoding: 'utf8' | 'buffer'
  private readonly isStored: boolean
  private readonly seen = new BoundedMap<StampText>({ entriesMax: KEYS_MAX })
  private readonly cursors: EventCursors
  private rename = (key: unknown): unknown => key

  /**
   * @throws TypeError or RangeError for wrong options.
   * @internal
   */
  constructor(caller: Caller, options: WatchOptions) {
    checkNames(options, OptionNames.watch)
    const { key, prefix } = options
    if (key !== undefined && prefix !== undefined) {
      throw new TypeError('give key or prefix, not both')
    }
    const filter =
      key === undefined ? { prefix: encodeBound(prefix ?? '') } : { key: encodeKey(key) }
    const [encoding, isStored] = [keyEncodingOf(options), wantsStored(options)]
    const cursors = new EventCursors(fromOf(options))
    super(caller, filter, options, cursors.ofNode)
    this.cursors = cursors
    this.encoding = encoding
    this.isStored = isStored
  }

  /**
   * Renames the keys of this watch for `withPrefix`. Call it before iterating.
   * @internal
   */
  renamed<Name>(rename: (key: K) => Name): Watch<T, Name> {
    const renamed = this as unknown as Watch<T, Name>
    renamed.rename = rename as (key: unknown) => unknown
    return renamed
  }

  /** @internal */
  protected take({ place: cursor, gap, cells, marks, wallMs }: WatchAnswer): void {
    if (gap !== undefined) {
      if (wallMs !== undefined) this.forgetIfAhead(wallMs)
      // The gap covers the changes of its answer too. An earlier cursor would lead to it again.
      this.events.push({ type: 'gap', reason: gap, cursor })
    }
    const changes: (StampedKey & { readonly at: number; readonly hasValue: boolean })[] = []
    for (let at = 0; at < cells.length; at += cellSize(cells, at)) {
      const hasValue = (marks[changes.length]! & ChangeMark.valueless) === 0
      const stamp = stampText(cells, at + CELL_STAMP_AT)
      changes.push({ key: cellKey(cells, at), stamp, at, hasValue })
    }
    changes.sort(compareChanges)
    const cursors = this.cursors.take(changes, cursor, (change) => this.isNewer(change))
    for (const [i, { at, hasValue }] of changes.entries()) {
      const own = cursors[i]
      if (own !== undefined) this.events.push(this.eventOf(cells, at, hasValue, own))
    }
  }

  private eventOf(
    cells: Buffer,
    at: number,
    hasValue: boolean,
    cursor: string,
  ): ReceivedWatchEvent<T, K> {
    const { key, value, error, collection } = readScanEntry(cells, at, this.encoding, this.isStored)
    const known = {
      key: this.rename(key) as K,
      stamp: formatStamp(cells, at + CELL_STAMP_AT),
      cursor,
    }
    if (isTombstone(cells, at)) return { type: 'delete', ...known }
    const expiresAtMs = cellExpiryMs(cells, at)
    return {
      type: 'set',
      ...known,
      value: hasValue ? (value as T) : undefined,
      ...(expiresAtMs > 0 && { expiresAtMs }),
      ...(hasValue && error && { error }),
      ...(hasValue && collection && { collection }),
    }
  }

  /** A cluster may be rebuilt with an earlier clock. The old stamps would hide its changes. */
  private forgetIfAhead(wallMs: number): void {
    this.cursors.forgetIfAhead(wallMs)
    for (const [name, stamp] of this.seen)
      if (stampTextMs(stamp) > wallMs + AHEAD_MS_MAX) this.seen.delete(name)
  }

  /** Whether this change is newer than the last one reported for its key. */
  private isNewer({ key, stamp }: StampedKey): boolean {
    const name = key.toString('latin1')
    if (stamp <= (this.seen.get(name) ?? '')) return false
    this.seen.setNewest(name, stamp)
    return true
  }
}
