import type { IncomingMessage, RequestListener, Server, ServerResponse } from 'node:http'
import { Duplex } from 'node:stream'
import { drainHighWaterBytes } from '../format'
import type { Clock } from '../ports/clock'
import type { Connection } from '../ports/network'

export type HttpRequest = IncomingMessage
export type HttpResponse = ServerResponse
export type HttpListener = (
  request: HttpRequest,
  response: HttpResponse,
  /** The stream that `serve` returned for this connection. */
  stream: HttpStream,
) => void

export interface HttpServerOptions {
  /** The limit for a request's first line and headers. A longer request is answered with 431. */
  readonly headerBytesMax: number
  /**
   * How long clients are told to expect an idle connection to stay open. The owner of the server
   * must honour it.
   */
  readonly idleMs: number
}

/**
 * The HTTP server of Node.js, for connections of the `Network` port, real or simulated. It reads
 * requests and writes answers without ever seeing a socket. So one parser, which the Node.js
 * project maintains, serves real and simulated networks, and any handler for `node:http` can be
 * used.
 *
 * It has no timeouts, because those of Node.js are socket timers. The owner closes slow
 * connections.
 */
export class HttpServer {
  private server: Server | undefined

  constructor(
    private readonly listener: HttpListener,
    /**
     * Called when the received bytes are not a valid request. The owner then calls `refuse`, once
     * all earlier requests are answered.
     */
    private readonly onFault: (stream: HttpStream, status: 400 | 431, reason: string) => void,
    private readonly options: HttpServerOptions,
    private readonly clock: Pick<Clock, 'wallMs'>,
  ) {}

  /** Serves a connection. The owner passes the connection's events on to the returned stream. */
  serve(connection: Connection): HttpStream {
    this.server ??= this.create()
    const stream = new HttpStream(connection)
    this.server.emit('connection', stream)
    return stream
  }

  private create(): Server {
    // Loaded when first needed, since most processes never speak HTTP.
    const { createServer } = require('node:http') as typeof import('node:http')
    const { headerBytesMax, idleMs } = this.options
    // The listener checks for a missing Host header, and explains it.
    const server = createServer({ maxHeaderSize: headerBytesMax, requireHostHeader: false })
    server.keepAliveTimeout = idleMs
    // A client that closes its side after the request, as `nc` does at the end of its input, still
    // gets the answer.
    Object.assign(server, { httpAllowHalfOpen: true })
    const listener: RequestListener = (request, response) => {
      const stream = request.socket as unknown as HttpStream
      stream.requests += 1
      stream.isAssembling = false
      stream.track(response)
      // A write after the end causes an 'error' event, which would end the process without a
      // listener.
      response.on('error', () => response.destroy())
      // Node.js would read the machine's clock.
      response.setHeader('Date', new Date(this.clock.wallMs()).toUTCString())
      this.listener(request, response, stream)
    }
    server.on('request', listener)
    // With `Expect`, the listener decides whether it wants the body before the client sends it.
    server.on('checkContinue', listener)
    server.on('checkExpectation', listener)
    server.on('clientError', (error: NodeJS.ErrnoException & { reason?: string }, stream) => {
      const from = stream as unknown as HttpStream
      if (error.code === 'HPE_HEADER_OVERFLOW') {
        const message = `the first line and the headers have more than ${headerBytesMax} bytes`
        this.onFault(from, 431, message)
      } else this.onFault(from, 400, error.reason ?? error.message)
    })
    return server
  }
}

/** A piece of input has the first lines of requests only within this many bytes. */
const PIECE_BYTES = 1024
const VERSION = Buffer.from('HTTP/1.')

/**
 * Where the next piece of input ends. Node.js stops reading while answers are not read, but parses
 * a piece to its end. One chunk can hold two thousand requests, whose objects take 10 MB.
 */
function pieceEnd(bytes: Buffer, from: number): number {
  const at = bytes.length - from > PIECE_BYTES ? bytes.indexOf(VERSION, from + PIECE_BYTES) : -1
  return at < 0 ? bytes.length : at
}

/** A connection as a stream, which the HTTP server of Node.js reads and writes. */
export class HttpStream extends Duplex {
  /** How many requests have arrived with all their headers. */
  requests = 0
  /** How many chunks have arrived. */
  chunks = 0
  /** Whether anything has arrived since the headers of the last request. */
  isAssembling = false
  /** Whether reading is paused until the parser has taken what has arrived. */
  isHeld = false
  /** See `block`. */
  private isBlocked = false
  /** Called when the system has taken the last write. */
  private onFlushed: (() => void) | undefined
  /** How much of `writableLength` was passed to the connection. */
  private passedBytes = 0
  private readonly responses = new Set<HttpResponse>()

  constructor(private readonly connection: Connection) {
    super({ writableHighWaterMark: drainHighWaterBytes })
  }

  /** How many answers have not been passed to the connection completely. */
  get unfinished(): number {
    return this.responses.size
  }

  /** The size of the output that was written, and not passed to the connection yet. */
  get queuedBytes(): number {
    let bytes = this.writableLength - this.passedBytes
    for (const { socket, writableLength } of this.responses) {
      // Only the first answer writes to this stream. The others keep their output themselves.
      if (socket === null) bytes += writableLength
    }
    return this.destroyed ? 0 : Math.max(0, bytes)
  }

  track(response: HttpResponse): void {
    this.responses.add(response)
    response.on('finish', () => this.responses.delete(response))
  }

  /** Takes the next bytes of the connection. */
  receive(chunk: Buffer): void {
    // After the last answer the rest is ignored.
    if (this.writableEnded || this.destroyed) return
    this.isAssembling = true
    this.chunks += 1
    // Copied, because the parser returns parts of it that are read later.
    const copy = Buffer.from(chunk)
    let hasSpace = true
    for (let at = 0; at < copy.length; ) {
      const end = pieceEnd(copy, at)
      hasSpace = this.push(at === 0 && end === copy.length ? copy : copy.subarray(at, end))
      at = end
    }
    if (hasSpace) return
    this.isHeld = true
    this.connection.pause()
  }

  /** Stops reading from the connection even if the parser would take more, or goes on. */
  block(isBlocked: boolean): void {
    if (isBlocked === this.isBlocked || this.destroyed) return
    this.isBlocked = isBlocked
    if (isBlocked) this.connection.pause()
    else if (!this.isHeld) this.connection.resume()
  }

  drained(): void {
    const { onFlushed } = this
    this.onFlushed = undefined
    this.passedBytes = 0
    onFlushed?.()
  }

  /** The client sends no more, but may still read. */
  ended(): void {
    if (!this.destroyed) this.push(null)
  }

  /**
   * Answers bytes that are not a complete request, then closes the connection.
   * @param status The status with its reason: 400 Bad Request.
   */
  refuse(status: string, type: string, body: string): void {
    if (this.writableEnded || this.destroyed) return
    this.end(
      `HTTP/1.1 ${status}\r\nContent-Type: ${type}\r\nContent-Length: ${Buffer.byteLength(body)}\r\n` +
        `Connection: close\r\n\r\n${body}`,
    )
  }

  override _read(): void {
    if (!this.isHeld) return
    this.isHeld = false
    if (!this.isBlocked) this.connection.resume()
  }

  override _write(bytes: Buffer, _encoding: BufferEncoding, done: () => void): void {
    this.connection.write(bytes)
    this.awaitDrain(bytes.length, done)
  }

  /** Sends the head and body of an answer together. */
  override _writev(parts: readonly { readonly chunk: Buffer }[], done: () => void): void {
    this.connection.writeAll(parts.map(({ chunk }) => chunk))
    const bytes = parts.reduce((sum, { chunk }) => sum + chunk.length, 0)
    this.awaitDrain(bytes, done)
  }

  private awaitDrain(bytes: number, done: () => void): void {
    if (this.connection.bufferedBytes < drainHighWaterBytes) done()
    else {
      this.onFlushed = done
      this.passedBytes = bytes
    }
  }

  override _final(done: () => void): void {
    this.connection.end()
    done()
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    // After the last answer the client may still have to read it; `end` waits some time for that.
    if (!this.writableFinished) this.connection.destroy()
    done(error)
  }
}
