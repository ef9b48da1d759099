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
  /** The keep-alive time announced to clients. The code that uses this server must honour it. */
  readonly idleMs: number
}

/**
 * Runs the HTTP server of Node.js on connections of our `Network` interface instead of sockets. So
 * one parser, which the Node.js project maintains, serves real and simulated networks, and any
 * handler for `node:http` can be used.
 *
 * This server has no timeouts, because Node.js implements them with socket timers. The code that
 * uses the server (its *owner*) must close slow connections.
 */
export class HttpServer {
  private server: Server | undefined

  constructor(
    private readonly listener: HttpListener,
    /**
     * Called when the received bytes are not a valid request. The server's owner then calls
     * `stream.refuse`, once all earlier requests are answered.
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
    // The listener checks for a missing Host header itself, so that it can explain the error.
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
      // A write after the end causes an 'error' event. If the event had no handler, it would end
      // the process.
      response.on('error', () => response.destroy())
      // Set the date from our clock. Node.js would use the machine's, even in a simulation.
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

/** Input goes to the parser in pieces. A piece ends at the first request line past this size. */
const PIECE_BYTES = 1024
const REQUEST_LINE_MARK = Buffer.from('HTTP/1.')

/**
 * Returns where the next piece of input ends. Node.js stops parsing while the client does not read
 * its answers, but it can stop only between pieces. An uncut chunk could hold two thousand
 * pipelined requests, whose objects take 10 MB.
 */
function pieceEnd(bytes: Buffer, from: number): number {
  const at =
    bytes.length - from > PIECE_BYTES ? bytes.indexOf(REQUEST_LINE_MARK, from + PIECE_BYTES) : -1
  return at < 0 ? bytes.length : at
}

/** A connection as a stream, which the HTTP server of Node.js reads and writes. */
export class HttpStream extends Duplex {
  /** How many requests have arrived with all their headers. */
  requests = 0
  /** How many chunks have arrived. */
  chunks = 0
  /** Whether a request may be incomplete: bytes have arrived since the last request's headers. */
  isAssembling = false
  /** Whether reading is paused until the parser has taken what has arrived. */
  isHeld = false
  /** The callback of the last write. It is called when the connection's buffer has drained. */
  private onFlushed: (() => void) | undefined
  /** How many bytes of `writableLength` were already passed to the connection. */
  private passedBytes = 0
  private readonly responses = new Set<HttpResponse>()

  constructor(private readonly connection: Connection) {
    super({ writableHighWaterMark: drainHighWaterBytes })
  }

  /** How many answers have not been passed to the connection completely. */
  get unfinished(): number {
    return this.responses.size
  }

  /** The size of the output that was written to this stream, but not yet to the connection. */
  get queuedBytes(): number {
    let bytes = this.writableLength - this.passedBytes
    for (const { socket, writableLength } of this.responses) {
      // Only the first response is attached to this stream. The others buffer their own output.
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
    // Input that arrives after the last response is ignored.
    if (this.writableEnded || this.destroyed) return
    this.isAssembling = true
    this.chunks += 1
    // Copied, because the parser hands out views of the chunk that are read later.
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

  drained(): void {
    const { onFlushed } = this
    this.onFlushed = undefined
    this.passedBytes = 0
    onFlushed?.()
  }

  /** Call it when the client has closed its sending side. The client may still read. */
  ended(): void {
    if (!this.destroyed) this.push(null)
  }

  /**
   * Answers bytes that are not a complete request, then closes the connection.
   * @param status The code and its reason phrase, such as '400 Bad Request'.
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
    this.connection.resume()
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
    // After a clean finish, `connection.end` gives the client time to read the last response.
    if (!this.writableFinished) this.connection.destroy()
    done(error)
  }
}
