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
  parseWatchConsistency,
  type StampText,
  stampText,
  type WatchAnswer,
  type WatchConsistency,
} from '@cassiopeia/protocol'
import {
  checkCallback,
  checkNames,
  keyEncodingOf,
  OptionNames,
  signalOf,
  timeoutOf,
  wantsStored,
} from '../call-options'
import type { Caller } from '../dispatch/caller'
import { encodeBound, encodeKey, type Key } from '../keys/keys'
import { readScanEntry } from '../keys/scan'
import { WatchRequests } from './watch-requests'

/** Options of `client.watch`. Give `key` or `prefix`, or neither for all keys. */
export interface WatchOptions {
  /** Watch only this key. */
  readonly key?: Key | undefined
  /** Watch the keys that begin with these bytes. */
  readonly prefix?: Key | undefined
  /**
   * Continue after the event that had this `cursor`, even if another client got it. Default: start
   * now.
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
   * Called when the client's login has ended and may be renewed. If this is given, the watch waits
   * for new credentials without a limit; otherwise for `timeoutMs`.
   */
  readonly onProblem?: ((error: CassioError) => void) | undefined
  /** Ends the watch with CASSIO_ABORTED. */
  readonly signal?: AbortSignal | undefined
}

/** A change of a key, or a gap: a notice that changes may be missing. */
export type WatchEvent<T = unknown, K = string> = {
  /**
   * Pass it as `from` to continue after this event, also in another process. Every event of a watch
   * has it; only events that you make yourself, as in tests, may lack it.
   */
  readonly cursor?: string
  /** @deprecated Use `cursor`. */
  readonly place: string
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

/** A node answers after this time even when nothing has changed. */
const WAIT_MS = 5_000
const TIMEOUT_MS_DEFAULT = 30_000
/** How many keys have their last stamp kept, so that repeats from a new node can be dropped. */
const KEYS_MAX = 16_384

/**
 * Iterates over changes as they happen. Changes of one key come in order, each once. When the node
 * that reports them is lost, the watch continues through another one.
 */
export class Watch<T = unknown, K = string>
  implements AsyncIterableIterator<ReceivedWatchEvent<T, K>>
{
  /**
   * Resolves when the watch has begun: no later change is missed.
   * @throws as `next` does.
   */
  readonly started: Promise<void>
  private readonly requests: WatchRequests
  private readonly encoding: 'utf8' | 'buffer'
  private readonly isStored: boolean
  private readonly aborter = new AbortController()
  private readonly seen = new BoundedMap<StampText>({ entriesMax: KEYS_MAX })
  private events: ReceivedWatchEvent<T, K>[] = []
  private cursor: string | undefined
  /** All writes acknowledged before this monotonic time have been received. */
  private currentMs = Number.NEGATIVE_INFINITY
  /** `currentMs` before the last answer. `staleMs` uses it while that answer has unread events. */
  private takenMs = Number.NEGATIVE_INFINITY
  /** The request in flight. */
  private polling: Promise<void> | undefined
  private isOver = false
  private rename = (key: unknown): unknown => key

  /**
   * @throws TypeError or RangeError for wrong options.
   * @internal
   */
  constructor(
    private readonly caller: Caller,
    options: WatchOptions,
  ) {
    checkNames(options, OptionNames.watch)
    const { key, prefix, from, onProblem, consistency = 'QUORUM' } = options
    if (key !== undefined && prefix !== undefined) {
      throw new TypeError('give key or prefix, not both')
    }
    if (from !== undefined && typeof from !== 'string') throw new TypeError('from must be text')
    checkCallback('onProblem', onProblem)
    const filter =
      key === undefined ? { prefix: encodeBound(prefix ?? '') } : { key: encodeKey(key) }
    const level = parseWatchConsistency(`${consistency}`)
    const timeoutMs = timeoutOf(options, TIMEOUT_MS_DEFAULT)
    this.encoding = keyEncodingOf(options)
    this.isStored = wantsStored(options)
    this.cursor = from
    const { aborts, ending } = caller.session
    for (const signal of [signalOf(options), ending]) {
      if (signal === undefined || this.aborter.signal.aborted) continue
      const end = () => this.aborter.abort(signal.reason)
      if (signal.aborted) end()
      else {
        aborts.add(signal, end)
        this.aborter.signal.addEventListener('abort', () => aborts.remove(signal, end))
      }
    }
    const terms = {
      filter,
      level,
      from,
      timeoutMs,
      waitMs: WAIT_MS,
      awaitsLogin: true,
      onLoginEnded: onProblem,
    }
    this.requests = new WatchRequests(caller, terms, this.aborter.signal)
    this.started = this.poll()
    this.polling = this.started
    // If the caller does not await `started`, `next` reports the failure.
    this.started.catch(() => {})
  }

  /**
   * How far the watch may be behind, in milliseconds. For every write acknowledged longer ago,
   * `next` has returned an event or a gap, unless the write began before the watch. Infinity until
   * a node reports how far behind it is.
   */
  get staleMs(): number {
    const currentMs = this.events.length > 0 ? this.takenMs : this.currentMs
    return Math.ceil(this.caller.session.ports.clock.monotonicMs() - currentMs)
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

  /** Returns the watch itself, for `for await`. */
  [Symbol.asyncIterator](): this {
    return this
  }

  /**
   * Waits for the next event.
   * @throws CassioError when no node has answered for `timeoutMs`, or when the signal fires;
   *   CASSIO_UNAUTHORIZED when the login has ended.
   */
  async next(): Promise<IteratorResult<ReceivedWatchEvent<T, K>, undefined>> {
    for (;;) {
      const event = this.events.shift()
      if (event !== undefined) return { done: false, value: event }
      if (this.isOver) return { done: true, value: undefined }
      this.polling ??= this.poll()
      try {
        await this.polling
      } catch (error) {
        if (this.isOver) continue
        this.isOver = true
        this.aborter.abort()
        throw error
      } finally {
        this.polling = undefined
      }
    }
  }

  /** Ends the watch. `break` in a `for await` loop calls it. */
  async return(): Promise<IteratorResult<ReceivedWatchEvent<T, K>, undefined>> {
    this.isOver = true
    this.events = []
    this.aborter.abort()
    return { done: true, value: undefined }
  }

  private async poll(): Promise<void> {
    const { answer, currentMs } = await this.requests.next()
    this.take(answer)
    this.takenMs = this.currentMs
    this.currentMs = Math.max(this.currentMs, currentMs ?? this.currentMs)
  }

  private take({ place: cursor, gap, cells, marks }: WatchAnswer): void {
    // Only the last event of an answer gets the new cursor. A watch that continues from an earlier
    // event gets the whole answer again, and misses nothing.
    const before = this.cursor ?? cursor
    this.cursor = cursor
    if (gap !== undefined) {
      this.events.push({ type: 'gap', reason: gap, cursor: before, place: before })
    }
    for (let at = 0, i = 0; at < cells.length; at += cellSize(cells, at), i += 1) {
      if (!this.isNewer(cells, at)) continue
      const isLast = at + cellSize(cells, at) === cells.length
      const hasValue = (marks[i]! & ChangeMark.valueless) === 0
      this.events.push(this.eventOf(cells, at, hasValue, isLast ? cursor : before))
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
      place: cursor,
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

  /** Whether this change is newer than the last one reported for its key. */
  private isNewer(cells: Buffer, at: number): boolean {
    const name = cellKey(cells, at).toString('latin1')
    const stamp = stampText(cells, at + CELL_STAMP_AT)
    if (stamp <= (this.seen.get(name) ?? '')) return false
    this.seen.setNewest(name, stamp)
    return true
  }
}
