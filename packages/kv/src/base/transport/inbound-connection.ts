import type { Connection } from '@cassiopeia/env'
import {
  AcceptorHandshake,
  CassioError,
  FRAME_OVERHEAD_BYTES,
  type Hello,
  type LoginClaim,
  MessageType,
  NONCE_BYTES,
  PREAMBLE,
  unpack,
  VALUE_BYTES_MAX,
  ValueKind,
  valueBytesMax,
  type Welcome,
} from '@cassiopeia/protocol'
import { peerCertificateError } from './certificate-trust'
import { Link, type LinkLimits, type LinkOwner } from './link'
import { nativeRefusal } from './plain-callers'
import { ProgressWatch } from './progress-watch'
import type { TransportPorts } from './transport-ports'

/** The handler of an accepted connection, for one protocol. */
export interface InboundConnection {
  /** Receives the connection's bytes in order, beginning with the very first. */
  receive(chunk: Buffer): void
  onDrain(): void
  /** The other side sends nothing more, but may still read. This side must end the connection. */
  onEnd(): void
  /** The connection has closed, from whichever side. */
  onClosed(error?: Error): void
  /** Sends the reason, if the protocol allows it, and closes. */
  leave(why: CassioError): void
  /**
   * TLS has become required, and this connection is in plaintext. Requests in progress get their
   * answers. New requests, and requests that are just waiting, get an error that says how to
   * connect.
   */
  retire?(): void
  /** Called some seconds after `retire`: the connection ends even if its caller is silent. */
  dismiss?(): void
  /**
   * The caller's certificate has expired, or its CA was withdrawn. A protocol with one login per
   * connection needs no such handler: the login ends with the certificate, and the connection ends
   * with the login.
   */
  distrust?(problem: string): void
}

export interface InboundConnectionOwner {
  /**
   * Called when the caller has proven its identity. If this throws a CassioError, the caller gets
   * that error, and the connection is closed.
   * @param login The result of `logIn`. `adopt` gets it too, in the same turn.
   */
  welcome(hello: Hello, login?: object): Welcome
  /**
   * @param login The result of `logIn`; absent for a caller that has proven the secret.
   * @returns the link's owner from now on.
   */
  adopt(link: Link, hello: Hello, login?: object): LinkOwner
  /**
   * Checks a client that does not have the secret.
   * @throws CassioError, which the caller gets.
   */
  logIn(claim: LoginClaim, connection: Connection): object | Promise<object>
  /** Rejects with the error for a wrong proof of the secret, after any delay against guessing. */
  refuseProof(connection: Connection): Promise<never>
}

/** The limits for a handshake message, whose sender is unknown. */
const HANDSHAKE_LIMITS = { elementsMax: 64, depthMax: 4 }
/** The limit for unread output during the handshake, when PONGs could otherwise pile up. */
const HANDSHAKE_OUTPUT_BYTES_MAX = 64 * 1024

/**
 * An accepted connection with the native protocol. It begins with a preamble and the handshake.
 * Then `InboundConnectionOwner.adopt` takes over its `Link`.
 */
export class NativeInboundConnection implements InboundConnection, LinkOwner {
  private readonly link: Link
  private readonly handshake: AcceptorHandshake
  private preambleBytes = 0
  /** After a wrong proof, messages are ignored until the refusal is due. */
  private isRefused = false
  /** Set if the caller is another node. */
  private peerAddress: string | undefined
  /** The link's owner after the handshake. */
  private successor: LinkOwner | undefined
  private watch: { cancel(): void }

  constructor(
    private readonly connection: Connection,
    private readonly options: AcceptorOptions,
    private readonly ports: TransportPorts,
    private readonly owner: InboundConnectionOwner,
  ) {
    this.link = new Link(connection, ports.time, ports.flusher, options.limits, this)
    const nonce = ports.random.bytes(NONCE_BYTES)
    this.handshake = new AcceptorHandshake(options.nodeId, options.secret, nonce, {
      secretsAlso: options.secretsAlso,
      binding: connection.channel?.binding,
      hasTls: ports.tls !== undefined,
    })
    this.watch = ports.timers.after(options.handshakeTimeoutMs, () => this.checkHandshake())
  }

  receive(chunk: Buffer): void {
    const rest = this.preambleBytes < PREAMBLE.length ? this.readPreamble(chunk) : chunk
    if (rest.length > 0) this.link.receive(rest)
    const isUnknown = this.successor === undefined && !this.link.closed
    if (isUnknown && this.link.outputBytes > HANDSHAKE_OUTPUT_BYTES_MAX) {
      this.dropStalled()
    }
  }

  onDrain(): void {
    this.link.onDrain()
  }

  onEnd(): void {
    this.connection.end()
  }

  onClosed(error?: Error): void {
    this.link.release()
    this.link.onConnectionClosed(error)
  }

  leave(why: CassioError): void {
    this.link.goodbye(why)
    this.onLinkClosed()
  }

  retire(): void {
    if (this.successor !== undefined && this.peerAddress === undefined)
      this.link.send(MessageType.LEAVING, Buffer.alloc(0))
  }

  dismiss(): void {
    this.leave(nativeRefusal())
  }

  distrust(problem: string): void {
    if (this.peerAddress !== undefined) this.refuse(peerCertificateError(this.peerAddress, problem))
  }

  onMessage(type: number, buffer: Buffer, from: number, to: number): void {
    if (this.isRefused) return
    try {
      const message = unpack(buffer.subarray(from, to), HANDSHAKE_LIMITS)
      if (type === MessageType.HELLO) {
        this.onHello(message)
      } else if (type === MessageType.PROOF) {
        this.onProof(message)
      } else {
        throw new CassioError('CASSIO_PROTOCOL', 'the handshake comes first')
      }
    } catch (error) {
      this.onFailure(error)
    }
  }

  onLinkClosed(error?: Error): void {
    this.watch.cancel()
    this.successor?.onLinkClosed(error)
    this.successor = undefined
  }

  /** @returns the rest of the chunk after the preamble. Empty if the preamble is wrong. */
  private readPreamble(chunk: Buffer): Buffer {
    let at = 0
    while (at < chunk.length && this.preambleBytes < PREAMBLE.length) {
      if (chunk[at] !== PREAMBLE[this.preambleBytes]) {
        this.refusePreamble()
        return chunk.subarray(chunk.length)
      }
      at += 1
      this.preambleBytes += 1
    }
    return chunk.subarray(at)
  }

  /** Refuses another version of the preamble, or other bytes that begin like it. */
  private refusePreamble(): void {
    const text = "this port speaks another version of Cassiopeia's native protocol"
    this.connection.write(Buffer.from(`-ERR CASSIO_PROTOCOL ${text}\r\n`))
    this.link.end()
    this.onLinkClosed()
  }

  private onHello(message: unknown): void {
    const challenge = this.handshake.onHello(message)
    if (this.ports.tls?.refuses(this.connection) === true) throw nativeRefusal()
    this.link.sendPacked(MessageType.CHALLENGE, challenge)
  }

  private onProof(message: unknown): void {
    const { handshake, owner, connection } = this
    let hello: Hello
    try {
      hello = handshake.onProof(message)
    } catch (error) {
      if ((error as CassioError).code !== 'CASSIO_UNAUTHORIZED') throw error
      this.isRefused = true
      owner.refuseProof(connection).catch((refusal: unknown) => this.onFailure(refusal))
      return
    }
    const login = handshake.login && owner.logIn(handshake.login, connection)
    if (!(login instanceof Promise)) {
      this.admit(hello, login)
      return
    }
    login
      .then((checked: object) => {
        if (!this.link.closed) this.admit(hello, checked)
      })
      .catch((error: unknown) => this.onFailure(error))
  }

  private onFailure(error: unknown): void {
    const unreadable = () => new CassioError('CASSIO_PROTOCOL', 'the handshake cannot be read')
    this.refuse(error instanceof CassioError ? error : unreadable())
  }

  private admit(hello: Hello, login: object | undefined): void {
    const { options, ports, link, connection } = this
    if (hello.role === 'peer') ports.tls?.checkPeer(connection.channel, hello)
    const welcome = this.owner.welcome(hello, login)
    // A peer may pass on a value that was written while `valueBytesMax` was higher.
    const valueBytes =
      hello.role === 'peer'
        ? VALUE_BYTES_MAX
        : valueBytesMax(ValueKind.dataType, options.valueBytesMax)
    link.reader.maxPayloadBytes = valueBytes + FRAME_OVERHEAD_BYTES
    link.sendPacked(MessageType.WELCOME, welcome)
    const successor = this.owner.adopt(link, hello, login)
    if (hello.role === 'peer') this.peerAddress = hello.address
    this.successor = successor
    link.owner = {
      onMessage: (type, buffer, from, to) => successor.onMessage(type, buffer, from, to),
      onLinkClosed: (error) => this.onLinkClosed(error),
      onBudgetFreed: () => successor.onBudgetFreed?.(),
      onStalled: () => this.dropStalled(),
    }
    this.watch.cancel()
    this.watch = new ProgressWatch(
      ports.timers,
      options.frameTimeoutMs,
      link,
      () => this.refuse(new CassioError('CASSIO_PROTOCOL', 'a frame took too long to arrive')),
      () => this.dropStalled(),
    )
  }

  private dropStalled(): void {
    this.ports.repeatedLines.warn('connection dropped: it does not read', {
      remote: this.link.remote,
    })
    this.link.destroy()
    // `link.destroy` does nothing if the link has already ended, so close the connection too.
    this.connection.destroy()
    this.onLinkClosed(new Error('it does not read its answers'))
  }

  private checkHandshake(): void {
    if (this.successor !== undefined || this.link.closed) return
    this.refuse(new CassioError('CASSIO_PROTOCOL', 'the handshake took too long'))
  }

  private refuse(error: CassioError): void {
    const event = 'connection refused'
    const fields = { remote: this.link.remote, reason: error.message }
    this.ports.repeatedLines.warn(event, fields, `${event}: ${error.code}`)
    this.link.reject(error)
  }
}

export interface AcceptorOptions {
  readonly nodeId: string
  readonly secret: string | undefined
  readonly secretsAlso?: readonly string[] | undefined
  /** The limit for connections of clients. */
  readonly connectionsMax: number
  /** The addresses of all nodes, including this one. */
  readonly members: readonly string[]
  readonly handshakeTimeoutMs: number
  readonly frameTimeoutMs: number
  readonly valueBytesMax: number
  readonly limits: LinkLimits
}
