import { Sleeper, type Timer, type Timers } from '@cassiopeia/env'
import type { Login } from '@cassiopeia/kv'
import {
  CassioError,
  errorToWire,
  type SqlChangesAnswer,
  type SqlChangesParams,
  type SqlFeedTarget,
} from '@cassiopeia/protocol'
import type { SqlListener, SqlStream } from './node-view'
import { UnsentOutput, type UnsentTotal } from './unsent-output'

type FeedEvent = SqlChangesAnswer['events'][number]

const FEEDS_MAX = 20_000
const WAIT_MS_MAX = 10_000
/** A client's subscriptions form one feed. The feed ends after this long without a poll. */
const SILENCE_MS_MAX = 15_000
const ANSWER_BYTES = 1024 * 1024

class Feed {
  /**
   * By the subscription's number. The value is undefined while the subscription is being set up.
   */
  readonly streams = new Map<number, SqlStream | undefined>()
  readonly sleeper: Sleeper
  /** Counts the polls. The client sends its own count, so a difference reveals a lost answer. */
  answered = 0
  idleTimer: Timer | undefined
  error: CassioError | undefined

  constructor(
    readonly id: string,
    readonly login: Login,
    readonly unsent: UnsentOutput<FeedEvent>,
    timers: Timers,
  ) {
    this.sleeper = new Sleeper(timers)
  }
}

/** Serves the SDK's SQL subscriptions by long polling. See `sql-wire.ts` of packages/protocol. */
export class SqlFeeds {
  private readonly feeds = new Map<string, Feed>()

  constructor(
    private readonly timers: Timers,
    private readonly total: UnsentTotal,
    /** Whether a feed has the subscriptions of many clients, so that each must fail alone. */
    private readonly isShared = false,
  ) {}

  /** Waits for events. @throws CassioError CASSIO_UNAVAILABLE if the feed has ended. */
  async changes(params: unknown, login: Login): Promise<FeedEvent[]> {
    const { feed: id, answered, waitMs } = (params ?? {}) as Partial<SqlChangesParams>
    if (typeof id !== 'string' || id.length > 64 || !(Number(waitMs) >= 0)) throw malformed()
    const feed = answered === 0 && !this.feeds.has(id) ? this.open(id, login) : this.find(id, login)
    if (answered !== feed.answered) throw this.end(feed, unknownFeed())
    feed.answered += 1
    // A feed holds one poll at a time, so `FEEDS_MAX` bounds the polls too.
    feed.sleeper.wake()
    feed.idleTimer?.cancel()
    const sleepMs = answered > 0 && feed.unsent.isEmpty ? Math.min(Number(waitMs), WAIT_MS_MAX) : 0
    feed.idleTimer = this.timers.after(sleepMs + SILENCE_MS_MAX, () =>
      this.end(feed, unknownFeed()),
    )
    if (sleepMs > 0) await feed.sleeper.sleep(sleepMs)
    if (feed.error !== undefined) throw feed.error
    const events = feed.unsent.peek(ANSWER_BYTES)
    feed.unsent.drop(events.length)
    return events
  }

  async subscribe(
    params: unknown,
    login: Login,
    follow: (listener: SqlListener) => Promise<SqlStream | undefined>,
  ): Promise<SqlStream | undefined> {
    const { feed: id, number } = (params ?? {}) as Partial<SqlFeedTarget>
    const feed = this.find(id, login)
    const { streams } = feed
    if (typeof number !== 'number' || streams.has(number)) throw malformed()
    const add = (event: FeedEvent[1]) => {
      if (!streams.has(number)) return
      const full = feed.unsent.add([number, event], 'code' in event ? [] : event)
      if (full === undefined) feed.sleeper.wake()
      else if (!this.isShared) this.end(feed, full)
      else {
        this.unsubscribe({ feed: id, number }, login)
        feed.unsent.force([number, 'code' in event ? event : errorToWire(full)])
        feed.sleeper.wake()
      }
    }
    const onEnd = (error: CassioError) => {
      add(errorToWire(error))
      streams.delete(number)
    }
    streams.set(number, undefined)
    try {
      const stream = await follow({ onEvent: add, onEnd })
      if (streams.has(number)) streams.set(number, stream)
      else stream?.close()
      return stream
    } catch (error) {
      streams.delete(number)
      throw error
    }
  }

  unsubscribe(params: unknown, login: Login): void {
    const { feed: id, number } = (params ?? {}) as Partial<SqlFeedTarget>
    const feed = this.find(id, login)
    if (number === undefined) this.end(feed, unknownFeed())
    else {
      feed.streams.get(number)?.close()
      feed.streams.delete(number)
    }
  }

  close(error: CassioError): void {
    for (const feed of [...this.feeds.values()]) this.end(feed, error)
  }

  private open(id: string, login: Login): Feed {
    if (this.feeds.size >= FEEDS_MAX) {
      throw new CassioError('CASSIO_OVERLOADED', `${FEEDS_MAX} clients subscribe at this node`)
    }
    const backlogBytesMax = this.isShared ? this.total.bytesMax : undefined
    const feed = new Feed(id, login, new UnsentOutput(this.total, backlogBytesMax), this.timers)
    this.feeds.set(id, feed)
    return feed
  }

  /** Finds a feed only for the connection that opened it: each connection has its own `Login`. */
  private find(id: string | undefined, login: Login): Feed {
    const feed = this.feeds.get(id ?? '')
    if (feed?.login !== login) throw unknownFeed()
    return feed
  }

  private end(feed: Feed, error: CassioError): CassioError {
    this.feeds.delete(feed.id)
    feed.error ??= error
    feed.idleTimer?.cancel()
    for (const stream of feed.streams.values()) stream?.close()
    feed.streams.clear()
    feed.unsent.drop()
    feed.sleeper.wake()
    return error
  }
}

function unknownFeed(): CassioError {
  return new CassioError('CASSIO_UNAVAILABLE', 'this node no longer has these subscriptions')
}

function malformed(): CassioError {
  return new CassioError('CASSIO_INVALID', 'the call about subscriptions is malformed')
}
