import type { Socket } from 'node:net'
import type { TLSSocket } from 'node:tls'
import { drainHighWaterBytes, formatAddress } from '../../format'
import type { Address, Channel, Connection, ConnectionHandlers } from '../../ports/network'
import { type DialTls, noTlsError, refusalOf } from '../../ports/tls'
import { realTime } from '../../real-time'
import { isFlushed, Linger, localOf, sentBytesOf, withMessage } from '../network/socket-state'
import { noteSocketRead } from '../v8/compile-when-busy'
import { channelOf } from './peer-certificate'
import type { NodeTlsContext } from './tls-context'

/** OpenSSL's error when the answer to its first message is not a TLS record. */
const PLAIN_ANSWER = /wrong version number|packet length too long/

/**
 * A connection with TLS on a TCP socket.
 *
 * Callers may reuse their buffers only while `bufferedBytes` is 0, so it should drop to 0 early.
 * Node.js encrypts a write immediately, and usually passes it to the kernel too. But it never
 * reports the write as complete before the end of the event-loop turn. So this class has its own
 * queue, and gives Node.js one batch at a time. That batch counts as buffered only until the kernel
 * has accepted it.
 */
export class TlsConnection implements Connection {
  channel: Channel | undefined
  isPassed = false
  /** Set when the handshake is done. */
  private secure: TLSSocket | undefined
  /** The outermost socket: TLS once it exists, else TCP. Destroying it destroys both. */
  private outer: Socket
  private queue: Buffer[] = []
  private queuedBytes = 0
  /** The size of the batch in flight; 0 if there is none. */
  private batchBytes = 0
  /** The value of `sentBytes` when the batch in flight was started. */
  private batchStart = 0
  private owesDrain = false
  private failure: Error | undefined
  private closed = false
  private ending = false
  private paused = false
  private linger: Linger | undefined

  /** Wraps an accepted socket. Call `answer` to begin the handshake. */
  static accepted(socket: Socket, remote: string, handlers: ConnectionHandlers): TlsConnection {
    // Otherwise the connection would stay open if the peer leaves during the handshake.
    socket.allowHalfOpen = false
    return new TlsConnection(socket, remote, handlers)
  }

  static dialled(
    socket: Socket,
    address: Address,
    { context, name }: DialTls,
    handlers: ConnectionHandlers,
  ): TlsConnection {
    const connection = new TlsConnection(socket, formatAddress(address), handlers)
    socket.on('connect', () => {
      const secure = (context as NodeTlsContext).connect(socket, name)
      connection.handleErrors(secure)
      secure.once('secureConnect', () => {
        const channel = channelOf(secure, 'server', context as NodeTlsContext)
        const refusal = refusalOf(channel.certificate, name)
        if (refusal === undefined) connection.onHandshake(secure, channel)
        else connection.fail(refusal)
      })
    })
    return connection
  }

  private constructor(
    private readonly socket: Socket,
    readonly remote: string,
    private readonly handlers: ConnectionHandlers,
  ) {
    this.outer = socket
    this.handleErrors(socket)
    // Listen on the TCP socket: the TLS socket may emit its 'close' from within `destroy`.
    socket.on('close', () => this.onClose())
  }

  /** Answers the handshake. `offered` lists the protocols that the peer has named by ALPN. */
  answer(context: NodeTlsContext, offered: readonly string[]): void {
    context.accept(this.socket, offered, (secure, failure) => {
      secure.allowHalfOpen = true
      this.handleErrors(secure)
      if (failure === undefined) this.onHandshake(secure, channelOf(secure, 'client', context))
      else this.fail(withPlainMessage(failure))
    })
  }

  setHandlers(): void {
    throw new Error('setHandlers may be called only once')
  }

  write(bytes: Buffer): void {
    this.writeAll([bytes])
  }

  writeAll(parts: readonly Buffer[]): void {
    if (this.ending || this.closed) return
    for (const bytes of parts) {
      if (bytes.length === 0) continue
      this.queue.push(bytes)
      this.queuedBytes += bytes.length
    }
    this.sendBatch()
    if (this.queuedBytes + this.batchBytes >= drainHighWaterBytes) this.owesDrain = true
  }

  get local(): string {
    return localOf(this.socket)
  }

  get bufferedBytes(): number {
    if (this.closed) return 0
    if (this.batchBytes === 0) return this.queuedBytes
    // An empty TCP buffer is no proof: the batch may still wait in TLS, behind a protocol record.
    const isSent = isFlushed(this.socket) && this.sentBytes - this.batchStart > this.batchBytes
    return this.queuedBytes + (isSent ? 0 : this.batchBytes)
  }

  /** Counts encrypted bytes, because only these show the progress within a large write. */
  get sentBytes(): number {
    return this.socket.destroyed ? 0 : sentBytesOf(this.socket)
  }

  pause(): void {
    this.paused = true
    if (!this.ending) this.secure?.pause()
  }

  resume(): void {
    this.paused = false
    this.secure?.resume()
  }

  end(): void {
    if (this.ending || this.closed) return
    this.ending = true
    this.linger = new Linger(this)
    this.sendBatch()
    // Read even while paused, or we would never see the peer close its side.
    this.secure?.resume()
  }

  destroy(): void {
    this.ending = true
    this.outer.destroy()
  }

  reset(): void {
    if (!this.socket.destroyed && !this.socket.connecting) this.socket.resetAndDestroy()
    this.destroy()
  }

  private handleErrors(socket: Socket): void {
    this.outer = socket
    socket.on('error', (error) => {
      const isPlain = this.secure === undefined && PLAIN_ANSWER.test(error.message)
      // Node.js leaves the socket open after some errors of TLS.
      this.fail(isPlain ? noTlsError() : withPlainMessage(error))
    })
  }

  private fail(error: Error): void {
    this.failure ??= error
    this.destroy()
  }

  private onHandshake(secure: TLSSocket, channel: Channel): void {
    // Node.js calls this from within OpenSSL, where a write would be postponed. So wait a tick.
    realTime.nextTick(() => {
      if (!secure.destroyed && !this.socket.destroyed) this.open(secure, channel)
    })
  }

  private open(secure: TLSSocket, channel: Channel): void {
    this.secure = secure
    this.channel = channel
    if (this.paused && !this.ending) secure.pause()
    secure.on('data', (chunk: Buffer) => {
      noteSocketRead(chunk.length)
      if (!this.paused && !this.socket.destroyed) this.handlers.onData(chunk)
    })
    secure.on('end', () => {
      if (this.handlers.onEnd === undefined) this.end()
      else if (!this.ending) this.handlers.onEnd()
    })
    this.sendBatch()
    this.handlers.onOpen?.()
  }

  /** Unless a batch is in flight, writes the queue, or ends the stream if `end` was called. */
  private sendBatch(): void {
    const { secure, queue } = this
    if (secure === undefined || this.batchBytes > 0 || this.socket.destroyed) return
    if (queue.length === 0) {
      if (this.ending && secure.writable) secure.end(() => this.linger?.onSent())
      return
    }
    this.batchBytes = this.queuedBytes
    this.batchStart = this.sentBytes
    this.queue = []
    this.queuedBytes = 0
    const last = queue.pop()!
    if (queue.length === 0) {
      secure.write(last, this.onBatchSent)
      return
    }
    secure.cork()
    for (const bytes of queue) secure.write(bytes)
    secure.write(last, this.onBatchSent)
    secure.uncork()
  }

  private readonly onBatchSent = (error?: Error | null): void => {
    if (error || this.closed) return
    // Within this callback the stream would only queue the next batch, and not encrypt it yet.
    realTime.nextTick(this.continueSending)
  }

  private readonly continueSending = (): void => {
    if (this.closed) return
    this.batchBytes = 0
    this.sendBatch()
    if (!this.owesDrain || this.batchBytes > 0) return
    this.owesDrain = false
    this.handlers.onDrain?.()
  }

  private onClose(): void {
    if (this.closed) return
    this.closed = true
    this.queue = []
    this.linger?.cancel()
    this.handlers.onClose(this.failure)
  }
}

/** Replaces OpenSSL's message, which is mostly numbers and a source path, by its reason. */
function withPlainMessage(error: Error): Error {
  const { reason } = error as { reason?: unknown }
  if (typeof reason !== 'string') return withMessage(error)
  return new Error(`TLS failed: ${reason}`, { cause: error })
}
