import type { Ports, Timer } from '@cassiopeia/env'
import {
  checkWritable,
  countsOutside,
  type Login,
  type NodeContext,
  type PeerCalls,
  type WatchLevel,
  watchLevelFor,
} from '@cassiopeia/kv'
import {
  CassioError,
  ConsistencyLevel,
  type SqlChangesAnswer,
  type SqlMethod,
  sumOf,
} from '@cassiopeia/protocol'
import { AwaitedWrites, hasAfter } from './awaited-writes'
import { SqlFeeds } from './feeds'
import {
  NodeView,
  type SqlListener,
  type SqlRequest,
  type SqlServer,
  type SqlStream,
} from './node-view'
import { localIds, type ResumableIds } from './resumable'
import { checkReads, checkSchemaChange } from './sql-access'
import type { SqlForwarder } from './sql-forwarder'
import type { SqlRelay } from './sql-relay'
import { type Encoded, isWrite, type RequestMethod, type SubscribeMethod } from './thread/messages'
import { UnsentOutput, type UnsentTotal } from './unsent-output'

/** A view (see `SqlService`) is closed after this long without a request or a subscriber. */
const IDLE_MS = 600_000
/** How often the service checks whether the view is idle, stuck or has failed. */
const CHECK_EVERY_MS = 5_000

const REQUEST_METHODS = {
  'sql-query': 'query',
  'sql-write': 'write',
  'sql-schema': 'schema',
  'sql-plan-schema': 'planSchema',
  'sql-apply-schema': 'applySchema',
  'sql-state': 'state',
} as const

/**
 * SQL on a node, for the SDK and for HTTP. Statements run on a view: a SQLite copy of all tables
 * that a watch keeps current. The service opens a view when one is needed.
 *
 * - `thread/` runs the engine of packages/sql on a thread, and encodes its results there.
 * - `node-view` is the node's side of that thread: requests, deadlines and subscriptions.
 *   `store-calls` reads and writes keys for it.
 * - `sql-access` checks permissions.
 * - `awaited-writes` and `home-changes` make a query outside the home datacenters see the writes
 *   that its option `after` names.
 * - `feeds` carries events to the SDK, and `unsent-output` limits what clients leave unread.
 * - `sql-forwarder` and `sql-relay` let all lanes of a machine use the view of lane 0.
 *
 * Outside the home datacenters, a node with a LOCAL consistency level answers queries from a local
 * view, which follows its own datacenter. Writes get a second view, which follows the home. The
 * reason: adding a unique index relies on every writer having seen the home's schema within the
 * last `SCHEMA_LEASE_MS`. The local view cannot ensure that, because it looks fresh even while it
 * is cut off from the home.
 */
export class SqlService implements SqlServer {
  writesInFlight = 0
  readonly resumable: ResumableIds
  private readonly views = new Map<WatchLevel, NodeView>()
  private readonly total: UnsentTotal
  private readonly feeds: SqlFeeds
  private readonly awaited: AwaitedWrites
  /** Set in every lane but lane 0. Such a lane opens no view. */
  private readonly forwarder: SqlForwarder | undefined
  private relay: SqlRelay | undefined
  private checkTimer: Timer | undefined
  private staysOpen = false

  constructor(
    private readonly node: NodeContext,
    private readonly ports: Pick<Ports, 'workers' | 'random'>,
    calls: PeerCalls,
  ) {
    if ((node.settings.lane?.index ?? 0) > 0) {
      const loaded = require('./sql-forwarder') as typeof import('./sql-forwarder')
      this.forwarder = new loaded.SqlForwarder(node, calls)
    }
    this.resumable = this.forwarder?.resumable ?? localIds()
    this.total = { bytes: 0, bytesMax: node.settings.memory.limits.sqlResults }
    this.feeds = new SqlFeeds(node.transport.timers, this.total)
    this.awaited = new AwaitedWrites(node, () => this.open(ConsistencyLevel.LOCAL_QUORUM))
    node.budgets.meters.add({
      sqlTables: () => sumOf([...this.views.values()], (view) => view.tableBytes),
      sqlRequests: () => sumOf([...this.views.values()], (view) => view.pendingBytes),
      sqlResults: () => this.total.bytes,
    })
  }

  /** Opens the view now, and never closes it for lack of use. */
  keepOpen(): void {
    if (this.forwarder !== undefined) return
    this.staysOpen = true
    try {
      this.open()
    } catch (error) {
      const reason = (error as Error).message
      this.node.transport.repeatedLines.warn('the SQL view cannot be opened', { reason })
    }
  }

  /** Serves a call of the SDK. */
  async answer(
    what: SqlMethod,
    params: unknown,
    callDeadlineMs: number,
    login: Login,
  ): Promise<unknown> {
    if (what === 'sql-unsubscribe') return this.feeds.unsubscribe(params, login)
    if (what === 'sql-changes') {
      const events = await this.feeds.changes(params, login)
      return { events, staleMs: this.staleMs } satisfies SqlChangesAnswer
    }
    // The SDK waits a little longer than `timeoutMs`, so that it learns the cause of a timeout.
    const { timeoutMs } = (params ?? {}) as { readonly timeoutMs?: unknown }
    const limitMs = Number(timeoutMs) > 0 ? Number(timeoutMs) : Number.POSITIVE_INFINITY
    const deadlineMs = Math.min(callDeadlineMs, this.node.nowMs() + limitMs)
    const request = { params, form: 'packed', login, what, deadlineMs } as const
    if (what !== 'sql-subscribe') return this.ask(REQUEST_METHODS[what], request)
    await this.feeds.subscribe(params, login, (to) => this.follow('subscribe', request, to))
    return undefined
  }

  /** Serves a call of another lane. */
  answerLane(params: unknown, deadlineMs: number): Promise<unknown> {
    if (this.relay === undefined) {
      const loaded = require('./sql-relay') as typeof import('./sql-relay')
      this.relay = new loaded.SqlRelay(this.node, this, this.total)
    }
    return this.relay.answer(params, deadlineMs)
  }

  /** @throws CassioError. */
  async ask(method: RequestMethod, request: SqlRequest): Promise<Encoded> {
    const { login, what, params } = request
    if (this.forwarder !== undefined) {
      const answer = this.forwarder.ask(method, request)
      return isWrite(method) ? this.counted(answer) : answer
    }
    if (method === 'planSchema' || method === 'applySchema') checkSchemaChange(login, what)
    else checkReads(login, what, params)
    // Fetch the writes that `after` names, even for a write: the SDK sends a node each token once.
    const local = this.mayLack(request) ? await this.awaited.bring(request) : undefined
    const level = local && ConsistencyLevel.LOCAL_QUORUM
    if (!isWrite(method)) return (await this.open(level).ask(method, local ?? request)).answer
    checkWritable(this.node)
    return this.counted(this.write(method, request))
  }

  private async write(method: RequestMethod, request: SqlRequest): Promise<Encoded> {
    const { answer, seen } = await this.open(ConsistencyLevel.QUORUM).ask(method, request)
    await this.untilQueriesSee(seen, request)
    return answer
  }

  /** Makes a stop of the node wait for a write. */
  private async counted(write: Promise<Encoded>): Promise<Encoded> {
    this.writesInFlight += 1
    try {
      return await write
    } finally {
      this.writesInFlight -= 1
    }
  }

  async follow(
    method: SubscribeMethod,
    request: SqlRequest,
    listener: SqlListener,
  ): Promise<SqlStream | undefined> {
    if (this.forwarder !== undefined) return this.forwarder.follow(method, request, listener)
    checkReads(request.login, request.what, request.params)
    if (method === 'resume' && this.views.size === 0) return undefined
    const local = this.mayLack(request) ? await this.awaited.bring(request) : undefined
    const level = local && ConsistencyLevel.LOCAL_QUORUM
    return this.open(level).follow(method, local ?? request, listener)
  }

  /** Returns a queue for unsent output, limited node-wide. The caller must empty it in the end. */
  unsent<Item>(): UnsentOutput<Item> {
    return new UnsentOutput(this.total)
  }

  /** Ends all subscriptions, because the node stops. */
  endStreams(): void {
    this.feeds.close(stopping())
    this.relay?.feeds.close(stopping())
    this.forwarder?.endStreams(stopping())
    for (const view of this.views.values()) view.endStreams(stopping())
  }

  /** May be called twice. */
  async close(): Promise<void> {
    this.checkTimer?.cancel()
    this.awaited.close()
    this.relay?.close()
    this.endStreams()
    await Promise.all([...this.views.values()].map((view) => view.close(stopping())))
  }

  /** The consistency level of the view for queries and subscriptions. */
  private get readLevel(): WatchLevel {
    const { node } = this
    const { map, ownDatacenter } = node.view
    const isOutside = countsOutside(map.scheme, ownDatacenter)
    return isOutside ? watchLevelFor(node.keyspace.level) : ConsistencyLevel.QUORUM
  }

  /** Whether the request's `after` may name writes that even a fresh local view lacks. */
  private mayLack({ params }: SqlRequest): boolean {
    return hasAfter(params) && this.node.epoch > 0 && this.readLevel !== ConsistencyLevel.QUORUM
  }

  /** How far the views with subscribers may be behind. */
  get staleMs(): number {
    if (this.forwarder !== undefined) return this.forwarder.staleMs
    const views = [...this.views.values()]
    const followed = views.filter(({ hasStreams }) => hasStreams || views.length === 1)
    return Math.max(0, ...followed.map(({ staleMs }) => staleMs))
  }

  /** Waits until the local view shows a write that has committed. A failure is ignored. */
  private async untilQueriesSee(seen: string | undefined, request: SqlRequest): Promise<void> {
    const local = this.views.get(ConsistencyLevel.LOCAL_QUORUM)
    if (seen === undefined || local === undefined) return
    const params = { sql: 'SELECT 1', after: seen }
    await local.ask('query', { ...request, params }).catch(() => {})
  }

  private open(given?: WatchLevel): NodeView {
    const { node, views } = this
    if (node.isStopping) throw stopping()
    if (node.epoch === 0) throw node.notFormed()
    const level = given ?? this.readLevel
    this.checkTimer ??= node.transport.timers.after(CHECK_EVERY_MS, () => this.onCheckTimer())
    // Refuse if the clock is in doubt, because the view drops expired rows by this node's clock.
    const { servingRefusal } = node.stamper
    if (servingRefusal !== undefined) throw servingRefusal
    let view = views.get(level)
    if (view === undefined || view.error !== undefined) {
      view = new NodeView(node, this.ports, level)
      views.set(level, view)
    }
    view.usedAtMs = node.nowMs()
    return view
  }

  private onCheckTimer(): void {
    const { node, views } = this
    this.checkTimer = undefined
    if (node.isStopping) return
    const nowMs = node.transport.time.refresh()
    for (const view of views.values()) view.checkThread()
    this.awaited.tick(nowMs)
    if (this.staysOpen) this.keepOpen()
    for (const [level, view] of views) {
      if (view.isUsed) view.usedAtMs = nowMs
      else if (view.error !== undefined || nowMs - view.usedAtMs >= IDLE_MS) {
        views.delete(level)
        void view.close(new CassioError('CASSIO_CLOSED', 'the SQL view was closed'))
      }
    }
    if (views.size === 0) this.awaited.close()
    else this.checkTimer ??= node.transport.timers.after(CHECK_EVERY_MS, () => this.onCheckTimer())
  }
}

function stopping(): CassioError {
  return new CassioError('CASSIO_CLOSED', 'the node is stopping')
}
