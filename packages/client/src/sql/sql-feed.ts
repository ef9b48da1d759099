import { backoffMs, Sleeper, sleep, type Timer } from '@cassiopeia/env'
import {
  CassioError,
  errorFromWire,
  formatDuration,
  type SqlChangesAnswer,
  type SqlChangesParams,
  type SqlStatement,
} from '@cassiopeia/protocol'
import type { PoolNode } from '../connection/pool-node'
import { ANY_NODE } from '../dispatch/routing-policy'
import { isOfNode, type SqlRequests } from './sql-requests'
import { LiveQuery, type SqlSubscription, type SubscriptionOwner } from './sql-subscription'
import type { SqlSubscribeOptions } from './sql-types'

type Query = LiveQuery<unknown>

/** A node answers a poll within `WAIT_MS`, changes or not. The client waits `GRACE_MS` longer. */
const WAIT_MS = 2_000
const GRACE_MS = 3_000
const PAUSE_MS_MIN = 50
const PAUSE_MS_MAX = 2_000
const RATE_LIMIT_PAUSE_MS = 500
/** How many subscriptions may be starting at a time. A connection takes 256 calls. */
const STARTS_MAX = 32
/** The client moves to another node when its node has been cut off from the cluster this long. */
const STALE_MS_MAX = 20_000

/** The state of a `SqlFeed`, which serves the subscribed queries, while it polls one node. */
interface FeedSession {
  readonly node: PoolNode
  readonly id: string
  readonly sinceMs: number
  readonly aborter: AbortController
  /** The number that identifies each query that the node runs or is starting. */
  readonly numbers: Map<Query, number>
  readonly queries: Map<number, Query>
  readonly waiting: Set<Query>
  /** How many queries are being started now. */
  starts: number
  lastNumber: number
  /** Why a query could not be started, if another node may do better. */
  failure?: unknown
}

/**
 * Serves all SQL subscriptions of a client. One long poll fetches their events from one node. After
 * any failure the subscriptions restart at another node. Each subscription then compares the new
 * rows with the rows that it already has.
 */
export class SqlFeed implements SubscriptionOwner {
  /** Each query, with the timer that ends it if its first rows do not arrive. */
  private readonly queries = new Map<Query, Timer>()
  private feed: FeedSession | undefined
  private isRunning = false
  private readonly sleeper: Sleeper

  constructor(private readonly requests: SqlRequests) {
    const { session } = requests.caller
    this.sleeper = new Sleeper(session.ports.timers)
    session.ending.addEventListener('abort', () => {
      for (const query of [...this.queries.keys()]) query.close()
    })
  }

  subscribe<Row>(statement: SqlStatement, options: SqlSubscribeOptions): SqlSubscription<Row> {
    this.requests.timeoutOf(options)
    return new LiveQuery<Row>(this, statement, options)
  }

  add(query: Query): void {
    const { session } = this.requests.caller
    session.dispatcher()
    const giveUp = () => {
      if (query.hasBegun) return
      query.end(query.problem ?? new CassioError('CASSIO_TIMEOUT', 'no node has sent the rows'))
    }
    const timeoutMs = this.requests.timeoutOf(query.options) + WAIT_MS
    this.queries.set(query, session.ports.timers.after(timeoutMs, giveUp))
    this.feed?.waiting.add(query)
    if (this.feed !== undefined) this.startWaiting(this.feed)
    if (!this.isRunning) void this.followAlways()
  }

  remove(query: Query): void {
    const { feed } = this
    this.queries.get(query)?.cancel()
    if (!this.queries.delete(query)) return
    if (this.queries.size === 0) this.sleeper.wake()
    if (feed === undefined) return
    const number = feed.numbers.get(query)
    feed.waiting.delete(query)
    feed.numbers.delete(query)
    if (this.queries.size === 0) feed.aborter.abort()
    else if (feed.queries.delete(number ?? 0)) this.unsubscribe(feed, number)
  }

  private async followAlways(): Promise<void> {
    const { session } = this.requests.caller
    const { clock } = session.ports
    this.isRunning = true
    for (let failures = 0; this.queries.size > 0; ) {
      const sinceMs = clock.monotonicMs()
      let node: PoolNode | undefined
      let connection: PoolNode['connection']
      try {
        node = await this.requests.choose(false)
        if (node === undefined) throw session.dispatcher().pool.login.noNodeError()
        connection = node.connection
        await this.followAt(node)
      } catch (given) {
        // A feed belongs to one login, so it restarts after each renewal. That is not a failure.
        if (session.isRenewed(connection)) {
          await this.sleeper.sleep(PAUSE_MS_MIN)
          continue
        }
        this.requests.avoid(node)
        const error = session.loginError ?? (given as CassioError)
        const isLoggedOut = error.code === 'CASSIO_UNAUTHORIZED' && !session.expectsLogin
        const isFinal = isLoggedOut || error.code === 'CASSIO_FORBIDDEN'
        for (const query of [...this.queries.keys()]) {
          if (isFinal) query.end(error)
          else this.report(query, error)
        }
        const hasLasted = clock.monotonicMs() - sinceMs > PAUSE_MS_MAX
        failures = hasLasted ? 0 : failures + 1
        const pauseMs = backoffMs(failures, PAUSE_MS_MIN, PAUSE_MS_MAX)
        if (this.queries.size > 0) await this.sleeper.sleep(pauseMs)
      }
    }
    this.isRunning = false
  }

  /** Returns when the last query has been removed. */
  private async followAt(node: PoolNode): Promise<void> {
    const { caller } = this.requests
    const feed: FeedSession = {
      node,
      id: caller.session.ports.random.bytes(16).toString('hex'),
      sinceMs: caller.session.ports.clock.monotonicMs(),
      aborter: new AbortController(),
      numbers: new Map(),
      queries: new Map(),
      waiting: new Set(),
      starts: 0,
      lastNumber: 0,
    }
    const { signal } = feed.aborter
    const limits = { timeoutMs: WAIT_MS + GRACE_MS, signal }
    const terms = { target: node, isOnce: true }
    try {
      for (let answered = 0; this.queries.size > 0; answered += 1) {
        const params: SqlChangesParams = { feed: feed.id, answered, waitMs: WAIT_MS }
        const answer = await this.withinRate(feed, () =>
          caller.call<SqlChangesAnswer>('sql-changes', params, ANY_NODE, limits, terms),
        )
        if (answered === 0) {
          this.feed = feed
          for (const query of this.queries.keys()) feed.waiting.add(query)
          this.startWaiting(feed)
        }
        this.deliver(feed, answer)
      }
    } catch (error) {
      if (!signal.aborted || feed.failure !== undefined) throw feed.failure ?? error
    } finally {
      this.feed = undefined
      feed.aborter.abort()
      this.unsubscribe(feed, undefined)
    }
  }

  /** @throws CassioError if the feed should move to another node. */
  private deliver(feed: FeedSession, { events, staleMs }: SqlChangesAnswer): void {
    for (const [number, event] of events) {
      const query = feed.queries.get(number)
      if (!('code' in event)) query?.take(event)
      else if (endsFeed(event)) throw errorFromWire(event)
      else query?.end(errorFromWire(event))
    }
    // Stay with each node for at least `STALE_MS_MAX`. Otherwise the feed would keep moving while
    // all nodes are cut off.
    const lastedMs = this.requests.caller.session.ports.clock.monotonicMs() - feed.sinceMs
    if (Math.min(staleMs, lastedMs) < STALE_MS_MAX) return
    const time = formatDuration(staleMs)
    const message = `${feed.node.address} has been cut off from the cluster for ${time}`
    throw new CassioError('CASSIO_UNAVAILABLE', message)
  }

  private startWaiting(feed: FeedSession): void {
    for (const query of feed.waiting) {
      if (feed.starts >= STARTS_MAX || feed.aborter.signal.aborted) return
      feed.waiting.delete(query)
      void this.start(feed, query)
    }
  }

  private async start(feed: FeedSession, query: Query): Promise<void> {
    const number = ++feed.lastNumber
    feed.numbers.set(query, number)
    feed.queries.set(number, query)
    feed.starts += 1
    try {
      const { signal } = feed.aborter
      const options = {
        ...query.options,
        timeoutMs: this.requests.timeoutOf(query.options),
        signal,
      }
      const params = { ...query.statement, feed: feed.id, number }
      await this.withinRate(feed, async () => {
        if (feed.queries.has(number))
          await this.requests.call(feed.node, 'sql-subscribe', params, options)
      })
    } catch (given) {
      const error = given as CassioError
      if (feed.aborter.signal.aborted) return
      if (endsFeed(error)) {
        feed.failure = error
        feed.aborter.abort()
      } else if (error.code === 'CASSIO_TIMEOUT' && query.hasBegun) {
        // The node is still loading its SQLite copy of the tables.
        this.report(query, error)
        if (feed.queries.delete(number)) feed.waiting.add(query)
      } else query.end(error)
    } finally {
      feed.starts -= 1
      this.startWaiting(feed)
    }
  }

  /**
   * Repeats a call while the user's rate limit refuses it. Failing instead would restart the feed
   * and all its queries. With more queries than the rate allows, no restart would ever finish.
   */
  private async withinRate<Answer>(
    feed: FeedSession,
    call: () => Promise<Answer>,
  ): Promise<Answer> {
    const { timers, random } = this.requests.caller.session.ports
    for (;;) {
      try {
        return await call()
      } catch (error) {
        const isLimited = (error as CassioError).userLimit === 'requestsPerSecond'
        if (!isLimited || feed.aborter.signal.aborted) throw error
        await sleep(timers, RATE_LIMIT_PAUSE_MS * (0.5 + random.unit()))
      }
    }
  }

  /** Best effort: the node ends a feed by itself after some seconds without a poll. */
  private unsubscribe({ node, id }: FeedSession, number: number | undefined): void {
    const { caller } = this.requests
    if (caller.session.isClosed || !node.isReady) return
    const params = { feed: id, ...(number !== undefined && { number }) }
    const limits = { signal: caller.session.ending }
    caller.call('sql-unsubscribe', params, ANY_NODE, limits, { target: node }).catch(() => {})
  }

  private report(query: Query, error: Error): void {
    query.problem = error
    try {
      query.onProblem?.(error)
    } catch (thrown) {
      query.end(thrown as Error)
    }
  }
}

/** Whether the error of one query concerns the node or the login, and so all queries. */
function endsFeed({ code }: Pick<CassioError, 'code'>): boolean {
  return isOfNode(code) || code === 'CASSIO_UNAUTHORIZED'
}
