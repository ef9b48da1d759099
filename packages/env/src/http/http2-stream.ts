import type { IncomingHttpHeaders, ServerHttp2Stream } from 'node:http2'
import { drainHighWaterBytes } from '../format'
import type { Channel, Connection, ConnectionHandlers } from '../ports/network'
import type { Timer, Timers } from '../ports/timers'

/** Output is sent in slices of this size, so that `sentBytes` shows a slow reader's progress. */
const SLICE_BYTES = 64 * 1024
/** After `end`, the stream is reset if the client reads nothing for this long. */
const LINGER_MS = 60_000
/** Hop-by-hop headers, which HTTP/2 does not allow. */
const CONNECTION_HEADERS = /^(connection|keep-alive|transfer-encoding|upgrade)$/
const HEAD_END = '\r\n\r\n'
const CRLF = Buffer.from('\r\n')
const LAST_CHUNK = Buffer.from('0\r\n\r\n')

/**
 * Presents one HTTP/2 stream as a connection that carries one HTTP/1.1 request. The owner writes
 * the response without chunked encoding, and then calls `end`. Any other way of closing resets the
 * stream, so the client knows that the response is incomplete.
 */
export class Http2StreamConnection implements Connection {
  bufferedBytes = 0
  sentBytes = 0
  private handlers: ConnectionHandlers | undefined
  /** The part of the response's head that is written so far. Undefined once the head is sent. */
  private head: Buffer | undefined = Buffer.alloc(0)
  private unsent: Buffer[] = []
  private isSending = false
  private needsDrain = false
  private isEnding = false
  private linger: Timer | undefined

  constructor(
    private readonly stream: ServerHttp2Stream,
    private readonly headers: IncomingHttpHeaders,
    private readonly carrier: Connection,
    private readonly timers: Timers,
  ) {}

  get isPassed(): boolean | undefined {
    return this.carrier.isPassed
  }

  get remote(): string {
    return this.carrier.remote
  }

  get local(): string {
    return this.carrier.local
  }

  get channel(): Channel | undefined {
    return this.carrier.channel
  }

  setHandlers(handlers: ConnectionHandlers): void {
    this.handlers = handlers
  }

  /** Delivers the request. Call it once, after `setHandlers`. */
  start(): void {
    const { stream, headers } = this
    const handlers = this.handlers!
    const isChunked = !stream.endAfterHeaders && headers['content-length'] === undefined
    stream.on('close', () => {
      this.linger?.cancel()
      this.unsent = []
      this.bufferedBytes = 0
      handlers.onClose()
    })
    handlers.onData(requestHead(headers, isChunked))
    stream.on('data', (part: Buffer) => {
      if (part.length === 0 || this.isEnding) return
      const size = Buffer.from(`${part.length.toString(16)}\r\n`)
      handlers.onData(isChunked ? Buffer.concat([size, part, CRLF]) : part)
    })
    stream.on('end', () => {
      // Node.js also emits 'end' after a reset. A truncated body must not look complete.
      if (isChunked && !this.isClosed) handlers.onData(Buffer.from(LAST_CHUNK))
    })
  }

  write(bytes: Buffer): void {
    if (this.isEnding || this.isClosed) return
    const body = this.head === undefined ? bytes : this.takeHead(Buffer.concat([this.head, bytes]))
    if (body.length === 0) return
    this.unsent.push(body)
    this.bufferedBytes += body.length
    this.needsDrain ||= this.bufferedBytes >= drainHighWaterBytes
    this.send()
  }

  writeAll(parts: readonly Buffer[]): void {
    for (const part of parts) this.write(part)
  }

  pause(): void {
    if (!this.isEnding) this.stream.pause()
  }

  resume(): void {
    this.stream.resume()
  }

  end(): void {
    if (this.isEnding || this.isClosed) return
    this.isEnding = true
    if (this.head !== undefined) {
      this.destroy()
      return
    }
    // The rest of the request is discarded.
    this.stream.resume()
    this.lingerFrom(this.sentBytes)
    this.send()
  }

  destroy(): void {
    // Without an error, the reset's code would be NO_ERROR, which clients take as success.
    this.stream.destroy(new Error('the answer was cut off'))
  }

  reset(): void {
    this.destroy()
  }

  private get isClosed(): boolean {
    return this.stream.closed || this.stream.destroyed
  }

  /** Sends each complete response head in `bytes`. Returns the body bytes that follow. */
  private takeHead(bytes: Buffer): Buffer {
    const length = bytes.indexOf(HEAD_END)
    if (length < 0) {
      this.head = bytes
      return bytes.subarray(0, 0)
    }
    const headers = answerHeaders(bytes.toString('latin1', 0, length))
    const rest = bytes.subarray(length + HEAD_END.length)
    if (Number(headers[':status']) < 200) {
      this.stream.additionalHeaders(headers)
      return this.takeHead(rest)
    }
    this.head = undefined
    this.stream.respond(headers)
    return rest
  }

  private send(): void {
    const { stream, unsent } = this
    if (this.isSending || this.isClosed) return
    if (unsent.length === 0) {
      if (this.isEnding) stream.end()
      return
    }
    const slice = takeSlice(unsent)
    this.isSending = true
    stream.write(slice, () => {
      this.isSending = false
      if (stream.destroyed) return
      this.bufferedBytes -= slice.length
      this.sentBytes += slice.length
      this.send()
      if (this.bufferedBytes > 0 || !this.needsDrain) return
      this.needsDrain = false
      this.handlers?.onDrain?.()
    })
  }

  private lingerFrom(sentBytes: number): void {
    this.linger = this.timers.after(LINGER_MS, () => {
      if (this.sentBytes === sentBytes) this.destroy()
      else this.lingerFrom(this.sentBytes)
    })
  }
}

/** Removes up to `SLICE_BYTES` from the beginning of a list, and returns them. */
function takeSlice(parts: Buffer[]): Buffer {
  let [count, bytes] = [0, 0]
  while (count < parts.length && bytes + parts[count]!.length <= SLICE_BYTES) {
    bytes += parts[count++]!.length
  }
  if (count > 0) return Buffer.concat(parts.splice(0, count), bytes)
  const large = parts[0]!
  parts[0] = large.subarray(SLICE_BYTES)
  return large.subarray(0, SLICE_BYTES)
}

/** Builds an HTTP/1.1 head. Node.js has already refused line breaks and a wrong Content-Length. */
function requestHead(headers: IncomingHttpHeaders, isChunked: boolean): Buffer {
  const { ':method': method, ':path': path = '', ':authority': authority, host } = headers
  const lines = [`${method} ${path} HTTP/1.1`, 'connection: close']
  if (authority !== undefined && authority !== host) lines.push(`host: ${authority}`)
  if (isChunked) lines.push('transfer-encoding: chunked')
  for (const [name, values] of Object.entries(headers)) {
    if (!name.startsWith(':')) lines.push(...[values].flat().map((value) => `${name}: ${value}`))
  }
  return Buffer.from(lines.join('\r\n') + HEAD_END, 'latin1')
}

function answerHeaders(head: string): Record<string, string | string[]> {
  const [statusLine, ...lines] = head.split('\r\n')
  const headers: Record<string, string | string[]> = { ':status': statusLine!.split(' ')[1]! }
  for (const line of lines) {
    const colon = line.indexOf(':')
    const [name, value] = [line.slice(0, colon).toLowerCase(), line.slice(colon + 1).trim()]
    if (CONNECTION_HEADERS.test(name)) continue
    const earlier = headers[name]
    headers[name] = earlier === undefined ? value : [earlier, value].flat()
  }
  return headers
}
