import type { Channel, Connection, ConnectionHandlers } from '../ports/network'
import { type DialTls, noTlsError, refusalOf, TLS_FIRST_BYTE, type TlsContext } from '../ports/tls'
import type { SimConnection } from './sim-connection'
import {
  hashOf,
  type SimCertificate,
  type SimTls,
  type SimTlsContext,
  type TlsFault,
} from './sim-tls'

/** Each side's only handshake message: 0x16, 3, 1, a 2-byte length, and this record as JSON. */
interface Greeting {
  readonly nonce: string
  readonly certificate?: SimCertificate | undefined
}

const HEAD_BYTES = 5

interface Side {
  readonly tls: SimTls
  readonly context: SimTlsContext
  /** Set only on the dialling side: the name to check, and the fault to inject. */
  readonly dial?: { readonly name: string | undefined; readonly fault: TlsFault | undefined }
}

/** Simulated TLS on a simulated connection: one more round trip, and then unencrypted bytes. */
export class SimTlsConnection implements Connection {
  channel: Channel | undefined
  private inner!: SimConnection
  private readonly nonce: string
  private received = Buffer.alloc(0)
  /** The bytes that the owner has written before the handshake was done. */
  private early: Buffer[] = []
  private endsEarly = false
  private paused = false

  static dialled(
    dial: (handlers: ConnectionHandlers) => SimConnection,
    tls: SimTls,
    { context, name }: DialTls,
    fault: TlsFault | undefined,
    handlers: ConnectionHandlers,
  ): Connection {
    const side = { tls, context: context as SimTlsContext, dial: { name, fault } }
    const connection = new SimTlsConnection(side, handlers)
    connection.inner = dial(connection.innerHandlers())
    return connection
  }

  static accepted(
    inner: SimConnection,
    firstBytes: Buffer,
    tls: SimTls,
    context: TlsContext,
    handlers: ConnectionHandlers,
  ): Connection {
    const connection = new SimTlsConnection({ tls, context: context as SimTlsContext }, handlers)
    connection.inner = inner
    connection.received = Buffer.from(firstBytes)
    inner.replaceHandlers(connection.innerHandlers())
    inner.callLater('net:tls', () => connection.readGreeting())
    return connection
  }

  private constructor(
    private readonly side: Side,
    private readonly handlers: ConnectionHandlers,
  ) {
    this.nonce = side.tls.nextNonce()
  }

  get remote(): string {
    return this.inner.remote
  }

  get local(): string {
    return this.inner.local
  }

  get bufferedBytes(): number {
    return this.early.reduce((sum, { length }) => sum + length, this.inner.bufferedBytes)
  }

  get sentBytes(): number {
    return this.inner.sentBytes
  }

  setHandlers(): void {
    throw new Error('setHandlers may be called only once')
  }

  write(bytes: Buffer): void {
    if (this.channel !== undefined) this.inner.write(bytes)
    else if (!this.endsEarly && !this.inner.isClosed) this.early.push(bytes)
  }

  writeAll(parts: readonly Buffer[]): void {
    for (const bytes of parts) this.write(bytes)
  }

  pause(): void {
    this.paused = true
    if (this.channel !== undefined) this.inner.pause()
  }

  resume(): void {
    this.paused = false
    this.inner.resume()
  }

  end(): void {
    if (this.channel === undefined) this.endsEarly = true
    else this.inner.end()
  }

  destroy(): void {
    this.inner.destroy()
  }

  reset(): void {
    this.inner.reset()
  }

  private innerHandlers(): ConnectionHandlers {
    const { handlers } = this
    return {
      onOpen: () => this.greet(),
      onData: (chunk) => {
        if (this.channel !== undefined) {
          handlers.onData(chunk)
          return
        }
        this.received = Buffer.concat([this.received, chunk])
        this.readGreeting()
      },
      onDrain: () => handlers.onDrain?.(),
      onEnd: () => {
        if (this.channel === undefined) this.inner.refuse(new Error('TLS failed: unexpected end'))
        else if (handlers.onEnd === undefined) this.inner.end()
        else handlers.onEnd()
      },
      onClose: (error) => {
        this.early = []
        handlers.onClose(error)
      },
    }
  }

  private greet(): void {
    const { context, dial } = this.side
    const greeting: Greeting = { nonce: this.nonce, certificate: context.certificate }
    // End with a line feed, so that a line-based server answers, as it does to a real ClientHello.
    const body = Buffer.from(`${JSON.stringify(greeting)}\n`)
    const head = Buffer.of(TLS_FIRST_BYTE, 3, 1, body.length >>> 8, body.length & 0xff)
    const sentBytes = dial?.fault === 'half-handshake' ? body.length >>> 1 : body.length
    this.inner.write(Buffer.concat([head, body.subarray(0, sentBytes)]))
  }

  private readGreeting(): void {
    const { received, inner } = this
    if (this.channel !== undefined || inner.isClosed) return
    if (received[0] !== TLS_FIRST_BYTE) {
      inner.refuse(noTlsError())
      return
    }
    if (received.length < HEAD_BYTES) return
    const end = HEAD_BYTES + received.readUInt16BE(3)
    if (received.length < end) return
    let channel: Channel
    try {
      channel = this.channelOf(JSON.parse(received.toString('utf8', HEAD_BYTES, end)))
    } catch {
      inner.refuse(new Error('TLS failed: the handshake is damaged'))
      return
    }
    const refusal = refusalOf(channel.certificate, this.side.dial?.name)
    if (refusal === undefined) this.open(channel, received.subarray(end))
    else inner.refuse(refusal)
  }

  private channelOf({ nonce, certificate }: Greeting): Channel {
    const { tls, context, dial } = this.side
    const nonces = dial === undefined ? [nonce, this.nonce] : [this.nonce, nonce]
    if (dial?.fault === 'man-in-the-middle') nonces.push('another channel')
    const isAskedFor = dial !== undefined || context.cas.length > 0
    return {
      binding: Buffer.from(hashOf(nonces.join('\n')), 'hex'),
      certificate:
        isAskedFor && certificate ? tls.judge(certificate, context, dial?.fault) : undefined,
    }
  }

  /** @param rest What has arrived after the handshake. */
  private open(channel: Channel, rest: Buffer): void {
    const { inner } = this
    if (this.side.dial === undefined) this.greet()
    this.channel = channel
    inner.writeAll(this.early.splice(0))
    if (this.paused) inner.pause()
    if (this.endsEarly) inner.end()
    if (rest.length > 0) inner.unread(rest)
    this.handlers.onOpen?.()
  }
}
