import { CassioError, invalid, parseDuration } from '@cassiopeia/protocol'
import type { SqlRequest } from '../../../services/sql/node-view'
import type { SqlService } from '../../../services/sql/sql-service'
import type { Encoded, RequestMethod, SubscribeMethod } from '../../../services/sql/thread/messages'
import type { Exchange } from '../exchange/exchange'
import { CallerGone } from '../exchange/http-session'
import { HttpProblem, problemOf } from '../exchange/problem'
import type { HttpServices } from '../exchange/services'
import { JSON_LINES } from './list-routes'

export interface SqlParameters {
  readonly timeout?: string
  readonly after?: string
  readonly table?: string
}

/** Twice the size that an SQL transaction may write. */
const BODY_BYTES_MAX = 2 * 1024 * 1024
const TIMEOUT_MS = 10_000
/** About this many bytes of a subscription's events are sent at a time. */
const WRITE_BYTES = 256 * 1024

/** Passes HTTP requests to the node's SQL view (its copy in SQLite), and sends the answers. */
export class SqlAnswers {
  constructor(
    private readonly services: HttpServices,
    private readonly sql: () => SqlService,
  ) {}

  /** Reads a request. @param read Converts the body to parameters for `SqlService`. */
  async receive(
    exchange: Exchange,
    { timeout, after, table }: SqlParameters,
    read: (body: Buffer) => object,
  ): Promise<SqlRequest> {
    const timeoutMs = timeoutOf(timeout)
    const { body, deadlineMs } = await this.services.receive(exchange, BODY_BYTES_MAX, timeoutMs)
    const params = {
      ...read(body),
      ...(after !== undefined && { after }),
      ...(table !== undefined && { tables: tablesOf(table) }),
    }
    return { params, form: 'json', login: exchange.login, what: exchange.what, deadlineMs }
  }

  async answer(exchange: Exchange, method: RequestMethod, request: SqlRequest): Promise<void> {
    const answer = await this.sql().ask(method, request)
    const unsent = this.sql().unsent<Encoded>()
    // Only a query is refused for lack of memory. A write has already happened, and an error would
    // suggest that it has not.
    const full = method === 'query' ? unsent.add(answer, answer) : undefined
    if (full !== undefined) throw full
    try {
      exchange.begin(200, { 'Content-Type': method === 'query' ? JSON_LINES : 'application/json' })
      for (const part of answer) await exchange.write(part)
      exchange.end()
    } finally {
      unsent.drop()
    }
  }

  /** Returns the parameters that resume a subscription. Another user's id yields an empty id. */
  async resumeParamsOf(exchange: Exchange, id: string): Promise<object> {
    const known = await this.sql().resumable.get(id)
    return known?.user === exchange.login.user
      ? { id: known.name, tables: known.tables && JSON.parse(known.tables) }
      : { id: '' }
  }

  /**
   * Sends the events of a subscription until the client leaves. An error is the last line.
   * @param id The id of the subscription, if it is resumed.
   */
  async stream(
    exchange: Exchange,
    method: SubscribeMethod,
    request: SqlRequest,
    id = this.newId(),
  ): Promise<void> {
    const unsent = this.sql().unsent<Encoded>()
    let error: CassioError | undefined
    let wake = () => {}
    const onEnd = (reason: CassioError | undefined) => {
      error ??= reason
      wake()
    }
    const onEvent = (event: Encoded) => error ?? onEnd(unsent.add(event, event))
    try {
      const stream = await this.sql().follow(method, request, { onEvent, onEnd })
      if (stream === undefined) throw unknownSubscription()
      exchange.whenOver(() => {
        stream.close()
        wake()
      })
      exchange.whenStopped(() => onEnd(endOf(exchange.stopProblem)))
      const { tables } = request.params as { readonly tables?: unknown }
      const known = { user: exchange.login.user, name: stream.name, tables: JSON.stringify(tables) }
      if (method !== 'followTable') await this.sql().resumable.setNewest(id, known)
      if (exchange.isOver) throw new CallerGone()
      const headers = { 'Content-Type': JSON_LINES, 'X-Accel-Buffering': 'no' }
      exchange.begin(200, { ...headers, 'Corro-Query-Id': id, 'Corro-Query-Hash': id })
      exchange.response.flushHeaders()
      while (!exchange.isHead && !exchange.isOver && (error === undefined || !unsent.isEmpty)) {
        const events = unsent.peek(WRITE_BYTES)
        for (const part of events.flat()) await exchange.write(part)
        unsent.drop(events.length)
        if (events.length === 0) await new Promise<void>((resolve) => (wake = resolve))
      }
      if (exchange.isOver) throw new CallerGone()
      // An error line makes clients give up. A stopping node sends none, so that clients retry.
      if (error === undefined || error.code === 'CASSIO_CLOSED') exchange.end()
      else exchange.end(`${JSON.stringify({ error: error.message })}\n`)
      stream.close()
    } finally {
      unsent.drop()
    }
  }

  /** Returns a new subscription id. Clients of Corrosion (a replicated SQLite) require a UUID. */
  private newId(): string {
    const hex = this.services.node.transport.random.bytes(16).toString('hex')
    return hex.replace(/^(.{8})(.{4}).(.{3}).(.{3})/, '$1-$2-4$3-8$4-')
  }
}

/** Adds the fields in which Corrosion's clients look for an error. */
export function withCorrosionFields(error: unknown, isTransaction: boolean): unknown {
  if (error instanceof CallerGone) return error
  const { status, message, headers, details } = problemOf(error)
  const results = isTransaction && { results: [{ error: message }], time: 0 }
  return new HttpProblem(status, message, headers, { ...details, error: message, ...results })
}

function unknownSubscription(): HttpProblem {
  const message = 'this node does not have this subscription, or no longer has these changes'
  return new HttpProblem(404, message, {}, { advice: 'Subscribe again: POST /v1/subscriptions.' })
}

/** Parses a timeout. A number without a unit means seconds, as in Corrosion. */
function timeoutOf(text: string | undefined): number {
  try {
    if (text === undefined) return TIMEOUT_MS
    return /^\d+$/.test(text) ? Number(text) * 1_000 || TIMEOUT_MS : parseDuration(text)
  } catch (error) {
    throw invalid(`timeout: ${(error as Error).message}`)
  }
}

function tablesOf(text: string): Record<string, string> {
  const pairs = text.split(/,(?=\w+=)/).map((pair) => /^(\w+)=(.*)$/s.exec(pair)?.slice(1))
  if (pairs.includes(undefined)) throw invalid('table must be NAME=PREFIX, as users=user/')
  return Object.fromEntries(pairs as string[][])
}

/** The error of a stream that was stopped. Corrosion's clients show only its message. */
function endOf(problem: HttpProblem | undefined): CassioError {
  if (problem === undefined) return new CassioError('CASSIO_CLOSED', 'the connection ends')
  return new CassioError('CASSIO_REFUSED', `${problem.message}. ${problem.details.advice}`)
}
