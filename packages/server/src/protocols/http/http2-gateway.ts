import { type Connection, type Http2Link, Http2Server, type Timer } from '@cassiopeia/env'
import {
  ConnectionSlot,
  type InboundConnection,
  type NodeContext,
  type OutputHolder,
  OutputShare,
} from '@cassiopeia/kv'
import type { AnonymousOutput, AnonymousReader } from './exchange/anonymous-output'
import type { HttpSession } from './exchange/http-session'

/**
 * The limit for open requests per connection. Some clients put all their subscriptions on one
 * connection, as the Rust client of Corrosion (a replicated SQLite) does.
 */
const STREAMS_MAX = 1_000
/**
 * How many requests may be open without a completed login, for example while their passwords are
 * checked. Above the limit, the oldest one is reset.
 */
const ANONYMOUS_MAX = 2 * STREAMS_MAX

export interface Http2Owner {
  readonly node: NodeContext
  readonly headerBytesMax: number
  readonly anonymousOutput: AnonymousOutput
  isStopping(): boolean
  onGone(session: Http2Session): void
  /** Serves one HTTP/2 request, which is presented as an HTTP/1.1 connection. */
  serve(connection: Connection, askAdmission: () => boolean, slot: ConnectionSlot): HttpSession
}

/**
 * Serves the clients that speak HTTP/2. Each of their requests is served like an HTTP/1.1
 * connection with one request, so it has the same checks and limits.
 */
export class Http2Gateway {
  readonly sessions = new Set<Http2Session>()
  private readonly server: Http2Server
  /** The requests without a completed login, the oldest first. */
  private readonly anonymous = new Set<Connection>()
  private readonly admitted = new Set<Connection>()

  constructor(readonly owner: Http2Owner) {
    const options = { headerBytesMax: owner.headerBytesMax, streamsMax: STREAMS_MAX }
    this.server = new Http2Server(options, owner.node.transport.timers)
  }

  /** @param askAdmission Returns whether the node accepts one more client. */
  adopt(connection: Connection, askAdmission: () => boolean): Http2Session {
    const link = this.server.serve(connection, (request) => this.serve(request, session))
    const session = new Http2Session(connection, link, this, askAdmission)
    this.sessions.add(session)
    return session
  }

  private serve(request: Connection, parent: Http2Session): void {
    const { anonymous, admitted, owner } = this
    const [oldest] = anonymous
    if (oldest !== undefined && anonymous.size >= ANONYMOUS_MAX) {
      anonymous.delete(oldest)
      oldest.destroy()
    }
    anonymous.add(request)
    const askAdmission = () => {
      if (admitted.size >= owner.node.settings.connectionsMax || !parent.admit()) return false
      // TLS may have become required while the password was checked.
      if (owner.node.transport.tls?.refuses(request) === true) session.retire()
      anonymous.delete(request)
      admitted.add(request)
      return true
    }
    const session = owner.serve(request, askAdmission, parent.slot)
    request.setHandlers({
      onData: (chunk) => session.receive(chunk),
      onDrain: () => session.onDrain(),
      onClose: () => {
        anonymous.delete(request)
        admitted.delete(request)
        session.onClosed()
        parent.forget(session)
      },
    })
    parent.add(session)
  }
}

/**
 * One HTTP/2 connection. It counts as one client once it has requested data.
 *
 * Each request counts its own unread answer against the output budget. But output that was passed
 * to the socket stays there after its request was reset, so the connection counts the socket's
 * output too.
 */
export class Http2Session implements InboundConnection, OutputHolder, AnonymousReader {
  isClient = false
  readonly slot: ConnectionSlot
  private readonly requests = new Set<HttpSession>()
  private isLeaving = false
  private isClosed = false
  private idleTimer: Timer | undefined
  private readonly share: OutputShare

  constructor(
    readonly connection: Connection,
    private readonly link: Http2Link,
    private readonly gateway: Http2Gateway,
    private readonly askAdmission: () => boolean,
  ) {
    this.slot = new ConnectionSlot(gateway.owner.node.access.quotas)
    const { transport, settings } = gateway.owner.node
    this.share = new OutputShare(transport.outputBudget, this, settings.outputPauseBytes)
    this.startIdleTimer('handshakeTimeoutMs')
  }

  get unreadBytes(): number {
    return this.isClosed ? 0 : this.connection.bufferedBytes
  }

  trim(): void {
    if (this.isClient) this.share.trim(this.unreadBytes)
    else this.gateway.owner.anonymousOutput.count(this)
  }

  goOn(): void {}

  onStalled(): void {
    this.connection.destroy()
  }

  admit(): boolean {
    if (this.isClient) return true
    this.isClient = this.askAdmission()
    if (this.isClient) this.gateway.owner.anonymousOutput.forget(this)
    return this.isClient
  }

  add(request: HttpSession): void {
    this.requests.add(request)
    this.idleTimer?.cancel()
    if (this.gateway.owner.isStopping()) this.goAway()
  }

  forget(request: HttpSession): void {
    this.requests.delete(request)
    this.trim()
    if (this.requests.size === 0)
      this.startIdleTimer(this.isLeaving ? 'handshakeTimeoutMs' : 'httpIdleMs')
  }

  /** Tells the client to send its next requests elsewhere. The open ones are answered. */
  goAway(): void {
    if (this.isLeaving) return
    this.isLeaving = true
    this.link.goAway()
    if (this.requests.size === 0) this.startIdleTimer('handshakeTimeoutMs')
  }

  receive(chunk: Buffer): void {
    this.link.receive(chunk)
  }

  onDrain(): void {
    this.link.drained()
    this.trim()
  }

  /** HTTP/2 cannot work half-closed, because the client must acknowledge what it reads. */
  onEnd(): void {
    this.connection.destroy()
  }

  onClosed(): void {
    this.isClosed = true
    this.slot.close()
    this.gateway.sessions.delete(this)
    this.gateway.owner.onGone(this)
    this.gateway.owner.anonymousOutput.forget(this)
    this.share.close()
    this.idleTimer?.cancel()
    this.link.closed()
  }

  /** Called when TLS becomes required. The connection stays open, to refuse its next requests. */
  retire(): void {
    for (const request of this.requests) request.retire()
  }

  dismiss(): void {
    this.goAway()
    for (const request of this.requests) request.dismiss()
  }

  distrust(problem: string): void {
    this.goAway()
    for (const request of this.requests) request.distrust(problem)
  }

  leave(): void {
    this.goAway()
    for (const request of this.requests) request.leave()
  }

  /** Starts the time limit for a connection without requests. */
  private startIdleTimer(limit: 'handshakeTimeoutMs' | 'httpIdleMs'): void {
    const { settings, transport } = this.gateway.owner.node
    this.idleTimer?.cancel()
    if (this.isClosed) return
    this.idleTimer = transport.timers.after(settings[limit], () => {
      if (this.isLeaving) this.connection.destroy()
      else this.goAway()
    })
  }
}
