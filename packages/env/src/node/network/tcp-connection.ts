import { Socket, type SocketConstructorOpts } from 'node:net'
import { drainHighWaterBytes } from '../../format'
import type { Connection, ConnectionHandlers } from '../../ports/network'
import type { TlsContext } from '../../ports/tls'
import { realTime } from '../../real-time'
import { isPartOfRecord, protocolsIn } from '../tls/client-hello'
import { TlsConnection } from '../tls/tls-connection'
import type { NodeTlsContext } from '../tls/tls-context'
import { noteSocketRead } from '../v8/compile-when-busy'
import { Linger, localOf, remoteOf, sentBytesOf, withMessage } from './socket-state'

/**
 * All connections read into this one buffer, so received data needs no allocation. A connection's
 * owner must use or copy the bytes before the next read.
 */
export const received = Buffer.allocUnsafeSlow(64 * 1024)

/** A `Connection` on a TCP socket. `node:net` calls back in a later tick, except where noted. */
export class TcpConnection implements Connection {
  isPassed = false
  private handlers: ConnectionHandlers | undefined
  private failure: Error | undefined
  private closed = false
  private ending = false
  private paused = false
  private linger: Linger | undefined

  /**
   * Wraps an accepted socket. Node.js can read into a given buffer only for outgoing sockets,
   * although accepted sockets have the same kind of handle. So this method moves the handle to a
   * new socket, created as for an outgoing connection. If a future Node.js has a different handle,
   * the accepted socket is used as it is, and reading costs a seventh more.
   */
  static accepted(socket: Socket): TcpConnection {
    const remote = remoteOf(socket)
    const holder = socket as unknown as { _handle: { useUserBuffer?: unknown } | null }
    const handle = holder._handle
    if (typeof handle?.useUserBuffer !== 'function') return new TcpConnection(socket, remote)
    holder._handle = null
    const take = (length: number): boolean => connection.take(length)
    const options = {
      handle,
      allowHalfOpen: true,
      pauseOnCreate: true,
      writableHighWaterMark: drainHighWaterBytes,
      onread: { buffer: received, callback: take },
    }
    const connection = new TcpConnection(new Socket(options as SocketConstructorOpts), remote)
    return connection
  }

  /** Wraps the bare handle of a socket that another process has accepted. */
  static passed(handle: unknown, onClose: () => void): TcpConnection {
    const options = { handle, allowHalfOpen: true, pauseOnCreate: true }
    const connection = TcpConnection.accepted(new Socket(options as SocketConstructorOpts))
    connection.isPassed = true
    connection.socket.once('close', onClose)
    return connection
  }

  constructor(
    private readonly socket: Socket,
    readonly remote: string,
  ) {
    socket.on('error', (error) => {
      this.failure = withMessage(error)
    })
    socket.on('end', () => {
      if (this.handlers?.onEnd === undefined) this.end()
      else if (!this.ending) this.handlers.onEnd()
    })
    socket.on('close', () => this.onClose())
  }

  setHandlers(handlers: ConnectionHandlers): void {
    if (this.handlers !== undefined) throw new Error('setHandlers may be called only once')
    this.handlers = handlers
    const { socket } = this
    if (this.closed) {
      realTime.nextTick(() => handlers.onClose(this.failure))
      return
    }
    // Only 'connect' shows that the socket is open. 'drain' may come earlier, for early writes.
    socket.on('connect', () => handlers.onOpen?.())
    socket.on('drain', () => this.handlers?.onDrain?.())
    // Only for sockets that do not read into `received`.
    socket.on('data', (chunk: Buffer) => this.deliver(chunk))
    if (!this.paused) socket.resume()
  }

  /**
   * Delivers the first `length` bytes of `received`.
   * @returns true, to continue reading; `pause` stops the socket itself.
   */
  take(length: number): boolean {
    this.deliver(received.subarray(0, length))
    return true
  }

  private deliver(chunk: Buffer): void {
    noteSocketRead(chunk.length)
    // After `end`, even a paused connection reads, to see the peer close. It delivers nothing.
    if (!this.paused) this.handlers?.onData(chunk)
  }

  acceptTls(firstBytes: Buffer, context: TlsContext, handlers: ConnectionHandlers): Connection {
    const { socket } = this
    const secure = TlsConnection.accepted(socket, this.remote, handlers)
    secure.isPassed = this.isPassed
    let hello = Buffer.alloc(0)
    const onData = (chunk: Buffer): void => {
      hello = Buffer.concat([hello, chunk])
      if (isPartOfRecord(hello)) return
      this.handlers = undefined
      // Put the bytes back into the socket's buffer, where TLS reads them, or the handshake hangs.
      socket.pause()
      socket.unshift(hello)
      secure.answer(context as NodeTlsContext, protocolsIn(hello))
    }
    this.handlers = { onData, onClose() {} }
    this.ending = true
    onData(firstBytes)
    return secure
  }

  write(bytes: Buffer): void {
    if (!this.ending && !this.closed) this.socket.write(bytes)
  }

  writeAll(parts: readonly Buffer[]): void {
    if (parts.length === 1) {
      this.write(parts[0]!)
      return
    }
    this.socket.cork()
    for (const bytes of parts) this.write(bytes)
    this.socket.uncork()
  }

  get local(): string {
    return localOf(this.socket)
  }

  get bufferedBytes(): number {
    return this.closed ? 0 : this.socket.writableLength
  }

  get sentBytes(): number {
    return sentBytesOf(this.socket)
  }

  pause(): void {
    this.paused = true
    if (!this.ending) this.socket.pause()
  }

  resume(): void {
    this.paused = false
    if (this.handlers !== undefined) this.socket.resume()
  }

  end(): void {
    if (this.ending || this.closed) return
    this.ending = true
    // Closing a socket with unread bytes would reset the connection, and the peer might lose what
    // was just sent. So `Linger` gives the peer some time to close first.
    const linger = new Linger(this)
    this.linger = linger
    this.socket.end(() => linger.onSent())
    this.socket.resume()
  }

  destroy(): void {
    this.ending = true
    this.socket.destroy()
  }

  reset(): void {
    this.ending = true
    if (!this.closed) this.socket.resetAndDestroy()
  }

  private onClose(): void {
    this.closed = true
    this.linger?.cancel()
    this.handlers?.onClose(this.failure)
  }
}
