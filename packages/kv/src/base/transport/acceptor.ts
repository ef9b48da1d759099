import {
  type Address,
  type Channel,
  type Connection,
  type ConnectionHandlers,
  type Listener,
  type Timer,
  TLS_FIRST_BYTE,
  type TlsContext,
} from '@cassiopeia/env'
import { CassioError, formatAddress, invariant, type PlainConnections } from '@cassiopeia/protocol'
import {
  type AcceptorOptions,
  type InboundConnection,
  type InboundConnectionOwner,
  NativeInboundConnection,
} from './inbound-connection'
import { cqlRefusal, nativeRefusal, PlainCallers, REDIS_REFUSAL } from './plain-callers'
import { type Protocol, protocolOf } from './protocol-of'
import type { TransportPorts } from './transport-ports'

export interface AcceptorOwner extends InboundConnectionOwner {
  /** Serves a connection as a Redis client, if it speaks neither our native protocol nor HTTP. */
  adoptText(connection: Connection): InboundConnection
  /** @param refusal If given, the answer to the first request. A driver reads nothing earlier. */
  adoptCql(connection: Connection, refusal: CassioError | undefined): InboundConnection
  /**
   * @param askAdmission Call it before the caller gets any data. Returns whether one more client
   * may be served.
   */
  adoptHttp(
    connection: Connection,
    isHttp2: boolean,
    askAdmission: () => boolean,
  ): InboundConnection
}

/** The error that a Redis server sends when it has too many clients. */
const TOO_MANY = '-ERR max number of clients reached\r\n'

/** Ignores everything from a caller that was refused, until its connection has closed. */
const DISCARDING: InboundConnection = Object.freeze({
  receive() {},
  onDrain() {},
  onEnd() {},
  onClosed() {},
  leave() {},
})

/**
 * Connections kept free for each peer, besides those of clients: the peer's current connection, and
 * an earlier one that has not closed yet.
 */
const CONNECTIONS_OF_PEER = 2
/**
 * Connections kept free for health checks. A node must not seem dead because it has too many
 * clients.
 */
const CONNECTIONS_OF_PROBES = 2

/**
 * When TLS becomes required, plaintext connections stay open this long. So a request in flight gets
 * an error that says what to do, instead of finding its connection closed.
 */
const PLAIN_GRACE_MS = 3_000

/**
 * The node's listening port. It accepts connections within limits, recognises each protocol by the
 * first bytes, and hands each connection to the `AcceptorOwner`. A connection of the native
 * protocol is handed over only once its handshake is done.
 *
 * Until a caller has sent something, the node cannot tell a client from a peer or a health check.
 * So the node accepts more connections than its limit for clients, and keeps the extra ones for
 * peers and health checks. A caller that turns out to be a client beyond the limit is refused with
 * an error. Clients may be silent for as long as they like. If connections run out, the oldest one
 * that has sent nothing yet is closed.
 */
export class Acceptor {
  /** The connections without TLS. They are counted only if the node has TLS. */
  readonly plain = new PlainCallers<Visitor>()
  private plainGrace: Timer | undefined
  private readonly visitors = new Set<Visitor>()
  /** The connections that have presented a trusted certificate. */
  private readonly certified = new Set<Visitor>()
  /**
   * Connections that may be closed to make space, the oldest first. Such a connection has sent
   * nothing, was refused, is waiting for its SDK login to be checked, or speaks HTTP and has not
   * asked for data yet.
   */
  private readonly dispensable = new Set<Visitor>()
  private clients = 0
  private clientsMax = 0
  /** How many connections are kept free for peers and health checks. */
  private othersMax = 0
  private listener: Listener | undefined
  private closed = false

  constructor(
    private readonly owner: AcceptorOwner,
    readonly options: AcceptorOptions,
    readonly ports: TransportPorts,
  ) {
    this.reserveFor(options.members.length)
  }

  /** Keeps connections free for the other members of a cluster of this size. */
  reserveFor(members: number): void {
    const { options, ports } = this
    this.othersMax = Math.max(0, members - 1) * CONNECTIONS_OF_PEER + CONNECTIONS_OF_PROBES
    const possible = (ports.network.connectionsMax ?? Number.POSITIVE_INFINITY) - this.othersMax
    this.clientsMax = Math.max(1, Math.min(options.connectionsMax, possible))
  }

  /** The number of open connections, whatever their state. */
  get size(): number {
    return this.visitors.size
  }

  /** @throws CassioError CASSIO_ADDRESS_IN_USE, CASSIO_CONFIG. */
  async listen(address: Address): Promise<Address> {
    const { network, logger } = this.ports
    try {
      this.listener = await network.listen(address, (connection) => this.take(connection))
    } catch (error) {
      const where = formatAddress(address)
      if ((error as NodeJS.ErrnoException).code === 'EADDRINUSE') {
        throw new CassioError('CASSIO_ADDRESS_IN_USE', `${where} is taken by another process`)
      }
      const detail = error instanceof Error ? error.message : String(error)
      const message = `cannot listen on ${where}: ${detail}`
      throw new CassioError('CASSIO_CONFIG', message, {}, { cause: error })
    }
    const { connectionsMax } = this.options
    if (this.clientsMax < connectionsMax) {
      const fields = { connectionsMax, possible: this.clientsMax }
      logger.warn(
        'fewer connections than wanted: raise how many files this process may open',
        fields,
      )
    }
    return this.listener.address
  }

  /**
   * Refuses new connections, so that callers immediately try another node. Open connections stay.
   */
  async stopListening(): Promise<void> {
    await this.listener?.close()
  }

  async close(): Promise<void> {
    this.closed = true
    this.plainGrace?.cancel()
    await this.listener?.close()
    const stopping = new CassioError('CASSIO_CLOSED', 'the node is stopping')
    for (const visitor of this.visitors) visitor.leave(stopping)
  }

  /** Ends the plaintext connections, because TLS has become required. Health checks may stay. */
  endPlain(): void {
    const { tls, timers } = this.ports
    for (const visitor of this.plain.all()) visitor.retire()
    this.plainGrace?.cancel()
    this.plainGrace = timers.after(PLAIN_GRACE_MS, () => {
      if (tls?.isRequired !== true) return
      for (const visitor of this.plain.all()) visitor.dismiss()
    })
  }

  /** Ends the connections whose certificates are no longer trusted. Call this once a second. */
  endDistrusted(): void {
    for (const visitor of this.certified) {
      const problem = this.ports.tls!.trust.lapseOf(visitor.connection.channel!.certificate)
      if (problem === undefined) continue
      this.certified.delete(visitor)
      visitor.distrust(problem)
    }
  }

  onEncrypted(visitor: Visitor, channel: Channel): void {
    this.ports.tls!.noteHandshake(channel)
    if (channel.certificate?.isTrusted === true) this.certified.add(visitor)
  }

  /** Call it when a connection has closed. */
  forget(visitor: Visitor): void {
    this.plain.delete(visitor)
    this.visitors.delete(visitor)
    this.certified.delete(visitor)
    this.dispensable.delete(visitor)
    if (visitor.isClient) this.clients -= 1
    invariant(this.clients >= 0, 'a client leaves once')
  }

  /** Returns the handler for a connection whose protocol has just been recognised. */
  introduce(visitor: Visitor, protocol: Protocol): InboundConnection {
    this.dispensable.delete(visitor)
    const { connection } = visitor
    if (protocol === 'http' || protocol === 'http2') {
      // An HTTP caller counts as a client only once it asks for data. Until then its connection may
      // be closed without loss, because it can ask again.
      this.dispensable.add(visitor)
      return this.owner.adoptHttp(connection, protocol === 'http2', () => {
        this.dispensable.delete(visitor)
        this.notePlain(visitor, 'http')
        // TLS may have become required while the password was checked.
        if (this.ports.tls?.refuses(connection) === true) visitor.retire()
        return this.admitClient(visitor)
      })
    }
    if (protocol === 'cql') return this.owner.adoptCql(connection, this.admitCql(visitor))
    if (protocol === 'redis') {
      const isRefused = this.ports.tls?.refuses(connection) === true
      if (!isRefused && this.admitClient(visitor)) {
        this.notePlain(visitor, 'redis')
        return this.owner.adoptText(connection)
      }
      if (isRefused) {
        this.dispensable.add(visitor)
        const fields = { remote: connection.remote }
        this.ports.repeatedLines.warn('connection refused: a Redis client without TLS', fields)
      }
      connection.write(Buffer.from(isRefused ? `-${REDIS_REFUSAL}\r\n` : TOO_MANY))
      connection.end()
      return DISCARDING
    }
    return new NativeInboundConnection(connection, this.options, this.ports, {
      welcome: (hello, login) => {
        // TLS may have become required since the HELLO.
        if (this.ports.tls?.refuses(connection) === true) throw nativeRefusal()
        this.dispensable.delete(visitor)
        if (hello.role !== 'peer' && !this.admitClient(visitor)) throw this.tooMany()
        return this.owner.welcome(hello, login)
      },
      adopt: (link, hello, login) => {
        this.notePlain(visitor, hello.role === 'peer' ? 'peers' : 'sdk')
        return this.owner.adopt(link, hello, login)
      },
      // A wrong password is refused after a second, and must not keep peers out meanwhile.
      logIn: (claim) => {
        this.dispensable.add(visitor)
        return this.owner.logIn(claim, connection)
      },
      refuseProof: () => {
        this.dispensable.add(visitor)
        return this.owner.refuseProof(connection)
      },
    })
  }

  /** @returns the error if the caller is refused. */
  private admitCql(visitor: Visitor): CassioError | undefined {
    const { connection } = visitor
    if (this.ports.tls?.refuses(connection) === true) {
      this.dispensable.add(visitor)
      const fields = { remote: connection.remote }
      this.ports.repeatedLines.warn('connection refused: a CQL driver without TLS', fields)
      return cqlRefusal()
    }
    if (!this.admitClient(visitor)) return this.tooMany()
    this.notePlain(visitor, 'cql')
    return undefined
  }

  private notePlain(visitor: Visitor, kind: keyof PlainConnections): void {
    const { channel, remote } = visitor.connection
    if (this.ports.tls === undefined || channel !== undefined) return
    const host = remote.replace(/:\d+$/, '').replace(/^\[(::ffff:)?(.*)\]$/, '$2')
    this.plain.add(visitor, kind, host)
  }

  private take(connection: Connection): void {
    if (this.closed) {
      connection.destroy()
    } else if (!this.freeConnectionSlot()) {
      this.complain(connection)
      connection.setHandlers({ onData() {}, onClose() {} })
      connection.destroy()
    } else {
      const visitor = new Visitor(connection, this)
      this.visitors.add(visitor)
      this.dispensable.add(visitor)
    }
  }

  /** Closes a dispensable connection if needed. @returns whether a new one can be accepted. */
  private freeConnectionSlot(): boolean {
    if (this.visitors.size < this.clientsMax + this.othersMax) return true
    const [oldest] = this.dispensable
    if (oldest === undefined) return false
    this.dispensable.delete(oldest)
    oldest.connection.destroy()
    return true
  }

  private admitClient(visitor: Visitor): boolean {
    if (this.clients >= this.clientsMax) {
      this.complain(visitor.connection)
      // The refused connection may take some time to close, and must not block a slot meanwhile.
      this.dispensable.add(visitor)
      return false
    }
    this.clients += 1
    visitor.isClient = true
    return true
  }

  private complain({ remote }: Connection): void {
    const fields = { remote, clients: this.clients, clientsMax: this.clientsMax }
    this.ports.repeatedLines.warn('connection refused: too many', fields)
  }

  private tooMany(): CassioError {
    const message = `this node has ${this.clientsMax} clients already, and takes no more`
    return new CassioError('CASSIO_OVERLOADED', message)
  }
}

/** An accepted connection. Its protocol is unknown at first, then a handler takes over. */
export class Visitor {
  isClient = false
  private inbound: InboundConnection | undefined
  /** The bytes so far, while they do not show the protocol. */
  private received: Buffer = NOTHING
  /** Limits the wait for the bytes that show the protocol. */
  private patience: Timer | undefined

  constructor(
    /** Replaced when the caller begins TLS. */
    public connection: Connection,
    private readonly acceptor: Acceptor,
  ) {
    connection.setHandlers(this.handlers())
  }

  /** TLS has become required: new requests get an error. `dismiss` later ends the connection. */
  retire(): void {
    this.inbound?.retire?.()
  }

  dismiss(): void {
    this.inbound?.dismiss?.()
  }

  distrust(problem: string): void {
    this.inbound?.distrust?.(problem)
  }

  private handlers(): ConnectionHandlers {
    return {
      onData: (chunk) => {
        if (this.inbound === undefined) this.listen(chunk)
        else this.inbound.receive(chunk)
      },
      onDrain: () => this.inbound?.onDrain(),
      onEnd: () => {
        if (this.received.length > 0) this.introduce('redis', this.received)
        if (this.inbound === undefined) this.connection.end()
        else this.inbound.onEnd()
      },
      onClose: (error) => {
        this.patience?.cancel()
        this.inbound?.onClosed(error)
        // A connection counts until it has closed, even while it is half-closed.
        this.acceptor.forget(this)
      },
    }
  }

  /**
   * Sends the reason and closes. A caller that has sent nothing gets no reason, because its
   * protocol is unknown.
   */
  leave(why: CassioError): void {
    if (this.inbound === undefined) this.connection.destroy()
    else this.inbound.leave(why)
  }

  /** Sets up TLS. Then the first bytes within it show the protocol. */
  private encrypt(firstBytes: Buffer, context: TlsContext): void {
    const { ports, options } = this.acceptor
    const { remote } = this.connection
    const complain = (reason: string) =>
      ports.repeatedLines.warn('connection refused: no TLS handshake', { remote, reason })
    // The timeout of Node.js counts only silence, so a caller could stay for ever by sending
    // slowly.
    const limit = ports.timers.after(options.handshakeTimeoutMs, () => {
      complain('it took too long')
      this.connection.destroy()
    })
    const handlers = this.handlers()
    this.connection = this.connection.acceptTls!(firstBytes, context, {
      ...handlers,
      onOpen: () => {
        limit.cancel()
        this.acceptor.onEncrypted(this, this.connection.channel!)
      },
      onClose: (error) => {
        limit.cancel()
        if (error !== undefined && this.connection.channel === undefined) complain(error.message)
        handlers.onClose(error)
      },
    })
  }

  private listen(chunk: Buffer): void {
    const { ports, options } = this.acceptor
    const beginsTls = chunk[0] === TLS_FIRST_BYTE && this.received.length === 0
    if (beginsTls && ports.tls !== undefined && this.connection.acceptTls !== undefined) {
      this.encrypt(chunk, ports.tls.context)
      return
    }
    const received = this.received.length === 0 ? chunk : Buffer.concat([this.received, chunk])
    // ALPN is ignored: a proxy may name HTTP/2, and then pass on whatever its client sends.
    const protocol = protocolOf(received)
    if (protocol !== undefined) {
      this.introduce(protocol, received)
      return
    }
    this.received = received === chunk ? Buffer.from(chunk) : received
    // If the protocol is still ambiguous after this timeout, a person is typing a Redis command: an
    // HTTP client would have sent more.
    this.patience ??= ports.timers.after(options.handshakeTimeoutMs, () =>
      this.introduce('redis', this.received),
    )
  }

  private introduce(protocol: Protocol, received: Buffer): void {
    this.patience?.cancel()
    this.received = NOTHING
    this.inbound = this.acceptor.introduce(this, protocol)
    this.inbound.receive(received)
  }
}

const NOTHING = Buffer.alloc(0)
