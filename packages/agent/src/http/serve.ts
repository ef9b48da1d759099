import {
  type Address,
  type Connection,
  type ConnectionHandlers,
  type HttpRequest,
  type HttpResponse,
  HttpServer,
  type HttpStream,
  type Listener,
  type Ports,
  type Timer,
  TLS_FIRST_BYTE,
  type TlsContext,
} from '@cassiopeia/env'
import { type Answer, answerOfError, type Handler, HttpError, type RequestHead } from './exchange'

export type ServerPorts = Pick<Ports, 'clock' | 'timers' | 'network'>

/** This is high because consul-template keeps a connection for each service that it follows. */
const CONNECTIONS_MAX = 10_000
/** Consul's limit on the size of a value. */
const BODY_BYTES_MAX = 512 * 1024
const HEADER_BYTES_MAX = 16 * 1024
/** The time limit for the next complete request. Go's clients close idle connections after 90 s. */
const IDLE_MS = 120_000
/** The idle timeout before a connection's first request. */
const FIRST_REQUEST_MS = 10_000
/** A client that reads nothing of a streamed answer for this long is disconnected. */
const STALL_MS = 60_000

const FAULTS = { 400: '400 Bad Request', 431: '431 Request Header Fields Too Large' } as const

interface Peer {
  connection: Connection
  stream?: HttpStream
  deadline: Timer
  readonly requests: Set<AbortController>
}

export interface ServeOptions {
  /** Called for each connection. If it returns a context, the connection must be encrypted. */
  readonly tls?: () => TlsContext | undefined
  /** Default: 512 KiB. */
  readonly bodyBytesMax?: number
  /** Throws to refuse a request before any of its body is kept. */
  readonly admit?: (head: RequestHead) => void
}

/** Serves HTTP. Closing the listener also closes its connections. */
export async function serveHttp(
  ports: ServerPorts,
  address: Address,
  handler: Handler,
  options: ServeOptions = {},
): Promise<Listener> {
  const server = new Server(ports, handler, options)
  const listener = await ports.network.listen(address, (connection) => server.accept(connection))
  return {
    address: listener.address,
    close() {
      for (const { connection } of server.peers) connection.destroy()
      return listener.close()
    },
  }
}

class Server {
  readonly peers = new Set<Peer>()
  private readonly peerOf = new WeakMap<HttpStream, Peer>()
  private readonly http: HttpServer

  constructor(
    private readonly ports: ServerPorts,
    private readonly handler: Handler,
    private readonly options: ServeOptions,
  ) {
    this.http = new HttpServer(
      (request, response, stream) => void this.serve(request, response, this.peerOf.get(stream)!),
      (stream, status, reason) => stream.refuse(FAULTS[status], 'text/plain', reason),
      { headerBytesMax: HEADER_BYTES_MAX, idleMs: IDLE_MS },
      ports.clock,
    )
  }

  accept(connection: Connection): void {
    const deadline = this.ports.timers.after(FIRST_REQUEST_MS, () => peer.connection.destroy())
    const peer: Peer = { connection, deadline, requests: new Set() }
    const handlers: ConnectionHandlers = {
      onData: (chunk) => {
        peer.stream ??= this.http.serve(peer.connection)
        this.peerOf.set(peer.stream, peer)
        peer.stream.receive(chunk)
      },
      onDrain: () => peer.stream?.drained(),
      onClose: () => {
        this.peers.delete(peer)
        peer.deadline.cancel()
        peer.stream?.destroy()
        for (const request of peer.requests) request.abort()
      },
    }
    const tls = this.options.tls?.()
    const encrypt = (chunk: Buffer) => {
      if (chunk[0] === TLS_FIRST_BYTE)
        peer.connection = connection.acceptTls!(chunk, tls!, handlers)
      else {
        connection.write(Buffer.from('HTTP/1.1 426 TLS Required\r\nContent-Length: 0\r\n\r\n'))
        connection.end()
      }
    }
    connection.setHandlers(tls === undefined ? handlers : { ...handlers, onData: encrypt })
    this.peers.add(peer)
    if (this.peers.size > CONNECTIONS_MAX) connection.destroy()
  }

  private async serve(incoming: HttpRequest, response: HttpResponse, peer: Peer): Promise<void> {
    const clientGone = new AbortController()
    peer.requests.add(clientGone)
    let answer: Answer
    try {
      const { bodyBytesMax = BODY_BYTES_MAX, admit } = this.options
      const head = headOf(incoming, peer.connection)
      admit?.(head)
      const body = await readBody(incoming, response, bodyBytesMax)
      peer.deadline.cancel()
      answer = await this.handler({ ...head, body, signal: clientGone.signal })
    } catch (error) {
      answer = answerOfError(error)
    }
    await this.send(answer, response, clientGone.signal).catch(() => peer.connection.reset())
    peer.requests.delete(clientGone)
    peer.deadline.cancel()
    if (peer.requests.size > 0 || !this.peers.has(peer)) return
    peer.deadline = this.ports.timers.after(IDLE_MS, () => peer.connection.destroy())
  }

  private async send(
    answer: Answer,
    response: HttpResponse,
    clientGone: AbortSignal,
  ): Promise<void> {
    const { status = 200, headers = {}, body = '' } = answer
    response.statusCode = status
    // A browser must never render a stored value as a page.
    response.setHeader('X-Content-Type-Options', 'nosniff')
    for (const [name, value] of Object.entries(headers)) response.setHeader(name, value)
    if (typeof body === 'string' || Buffer.isBuffer(body)) {
      response.end(body)
      return
    }
    for await (const piece of body) {
      if (clientGone.aborted) return
      if (!response.write(piece)) await this.drained(response, clientGone)
    }
    response.end()
  }

  private drained(response: HttpResponse, clientGone: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      const timer = this.ports.timers.after(STALL_MS, () => reject(new Error('stalled')))
      const end = () => {
        timer.cancel()
        clientGone.removeEventListener('abort', end)
        resolve()
      }
      clientGone.addEventListener('abort', end)
      response.once('drain', end)
    })
  }
}

function headOf(incoming: HttpRequest, { remote }: Connection): RequestHead {
  const { method = 'GET', url = '/', headers } = incoming
  const [path = '', search = ''] = url.split(/\?(.*)/s)
  // A dual-stack socket shows an IPv4 client as ::ffff:a.b.c.d.
  const caller = remote.replace(/^\[|\]?:\d+$/g, '').replace(/^::ffff:(?=\d+\.)/, '')
  return { method, path, search, query: new URLSearchParams(search), headers, caller }
}

async function readBody(
  incoming: HttpRequest,
  response: HttpResponse,
  bytesMax: number,
): Promise<Buffer> {
  if (incoming.headers.expect !== undefined) response.writeContinue()
  const parts: Buffer[] = []
  let bytes = 0
  for await (const part of incoming as AsyncIterable<Buffer>) {
    bytes += part.length
    // Bytes beyond the limit are read and dropped, so that the client gets to read the answer.
    if (bytes <= bytesMax) parts.push(part)
  }
  if (bytes > bytesMax) throw new HttpError(413, `the body has more than ${bytesMax} bytes`)
  return Buffer.concat(parts)
}
