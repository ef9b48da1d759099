import type { Ports, Timer } from '@cassiopeia/env'
import { CassioError, type SqlChangesAnswer, type SqlMethod } from '@cassiopeia/protocol'
import type { Login } from '../../cluster/access/login'
import type { NodeContext } from '../keys/node-context'
import { readOnlyError } from '../keys/read-only'
import { SqlFeeds } from './feeds'
import { NodeView, type SqlListener, type SqlRequest, type SqlStream } from './node-view'
import { checkReads, checkSchemaChange } from './sql-access'
import type { Encoded, RequestMethod, SubscribeMethod } from './thread/messages'
import { UnsentOutput, type UnsentTotal } from './unsent'

/** A view is closed when it has had no request and no subscriber for this long. */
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
 * SQL on a node, for the SDK and for HTTP. It opens a view when one is needed.
 *
 * - `thread/` runs the engine of packages/sql on a thread, and encodes its results there.
 * - `node-view` is the node's side of that thread: requests, deadlines and subscriptions.
 *   `store-calls` reads and writes keys for it.
 * - `sql-access` checks permissions.
 * - `feeds` carries events to the SDK, and `unsent` limits what clients leave unread.
 */
export class SqlService {
  writesInFlight = 0
  private view: NodeView | undefined
  private readonly total: UnsentTotal
  private readonly feeds: SqlFeeds
  private usedAtMs = 0
  private checkTimer: Timer | undefined
  private staysOpen = false

  constructor(
    private readonly node: NodeContext,
    private readonly ports: Pick<Ports, 'workers' | 'random' | 'tuning'>,
  ) {
    this.total = { bytes: 0, bytesMax: node.settings.memory.limits.sqlResults }
    this.feeds = new SqlFeeds(node.transport.timers, this.total)
  }

  /** Opens the view now, and never closes it for lack of use. */
  keepOpen(): void {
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
      return { events, staleMs: this.view?.staleMs ?? 0 } satisfies SqlChangesAnswer
    }
    // The SDK waits a little longer than `timeoutMs`, so that it learns the cause of a timeout.
    const { timeoutMs } = (params ?? {}) as { readonly timeoutMs?: unknown }
    const limitMs = Number(timeoutMs) > 0 ? Number(timeoutMs) : Number.POSITIVE_INFINITY
    const deadlineMs = Math.min(callDeadlineMs, this.node.nowMs() + limitMs)
    const request = { params, form: 'packed', login, what, deadlineMs } as const
    if (what !== 'sql-subscribe') return this.ask(REQUEST_METHODS[what], request)
    return this.feeds.subscribe(params, login, (to) => this.follow('subscribe', request, to))
  }

  /** @throws CassioError. */
  async ask(method: RequestMethod, request: SqlRequest): Promise<Encoded> {
    const { login, what, params } = request
    const isWrite = method === 'write' || method === 'applySchema'
    if (method === 'planSchema' || method === 'applySchema') checkSchemaChange(login, what)
    else checkReads(login, what, params)
    if (!isWrite) return this.open().ask(method, request)
    if (this.node.settings.readOnly) throw readOnlyError()
    this.writesInFlight += 1
    try {
      return await this.open().ask(method, request)
    } finally {
      this.writesInFlight -= 1
    }
  }

  /** @see NodeView.follow */
  async follow(
    method: SubscribeMethod,
    request: SqlRequest,
    listener: SqlListener,
  ): Promise<SqlStream | undefined> {
    checkReads(request.login, request.what, request.params)
    if (method === 'resume' && this.view === undefined) return undefined
    return this.open().follow(method, request, listener)
  }

  /** Makes a queue that counts against the node's limit. The caller must empty it in the end. */
  unsent<Item>(): UnsentOutput<Item> {
    return new UnsentOutput(this.total)
  }

  /** Ends all subscriptions, because the node stops. */
  endStreams(): void {
    this.feeds.close(stopping())
    this.view?.endStreams(stopping())
  }

  /** May be called twice. */
  async close(): Promise<void> {
    this.checkTimer?.cancel()
    this.endStreams()
    await this.view?.close(stopping())
  }

  private open(): NodeView {
    const { node } = this
    if (node.isStopping) throw stopping()
    if (node.epoch === 0) throw node.notFormed()
    this.usedAtMs = node.nowMs()
    this.checkTimer ??= node.transport.timers.after(CHECK_EVERY_MS, () => this.onCheckTimer())
    if (this.view === undefined || this.view.error !== undefined) {
      this.view = new NodeView(node, this.ports)
    }
    return this.view
  }

  private onCheckTimer(): void {
    const { node, view } = this
    this.checkTimer = undefined
    if (node.isStopping || view === undefined) return
    const nowMs = node.transport.time.refresh()
    view.checkThread()
    if (this.staysOpen) this.keepOpen()
    else if (view.isUsed || (view.error === undefined && nowMs - this.usedAtMs < IDLE_MS)) {
      if (view.isUsed) this.usedAtMs = nowMs
      this.checkTimer = node.transport.timers.after(CHECK_EVERY_MS, () => this.onCheckTimer())
    } else {
      this.view = undefined
      void view.close(new CassioError('CASSIO_CLOSED', 'the SQL view was closed'))
    }
  }
}

function stopping(): CassioError {
  return new CassioError('CASSIO_CLOSED', 'the node is stopping')
}
