import type { HttpRequest, HttpResponse } from '@cassiopeia/env'
import { Login, type NodeContext, needOfRoute, type Tracing, WaitQueue } from '@cassiopeia/kv'
import { CassioError, ConsistencyLevel } from '@cassiopeia/protocol'
import { guardRoute } from './exchange/access'
import { checkOrigin } from './exchange/cross-site'
import { EVENTS } from './exchange/event-stream'
import { Exchange } from './exchange/exchange'
import type { HttpSession } from './exchange/http-session'
import { CallerGone } from './exchange/http-session'
import { Logins } from './exchange/logins'
import { INVALID, parseParameters, peekParameter } from './exchange/parameters'
import { HttpProblem, problemOf } from './exchange/problem'
import { nameOf, type Route } from './exchange/route'
import { levelOf } from './exchange/services'
import { checkHeaders } from './framing'
import { Router } from './router'

/** How many requests of one connection may wait. Browsers and proxies send one at a time. */
const EXCHANGES_MAX = 64
/** Requests to these paths queue at the `RequestGate` under load. All accept `timeout`. */
const GATED_PATHS: ReadonlySet<string> = new Set([
  '/v1/keys/{key...}',
  '/v1/counters/{key...}',
  '/v1/items/{key...}',
  '/v1/groups/{key...}',
  '/v1/batch',
  '/v1/tables/{table}/rows',
])

/** Holds requests back while the node starts. This is not the `RequestGate`. */
export interface Gate {
  readonly isOpen: boolean
  /** Calls `pass` when the gate opens. @returns a function that cancels the call. */
  wait(pass: () => void): () => void
}

/**
 * Checks each request's framing, login, permissions and parameters, and passes the request to its
 * route. The requests of one connection run in order.
 */
export class Api {
  private readonly router: Router
  private readonly logins: Logins
  private readonly line = new WaitQueue(true)
  private readonly names: ReadonlyMap<Route, string>

  constructor(
    routes: readonly Route[],
    private readonly node: NodeContext,
    private readonly gate: Gate,
  ) {
    this.router = new Router(routes)
    this.logins = new Logins(node)
    this.names = new Map(routes.map((route) => [route, nameOf(route)]))
  }

  async answer(request: HttpRequest, response: HttpResponse, session: HttpSession): Promise<void> {
    const { url = '', method = '' } = request
    const queryAt = `${url}?`.indexOf('?')
    const path = url.slice(0, queryAt)
    const found = this.router.find(method, path)
    const query = url.slice(queryAt + 1)
    const pathVariables = found?.pathVariables ?? {}
    const exchange = new Exchange(request, response, session, pathVariables, this.node)
    session.begin(exchange)
    try {
      this.node.transport.time.refresh()
      checkHeaders(request)
      if (found === undefined) throw this.notFound(method, path)
      const { route } = found
      const headers = route.commonHeaders?.()
      for (const header in headers) exchange.response.setHeader(header, headers[header]!)
      exchange.hasEvents = hasEvents(route, exchange.header('accept'))
      const isChange = method !== 'GET' && method !== 'HEAD'
      const name = this.names.get(route)!
      const need = needOfRoute(name)
      if (need !== 'anyone' || isChange) checkOrigin(request.headers)
      // Checked before the login, because a wrong password takes a second and requests queue up.
      refuseTooManyWaiting(session)
      if (need !== 'anyone') {
        if (!this.gate.isOpen) await this.passGate(exchange)
        if (session.exchanges.size > 1 && this.node.access.hasSecret) {
          // A connection gets one password or token checked at a time.
          await session.untilTurnOf(exchange)
        }
        const login = this.logins.require(exchange)
        exchange.actAs(login instanceof Login ? login : await login, name)
        // Tracing begins after the login, so that unknown callers cannot flood it with spans.
        const { tracing } = this.node.transport
        if (tracing !== undefined) trace(exchange, route, tracing)
        checkLimits(exchange)
        if (route.parameters.keyspace !== undefined) this.chooseKeyspace(exchange, query)
        guardRoute(exchange, need, route.use)
        if (!session.admit()) {
          throw new CassioError('CASSIO_OVERLOADED', 'this node has too many clients already')
        }
      }
      if (isChange) checkIfMatchSupported(route, exchange.header('if-match'))
      let parameters = parseParameters(route.parameters, query, request.headers)
      await session.untilTurnOf(exchange)
      const level = levelOf(exchange, parameters.consistency as ConsistencyLevel | undefined)
      if (!this.node.coordinator.gate.admits(level) && GATED_PATHS.has(route.path)) {
        const wait = (deadlineMs: number) => this.node.coordinator.gate.turn(this.line, deadlineMs)
        parameters = {
          ...parameters,
          timeout: await this.waitWithin(exchange, parameters.timeout, wait),
        }
      }
      if (
        isChange &&
        GATED_PATHS.has(route.path) &&
        this.lacksTtlConfirmation(exchange, parameters.consistency)
      ) {
        const wait = (deadlineMs: number) =>
          this.node.ttlConfirmation.wait(exchange.keyspace.id, deadlineMs)
        parameters = {
          ...parameters,
          timeout: await this.waitWithin(exchange, parameters.timeout, wait),
        }
      }
      exchange.checkAgain()
      this.node.counters.requests += 1
      await route.run(exchange, parameters)
    } catch (error) {
      this.fail(exchange, error, `${method} ${found?.route.path ?? ''}`)
    }
  }

  /**
   * Reads the parameter `keyspace`, on which the caller's permissions depend.
   * @throws CassioError CASSIO_NO_KEYSPACE; CASSIO_UNAVAILABLE before the cluster has formed.
   */
  private chooseKeyspace(exchange: Exchange, query: string): void {
    const { node } = this
    const name = peekParameter('keyspace', query, exchange.request.headers)
    if (name === undefined) return
    if (node.epoch === 0) throw node.notFormed()
    exchange.keyspace = node.keyspace.named(name)
  }

  /** @throws CallerGone */
  private async passGate(exchange: Exchange): Promise<void> {
    await new Promise<void>((resolve) => {
      const cancel = this.gate.wait(resolve)
      exchange.whenOver(() => {
        cancel()
        resolve()
      })
    })
    if (exchange.isOver) throw new CallerGone()
  }

  private lacksTtlConfirmation({ keyspace }: Exchange, given: unknown): boolean {
    const level = ConsistencyLevel[given as ConsistencyLevel] ?? keyspace.level
    return keyspace.id !== 0 && !this.node.ttlConfirmation.allows(keyspace.id, level)
  }

  /**
   * Waits until a request may begin. @returns how much of its timeout is left.
   * @throws CallerGone, and the errors of `wait`.
   */
  private async waitWithin(
    exchange: Exchange,
    timeoutMs: unknown,
    wait: (deadlineMs: number) => Promise<void>,
  ): Promise<number> {
    const { settings, transport } = this.node
    const deadlineMs = transport.time.nowMs + Number(timeoutMs ?? settings.respTimeoutMs)
    await wait(deadlineMs)
    if (exchange.isOver) throw new CallerGone()
    return deadlineMs - transport.time.nowMs
  }

  private notFound(method: string, path: string): HttpProblem {
    const methods = this.router.methodsOf(path)
    if (methods.length === 0) {
      // The connection is closed, because the client probably expects another server.
      const message = 'there is nothing at this path; GET /v1/openapi.json lists all paths'
      return new HttpProblem(404, message, { Connection: 'close' }, INVALID)
    }
    const allowed = methods.join(', ')
    return new HttpProblem(
      405,
      `this path supports ${allowed}, not ${method}`,
      { Allow: allowed },
      INVALID,
    )
  }

  private fail(exchange: Exchange, error: unknown, what: string): void {
    if (!(error instanceof CallerGone) && problemOf(error).status === 500) {
      const reason = error instanceof Error ? (error.stack ?? error.message) : String(error)
      this.node.transport.repeatedLines.warn('HTTP request failed', { request: what, reason })
    }
    exchange.fail(error)
  }
}

/** Begins a span for a sampled `traceparent`. The span names the route, not the key. */
function trace(exchange: Exchange, { path }: Route, tracing: Tracing): void {
  const traceparent = exchange.header('traceparent')
  if (traceparent === undefined) return
  const { method = '' } = exchange.request
  const attributes = { 'http.request.method': method, 'http.route': path }
  const tracestate = exchange.header('tracestate')
  const span = tracing.request(`${method} ${path}`, traceparent, tracestate, attributes)
  if (span === undefined) return
  exchange.span = span
  exchange.whenOver(() => {
    if (!exchange.isAnswered) return span.fail('CASSIO_CONNECTION')
    const status = exchange.response.statusCode
    const failure = status >= 500 && { 'error.type': String(status) }
    span.end({ 'http.response.status_code': status, ...failure })
  })
}

/** @throws CassioError CASSIO_OVERLOADED if the connection has too many requests. */
function refuseTooManyWaiting({ exchanges }: HttpSession): void {
  if (exchanges.size <= EXCHANGES_MAX) return
  const message = `${EXCHANGES_MAX} requests of this connection are already waiting for their answers`
  throw new CassioError('CASSIO_OVERLOADED', message)
}

/** Counts the request and its connection against the user's limits. @throws CassioError. */
function checkLimits({ session, login }: Exchange): void {
  session.slot.assign(login)
  const refusal = login.quota?.admitRequest(login)
  if (refusal !== undefined) throw refusal
}

/** @throws HttpProblem 412 for a change with an If-Match that this route would ignore. */
function checkIfMatchSupported({ headers }: Route, ifMatch: string | undefined): void {
  if (ifMatch === undefined || ifMatch.trim() === '*' || headers?.['If-Match'] !== undefined) return
  throw new HttpProblem(412, 'this path does not support If-Match, because it has no ETag')
}

/** Whether the answer is a stream of events: the client accepts one, and the route has one. */
export function hasEvents({ answers }: Route, accept: string | undefined): boolean {
  return answers[200]?.content?.[EVENTS] !== undefined && (accept?.includes(EVENTS) ?? false)
}
