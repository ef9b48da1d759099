import { ConcurrencyLimit, nodePorts } from '@cassiopeia/env'
import { CassioError, hideFields } from '@cassiopeia/protocol'
import type { WaitPorts } from '../coordination/waiting'
import { AbortListeners } from '../dispatch/abort-listeners'
import { Dispatcher } from '../dispatch/dispatcher'
import { DeferredCalls } from '../dispatch/order/deferred-calls'
import { Listeners } from '../events'
import { type ClientPorts, type ClientSettings, completeAddress } from '../options'
import type { ClusterView } from './cluster-view'
import { isStillForming, MapRefresher } from './map-refresher'
import { closedError, type LockRequest, OpenCalls } from './open-calls'
import type { PoolNode } from './pool-node'

/** A link is the set of parts that `connect` builds. After a failed `connect`, it is discarded. */
interface Link {
  readonly dispatcher: Dispatcher
  readonly maps: MapRefresher
  readonly stopWatching: (() => void) | undefined
}

/** A lock, a lease or the like, which its client gives up when it is disconnected. */
export interface Holding {
  /** Tells the holder that it is about to be released. Heartbeats continue. */
  warn(reason: Error): void
  release(): Promise<void>
}

/**
 * A client's connection to its cluster, from `connect` to `disconnect`, which takes these steps:
 *
 * 1. Refuse new calls.
 * 2. End waits, watches and mirrors, and tell holders to stop. Waiters begin to leave their lines.
 * 3. Finish the calls that have begun. Locks and leases are still held, and protect their writes.
 * 4. Release locks and leases.
 * 5. Close the connections, once the last request has ended.
 */
export class Session {
  readonly deferredCalls = new DeferredCalls()
  /** The promise of the latest `connect`; undefined if that call failed. */
  connecting: Promise<void> | undefined
  readonly listeners: Listeners
  readonly calls: OpenCalls
  /** Limits the deletes of all `deletePrefix` calls together, so that none is refused. */
  readonly deletes: ConcurrencyLimit
  /** What the client holds, in all keyspaces. */
  readonly holdings = new Set<Holding>()
  private link: Link | undefined
  private madePorts: ClientPorts | undefined
  private closing: Promise<void> | undefined
  /** One promise for each link that is still closing after its `connect` failed. */
  private readonly abandoned = new Set<Promise<void>>()
  private failedConnects = 0
  /** Whether the last `connect` failed only because a credential function gave no result. */
  private lackedCredentials = false
  private readonly aborter = new AbortController()
  /** Ends `connect`, once the writes that wait for it have ended. */
  private readonly connectAborter = new AbortController()
  /** Watches the abort signals of waits that last longer than a single call. */
  readonly aborts = new AbortListeners<() => void>((end) => end())
  /** The open mirrors (see `client.mirror`). They are closed with the session. */
  readonly mirrors = new Set<{ close(): Promise<void> }>()

  constructor(readonly settings: ClientSettings) {
    hideFields(this)
    this.calls = new OpenCalls(() => this.ports, settings.timeoutMs)
    this.deletes = new ConcurrencyLimit(Math.ceil(settings.inFlightMax / 2))
    this.listeners = new Listeners((call) => this.ports.timers.soon(call))
  }

  get ports(): ClientPorts {
    this.madePorts ??= this.settings.ports ?? nodePorts()
    return this.madePorts
  }

  get waitPorts(): WaitPorts {
    const { clock, timers, random } = this.ports
    const { aborts, ending, settings } = this
    return { clock, timers, random, aborts, ending, timeoutMs: settings.timeoutMs }
  }

  /** Whether the client may be logged in as a user, whose permissions can be limited. */
  get mayBeUser(): boolean {
    const { secret, user, token, tls } = this.settings
    return secret === undefined && Boolean(user ?? token ?? tls)
  }

  get isClosed(): boolean {
    return this.calls.state !== 'open'
  }

  /** Fires when the client is disconnected. */
  get ending(): AbortSignal {
    return this.aborter.signal
  }

  /** Whether further calls would have to wait for those in flight. */
  get isFull(): boolean {
    return this.link?.dispatcher.isFull ?? false
  }

  /** If nodes have ended the client's login, the error that says why. */
  get loginError(): CassioError | undefined {
    return this.link?.dispatcher.pool.login.error
  }

  /** The reason to give when a call times out: see `LoginState.lateError`. */
  get lateLoginError(): CassioError | undefined {
    return this.link?.dispatcher.pool.login.lateError
  }

  /** Whether a login that is refused now may succeed later, for example with new credentials. */
  get expectsLogin(): boolean {
    return this.link?.dispatcher.pool.login.isExpected ?? this.lackedCredentials
  }

  /** The epoch of the cluster map in use; 0 before there is one. */
  get epoch(): number {
    return this.link?.dispatcher.epoch ?? 0
  }

  /** How many nodes are connected. */
  get nodeCount(): number {
    return this.link?.dispatcher.pool.ready.length ?? 0
  }

  /**
   * A value size that all connected nodes accept, at most 1 MiB.
   * @throws as `dispatcher` does.
   */
  get valueBytesMax(): number {
    return this.dispatcher().pool.valueBytesMax
  }

  /** The wall clock of the nodes: see `ConnectionPool.wallMs`. */
  wallMs(): number {
    return (this.link?.dispatcher.pool ?? this.ports.clock).wallMs()
  }

  /** Whether new credentials have replaced this connection's credentials, or are about to. */
  isRenewed(connection: PoolNode['connection']): boolean {
    return !this.isClosed && this.link?.dispatcher.pool.login.isRenewed(connection) === true
  }

  connect(): Promise<void> {
    if (this.isClosed) return Promise.reject(closedError())
    this.connecting ??= this.open()
    return this.connecting
  }

  disconnect(): Promise<void> {
    if (this.closing !== undefined) return this.closing
    this.calls.state = 'finishing'
    // Set first, because the callbacks below may call `disconnect` too.
    this.closing = Promise.resolve().then(() => this.close(mirrors))
    const mirrors = [...this.mirrors].map((mirror) => mirror.close())
    this.aborter.abort()
    const reason = new Error('the client has been disconnected')
    for (const holding of [...this.holdings]) holding.warn(reason)
    return this.closing
  }

  /**
   * Waits until the writes that were made under `lock` have ended, and can no longer take effect.
   * @param onHeldUp See `OpenCalls.writesEnded`.
   */
  async writesEnded(lock: LockRequest, onHeldUp: () => void): Promise<void> {
    await this.calls.writesEnded(lock, onHeldUp)
    await this.link?.dispatcher.order.writesEnded()
  }

  /**
   * The dispatcher for a new call. If `connect` has failed, this connects again: nodes may have
   * been started since.
   * @throws CassioError CASSIO_CLOSED after `disconnect`, CASSIO_INVALID before `connect`.
   */
  dispatcher(): Dispatcher {
    if (this.isClosed) {
      this.calls.check()
      const mayGetMap = this.link !== undefined && !this.connectAborter.signal.aborted
      if (this.link?.dispatcher.view === undefined && !mayGetMap) throw closedError()
    }
    if (this.link !== undefined) return this.link.dispatcher
    if (this.failedConnects > 0) {
      // If this `connect` fails too, the calls that wait for it are rejected with its error.
      this.connect().catch(() => {})
      return this.link!.dispatcher
    }
    throw new CassioError('CASSIO_INVALID', 'connect() has not been called')
  }

  /** @throws as `dispatcher` does. */
  maps(): MapRefresher {
    this.dispatcher()
    return this.link!.maps
  }

  /** @throws CassioError CASSIO_INVALID before `connect` has succeeded. */
  view(): ClusterView {
    const view = this.link?.dispatcher.view
    if (view !== undefined) return view
    throw new CassioError('CASSIO_INVALID', 'there is no cluster map yet; await connect() first')
  }

  nodeAt(address: string): PoolNode {
    const { pool } = this.dispatcher()
    const node = pool.nodeAt(completeAddress(address))
    if (node !== undefined) return node
    const known = pool.addresses.join(', ')
    const message = `${address} is not a member or contact point; known: ${known}`
    throw new CassioError('CASSIO_INVALID', message)
  }

  private async open(): Promise<void> {
    const link = this.build()
    this.link = link
    link.dispatcher.pool.open(this.failedConnects)
    await this.fetchMap(link)
  }

  private async fetchMap(link: Link): Promise<void> {
    const { dispatcher, maps } = link
    // If the first `connect` fails, the calls that wait for it fail too. Any later `connect` still
    // rejects when its time is up, but keeps trying in the background while calls are waiting.
    const hasFailedBefore = this.failedConnects > 0
    try {
      await maps.fetchFirst(this.settings.connectTimeoutMs, this.connectAborter.signal)
    } catch (error) {
      const reason = this.isClosed ? closedError() : error
      if (!this.isClosed && hasFailedBefore && dispatcher.inFlight > 0 && isStillForming(reason)) {
        this.connecting = this.fetchMap(link)
        this.connecting.catch(() => {})
        throw reason
      }
      if (reason instanceof CassioError) dispatcher.failWaiting(reason)
      if (this.isClosed) this.connectAborter.abort()
      else this.abandon(link)
      throw reason
    }
  }

  /** Closes the link, so that the next `connect` builds a new one. */
  private abandon(link: Link): void {
    this.link = undefined
    this.connecting = undefined
    this.failedConnects += 1
    this.lackedCredentials = link.dispatcher.pool.login.isExpected
    const closing = closeLink(link).finally(() => this.abandoned.delete(closing))
    this.abandoned.add(closing)
  }

  private build(): Link {
    const { ports, settings, listeners } = this
    const dispatcher = new Dispatcher(settings, ports, this.deferredCalls, () => maps.refresh())
    const { datacenter, failover = [] } = settings
    const datacenters = datacenter === undefined ? [] : [datacenter, ...failover]
    const maps = new MapRefresher(dispatcher, ports, datacenters)
    dispatcher.pool.onEvent = (name, event) => listeners.emit(name, event)
    const stopWatching = ports.onStandstill?.((error) => dispatcher.failWatched(error))
    return { dispatcher, maps, stopWatching }
  }

  private async close(mirrors: readonly Promise<void>[]): Promise<void> {
    const closing = Promise.all([...mirrors, ...this.abandoned, this.finish()])
    const { onStandstill } = this.link === undefined ? {} : this.ports
    if (onStandstill === undefined) await closing
    else await settledOrStill(closing, onStandstill)
    this.listeners.clear()
  }

  private async finish(): Promise<void> {
    const { calls } = this
    await calls.settled()
    const dispatcher = this.link?.dispatcher
    if (this.holdings.size > 0 || dispatcher?.view === undefined) {
      await dispatcher?.order.writesEnded()
    }
    this.connectAborter.abort()
    await Promise.allSettled([...this.holdings].map((holding) => holding.release()))
    await calls.settled()
    calls.state = 'closed'
    if (this.link !== undefined) await closeLink(this.link)
  }
}

async function closeLink({ dispatcher, maps, stopWatching }: Link): Promise<void> {
  maps.close()
  await dispatcher.drain()
  stopWatching?.()
  await dispatcher.close()
}

/** Waits for `work`. Gives up if a simulation's time stops, as `work` could then never finish. */
async function settledOrStill(
  work: Promise<unknown>,
  onStandstill: NonNullable<ClientPorts['onStandstill']>,
): Promise<void> {
  let stopWatching = () => {}
  const still = new Promise<void>((resolve) => {
    stopWatching = onStandstill(() => resolve())
  })
  await Promise.race([work, still])
  stopWatching()
}
