import {
  type Clock,
  type Connection,
  type HttpRequest,
  type HttpResponse,
  HttpServer,
  type HttpStream,
} from '@cassiopeia/env'
import { ConnectionSlot, type HealthSource, type NodeContext } from '@cassiopeia/kv'
import type { RespGateway } from '@cassiopeia/redis'
import type { CqlLoader } from '@cassiopeia/tables'
import type { SqlService } from '../../services/sql/sql-service'
import type { Api, Gate } from './api'
import { AnonymousOutput } from './exchange/anonymous-output'
import { HttpSession } from './exchange/http-session'
import { INVALID } from './exchange/parameters'
import { HttpProblem, PROBLEM_TYPE, problemDocument, tlsRequired } from './exchange/problem'
import { answerOf, type HttpAnswer, isHealthPath } from './health'
import type { Http2Gateway, Http2Session } from './http2-gateway'

/** The limit for a request's headers. Browsers and proxies send less than this. */
const HEADER_BYTES_MAX = 16 * 1024
/**
 * Limits anonymous connections: those that have so far sent only health probes, or no request that
 * was accepted. Load balancers need a few. Above the limit, the oldest one is closed.
 */
const ANONYMOUS_MAX = 256
/** A connection is closed if more of its pipelined probes wait for the machine's other lanes. */
const WAITING_PROBES_MAX = 16

/**
 * Serves all HTTP clients. `HttpServer` parses and formats HTTP, `HttpSession` is one connection,
 * and `Exchange` is one request with its answer. `health.ts` answers probes, and `Api` passes all
 * other requests to their routes. HTTP requests never reach the parser for Redis commands, so a web
 * page cannot hide commands in the body of a request.
 *
 * @see docs/guides/http.md
 */
export class HttpGateway {
  private readonly server: HttpServer
  private readonly sessions = new Map<HttpStream, HttpSession>()
  /** The anonymous connections, of HTTP/1 and HTTP/2, the oldest first. */
  private readonly anonymous = new Set<HttpSession | Http2Session>()
  private readonly anonymousOutput = new AnonymousOutput()
  /** The sessions that each stand for a single HTTP/2 request, and not for a connection. */
  private readonly http2Requests = new Set<HttpSession>()
  private http2: Http2Gateway | undefined
  private api: Api | undefined

  constructor(
    private readonly health: HealthSource,
    private readonly node: NodeContext,
    clock: Clock,
    private readonly sql: () => SqlService,
    private readonly gate: Gate,
    private readonly redis: RespGateway,
    private readonly cql: CqlLoader,
  ) {
    const options = { headerBytesMax: HEADER_BYTES_MAX, idleMs: node.settings.httpIdleMs }
    this.server = new HttpServer(
      (...exchange) => this.answer(...exchange),
      (stream, status, reason) => {
        this.sessions.get(stream)?.refuse(new HttpProblem(status, reason, {}, INVALID))
      },
      options,
      clock,
    )
  }

  /** The number of connections that are no longer anonymous. */
  get clients(): number {
    return this.size - this.anonymous.size
  }

  /** The number of connections. While the node stops, each one ends with its next answer. */
  get size(): number {
    return this.sessions.size - this.http2Requests.size + (this.http2?.sessions.size ?? 0)
  }

  /** The number of requests whose answers are not complete. */
  get exchanges(): number {
    let count = 0
    for (const { exchanges } of this.sessions.values()) count += exchanges.size
    return count
  }

  /** Called when the node stops. Ends the answers that would never end by themselves. */
  endStreams(): void {
    for (const session of this.http2?.sessions ?? []) session.goAway()
    for (const { exchanges } of this.sessions.values()) {
      for (const exchange of exchanges) exchange.stop()
    }
  }

  /** @param askAdmission Returns whether the node accepts one more client. */
  adopt(connection: Connection, askAdmission: () => boolean): HttpSession {
    return this.adoptWith((admit) => this.serve(connection, admit), askAdmission)
  }

  /** Like `adopt`, for a connection that begins with the preface of HTTP/2. */
  adoptHttp2(connection: Connection, askAdmission: () => boolean): Http2Session {
    const { Http2Gateway } = require('./http2-gateway') as typeof import('./http2-gateway')
    this.http2 ??= new Http2Gateway({
      node: this.node,
      headerBytesMax: HEADER_BYTES_MAX,
      anonymousOutput: this.anonymousOutput,
      isStopping: () => this.health.isStopping,
      onGone: (session) => this.anonymous.delete(session),
      serve: (request, admit, slot) => {
        const session = this.serve(request, admit, slot)
        this.http2Requests.add(session)
        return session
      },
    })
    return this.adoptWith((admit) => this.http2!.adopt(connection, admit), askAdmission)
  }

  /** Opens a session, which is anonymous until `askAdmission` has accepted it as a client. */
  private adoptWith<Session extends HttpSession | Http2Session>(
    open: (admit: () => boolean) => Session,
    askAdmission: () => boolean,
  ): Session {
    const [oldest] = this.anonymous
    if (oldest !== undefined && this.anonymous.size >= ANONYMOUS_MAX) {
      this.anonymous.delete(oldest)
      if (oldest.unreadBytes > 0) oldest.onStalled()
      else oldest.leave()
    }
    const session = open(() => {
      if (!askAdmission()) return false
      this.node.counters.connections += 1
      this.anonymous.delete(session)
      return true
    })
    this.anonymous.add(session)
    return session
  }

  /** @param sharedSlot For an HTTP/2 request: its connection's slot in the user's quota. */
  private serve(
    connection: Connection,
    askAdmission: () => boolean,
    sharedSlot?: ConnectionSlot,
  ): HttpSession {
    const slot = sharedSlot ?? new ConnectionSlot(this.node.access.quotas)
    const stream = this.server.serve(connection)
    const { settings, transport } = this.node
    const { timers, outputBudget, time } = transport
    const owner = {
      timers,
      silence: this.node.keyService.silence,
      outputBudget,
      anonymousOutput: this.anonymousOutput,
      outputPauseBytes: settings.outputPauseBytes,
      requestMs: settings.handshakeTimeoutMs,
      clientRequestMs: settings.frameTimeoutMs,
      idleMs: settings.httpIdleMs,
      nowMs: () => time.refresh(),
      isStopping: () => this.health.isStopping,
      onGone: (gone: HttpSession) => {
        if (sharedSlot === undefined) slot.close()
        this.sessions.delete(stream)
        this.anonymous.delete(gone)
        this.http2Requests.delete(gone)
      },
    }
    const session = new HttpSession(connection, stream, owner, askAdmission, slot)
    this.sessions.set(stream, session)
    return session
  }

  private answer(request: HttpRequest, response: HttpResponse, stream: HttpStream): void {
    const session = this.sessions.get(stream)
    // The connection may have closed while its last bytes were still being parsed.
    if (session === undefined) return
    // HTTP/2 has frames instead of chunks.
    if (this.http2Requests.has(session)) response.removeHeader('Transfer-Encoding')
    // A client that is set up for a proxy sends an absolute URL. Its scheme and host are dropped.
    request.url = (request.url ?? '').replace(/^https?:\/\/[^/?]*\/?/i, '/')
    const [path = ''] = request.url.split('?', 1)
    if (!isHealthPath(path)) {
      if (this.node.transport.tls?.refuses(session.connection) === true) {
        refusePlaintext(request, response)
        return
      }
      // Loaded with the first request for data, because most nodes only get health checks.
      this.api ??= this.openApi()
      void this.api.answer(request, response, session)
      return
    }
    const answer = answerOf(request, this.node.machine ?? this.health)
    if ('status' in answer) this.sendHealth(answer, response, session)
    else if (stream.unfinished > WAITING_PROBES_MAX) session.onStalled()
    else {
      session.rest()
      void answer.then((late) => stream.destroyed || this.sendHealth(late, response, session))
    }
  }

  private sendHealth(answer: HttpAnswer, response: HttpResponse, session: HttpSession): void {
    const { status, body, allow } = answer
    const text = `${JSON.stringify(body)}\n`
    response.setHeader('Content-Type', 'application/json')
    response.setHeader('Content-Length', Buffer.byteLength(text))
    response.setHeader('Cache-Control', 'no-store')
    if (allow !== undefined) response.setHeader('Allow', allow)
    // After an error, the connection is closed without waiting for the rest of the request.
    if ('error' in body || this.health.isStopping) response.setHeader('Connection', 'close')
    response.writeHead(status)
    response.end(text)
    session.trim()
    session.rest()
  }

  private openApi(): Api {
    const { Api } = require('./api') as typeof import('./api')
    const { allRoutes } = require('./all-routes') as typeof import('./all-routes')
    return new Api(allRoutes(this.node, this.sql, this.redis, this.cql), this.node, this.gate)
  }
}

/** A host name or IP address, with or without a port. Nothing else may get into `Location`. */
const HOST = /^([\w.-]+|\[[\da-f:.]+\])(:\d{1,5})?$/i

/**
 * Answers a request that came unencrypted while TLS is required. A GET without credentials is
 * redirected. Any other request is refused: if a redirect made it work, its sender would go on
 * revealing secrets and values.
 */
function refusePlaintext({ method, url, headers }: HttpRequest, response: HttpResponse): void {
  const { host = '', authorization, cookie, 'x-cask-cluster-secret': secret } = headers
  const isHarmless = (method === 'GET' || method === 'HEAD') && !authorization && !cookie && !secret
  const isRedirected = isHarmless && HOST.test(host) && /^\/[!-~]*$/.test(url ?? '')
  const text = isRedirected ? '' : `${JSON.stringify(problemDocument(tlsRequired()))}\n`
  // HTTPS is served on the same port as HTTP, so the URL must name even port 80.
  const location = `https://${/:\d+$/.test(host) ? host : `${host}:80`}${url}`
  response.writeHead(isRedirected ? 308 : 403, {
    ...(isRedirected ? { Location: location } : { 'Content-Type': PROBLEM_TYPE }),
    'Content-Length': Buffer.byteLength(text),
    // Browsers would otherwise remember the redirect, even after TLS has become optional again.
    'Cache-Control': 'no-store',
    Connection: 'close',
  })
  response.end(text)
}
