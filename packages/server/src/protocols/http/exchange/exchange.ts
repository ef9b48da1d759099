import type { HttpRequest, HttpResponse } from '@cassiopeia/env'
import {
  type ClientKeyspace,
  checkRequest,
  type KeyUse,
  type Login,
  type NodeContext,
  type Span,
} from '@cassiopeia/kv'
import { CassioError, type Permissions } from '@cassiopeia/protocol'
import { EVENTS, eventText, isSentAsEvent } from './event-stream'
import { CallerGone, type HttpSession } from './http-session'
import { type Headers, HttpProblem, PROBLEM_TYPE, problemDocument, problemOf } from './problem'

/** Sent with every answer, so that browsers neither run values nor give them to other sites. */
const SAFE_HEADERS: Headers = {
  'Cache-Control': 'no-store',
  'X-Content-Type-Options': 'nosniff',
  'Cross-Origin-Resource-Policy': 'same-origin',
  'Content-Security-Policy': "default-src 'none'; sandbox; frame-ancestors 'none'",
}

/** Output up to this size is sent even if the memory budget for answers is exceeded. */
const SMALL_BYTES = 16 * 1024

/** One request and its answer. */
export class Exchange {
  private resumeWrite: (() => void) | undefined
  private readonly onGone: (() => void)[] = []
  private isAborted = false
  private caller: Login | undefined
  /** The permission checks that the request has passed, with the permissions in `checked`. */
  private readonly checks: (() => void)[] = []
  private checked: Permissions | undefined
  /** The default keyspace, until the parameter `keyspace` is read. */
  keyspace: ClientKeyspace
  /** The route's name, for errors and the audit log. It is set along with `login`. */
  what = ''
  /** Set if the request is traced. Operations on its keys must be given this span. */
  span: Span | undefined
  /** Called when the caller's permissions may have changed. */
  onPermissions: (() => void) | undefined
  /** Whether the answer is a stream of server-sent events, which then also carries errors. */
  hasEvents = false
  /** The error that was passed to `stop`, if any. It ends an endless answer, such as a watch. */
  stopProblem: HttpProblem | undefined
  private isStopped = false
  private onStop: (() => void) | undefined

  constructor(
    readonly request: HttpRequest,
    readonly response: HttpResponse,
    readonly session: HttpSession,
    /** The path's variables, still percent-encoded. See `decodePercent`. */
    readonly pathVariables: Readonly<Record<string, string | undefined>>,
    private readonly node: NodeContext,
  ) {
    this.keyspace = node.keyspace
    response.on('drain', () => this.wake())
    response.on('close', () => this.abort())
  }

  /** Whether the client no longer waits for the answer. */
  get isOver(): boolean {
    return this.isAborted
  }

  get isHead(): boolean {
    return this.request.method === 'HEAD'
  }

  get isAnswered(): boolean {
    return this.response.headersSent
  }

  /** The client's address, HOST:PORT. */
  get remote(): string {
    return this.session.connection.remote
  }

  /** The caller. Routes that are open to anyone have none. */
  get login(): Login {
    if (this.caller === undefined) throw new Error('this route has no login')
    return this.caller
  }

  /**
   * Sets the caller, and keeps its permissions current until the exchange is over.
   * @throws CallerGone if the client has left while its password was checked.
   */
  actAs(login: Login, what: string): void {
    if (this.isAborted) throw new CallerGone()
    this.caller = login
    this.what = what
    if (!login.permissions.isRoot) this.whenOver(login.follow(() => this.onPermissions?.()))
    this.checked = login.permissions
  }

  /**
   * Runs the checks that all protocols share (`checkRequest`). `checkGrant` checks the caller's
   * permissions. If the permissions change, `checkGrant` runs again before the next part of the
   * body or of the answer.
   */
  guard(use: KeyUse, checkGrant: (() => void) | undefined): void {
    checkRequest(this.node, use, this.keyspace, checkGrant)
    if (checkGrant !== undefined) this.checks.push(checkGrant)
  }

  /**
   * Checks that the keyspace is not dropped, and repeats the checks of `guard` if the permissions
   * have changed since. @throws what a check throws.
   */
  checkAgain(): void {
    this.keyspace.check()
    if (this.caller?.permissions === this.checked) return
    this.checked = this.login.permissions
    for (const check of this.checks) check()
  }

  header(name: string): string | undefined {
    const value = this.request.headers[name]
    return typeof value === 'string' ? value : undefined
  }

  /** Calls `run` once, when the exchange is over; immediately if it already is. */
  whenOver(run: () => void): void {
    if (this.isAborted) run()
    else this.onGone.push(run)
  }

  /** Registers `end`, which `stop` calls (or calls it now). Every endless answer must do so. */
  whenStopped(end: () => void): void {
    if (this.isStopped) end()
    else this.onStop = end
  }

  /** Ends an endless answer when the node or connection stops. Finite answers still complete. */
  stop(problem?: HttpProblem): void {
    if (this.isStopped) return
    this.isStopped = true
    this.stopProblem = problem
    this.onStop?.()
  }

  /** The length of the body; undefined if it is unknown because the body is sent in chunks. */
  get bodyBytes(): number | undefined {
    const length = this.header('content-length')
    if (length !== undefined) return Number(length)
    return this.header('transfer-encoding') === undefined ? 0 : undefined
  }

  /**
   * Returns the parts of the body as they arrive.
   * @throws CallerGone; as `checkAgain`.
   */
  async *parts(): AsyncGenerator<Buffer, void> {
    const { request, response, session } = this
    // Clients that use HTTP/1.0 would mistake `100 Continue` for the answer.
    const isAwaited = request.headers.expect !== undefined && request.httpVersion !== '1.0'
    if (isAwaited && !response.headersSent) response.writeContinue()
    session.awaitsBody = true
    try {
      // The request is not destroyed on return, because a route may stop reading and still answer.
      for await (const part of request.iterator({ destroyOnReturn: false })) {
        // While the route processes a part, the client is not considered slow.
        session.awaitsBody = false
        this.checkAgain()
        yield part as Buffer
        session.awaitsBody = true
      }
    } catch (cause) {
      if (cause instanceof CassioError) throw cause
      throw new CallerGone('the body was cut off', { cause })
    } finally {
      session.awaitsBody = false
    }
    this.checkAgain()
  }

  /**
   * Reads the whole body.
   * @param onPart Called with the size of each part, and awaited before that part is kept.
   * @throws CassioError, CallerGone
   */
  async body(bytesMax: number, onPart?: (bytes: number) => Promise<void>): Promise<Buffer> {
    const tooLarge = (bytes: string) =>
      new CassioError(
        'CASSIO_VALUE_TOO_LARGE',
        `the body has ${bytes} bytes; the limit is ${bytesMax}`,
      )
    if ((this.bodyBytes ?? 0) > bytesMax) throw tooLarge(String(this.bodyBytes))
    const parts: Buffer[] = []
    let bytes = 0
    for await (const part of this.parts()) {
      bytes += part.length
      if (bytes > bytesMax) throw tooLarge(`more than ${bytesMax}`)
      await onPart?.(part.length)
      parts.push(part)
    }
    return parts.length === 1 ? parts[0]! : Buffer.concat(parts, bytes)
  }

  /**
   * Resolves when there is memory for about this much more output. Call it before a large part of
   * the answer is made.
   * @throws CallerGone
   */
  async untilMemoryFor(bytes: number): Promise<void> {
    while (!this.isAborted && !this.session.hasBudgetFor(bytes)) {
      await this.session.untilBudgetFrees()
    }
    if (this.isAborted) throw new CallerGone()
  }

  /**
   * Sends a complete answer.
   * @throws CassioError CASSIO_OVERLOADED for a large answer to a GET, if there is no memory.
   */
  send(status: number, headers: Headers = {}, body: Buffer | string = ''): void {
    const { response } = this
    const bytes = typeof body === 'string' ? Buffer.from(body) : body
    if (status === 200 && this.request.method === 'GET') this.checkMemory(bytes.length)
    // Answers with 204 and 304 have no body and no length.
    const length = status === 204 || status === 304 ? {} : { 'Content-Length': bytes.length }
    this.begin(status, { ...length, ...headers })
    response.end(bytes)
    this.session.trim()
  }

  sendJson(status: number, value: unknown, headers: Headers = {}): void {
    this.send(
      status,
      { 'Content-Type': 'application/json', ...headers },
      `${JSON.stringify(value)}\n`,
    )
  }

  /** Sends the status and the headers. `write` sends the body. */
  begin(status: number, headers: Headers = {}): void {
    const { request, response, session } = this
    // If the body was not read, the connection closes instead of waiting for the rest.
    const isUnread = !request.complete && this.bodyBytes !== 0
    const connection: Headers = isUnread || session.isLast ? { Connection: 'close' } : {}
    const all: Headers = { ...SAFE_HEADERS, ...headers, ...connection }
    response.writeHead(status, all as Record<string, string>)
  }

  /**
   * Sends a part of the body. Resolves when more can be sent.
   * @throws CallerGone; what `checkAgain` throws; CassioError CASSIO_OVERLOADED if memory is short.
   */
  write(part: Buffer | string): Promise<void> {
    // Not async: a suspended function would keep `part` in memory besides its encoded bytes.
    try {
      return this.writeNow(part) ? Promise.resolve() : this.untilDrained()
    } catch (error) {
      return Promise.reject(error)
    }
  }

  /** @returns whether more can be sent. */
  private writeNow(part: Buffer | string): boolean {
    if (this.isAborted) throw new CallerGone()
    this.checkAgain()
    this.checkMemory(part.length)
    const hasSpace = this.response.write(typeof part === 'string' ? Buffer.from(part) : part)
    this.session.trim()
    return hasSpace
  }

  private async untilDrained(): Promise<void> {
    await new Promise<void>((resolve) => {
      this.resumeWrite = resolve
    })
    if (this.isAborted) throw new CallerGone()
  }

  /** Ends the answer. @param error An optional last line, sent even if the login has ended. */
  end(error?: string): void {
    this.response.end(error)
  }

  /**
   * Answers with an error. If the answer has already begun, it is cut off, so that the client does
   * not think it complete.
   */
  fail(error: unknown): void {
    if (error instanceof CallerGone) {
      this.response.destroy()
      return
    }
    const problem = problemOf(error)
    if (this.response.headersSent) {
      // An HTTP/1.0 answer ends with the connection, so only a reset shows that it is incomplete.
      if (this.request.httpVersion === '1.0') this.session.connection.reset()
      this.response.destroy()
      return
    }
    const document = problemDocument(problem)
    if (this.hasEvents && isSentAsEvent(problem)) {
      const type = { 'Content-Type': EVENTS }
      this.send(200, type, eventText('error', JSON.stringify(document), undefined))
      return
    }
    const headers = { 'Content-Type': PROBLEM_TYPE, ...problem.headers }
    this.sendJson(problem.status, document, headers)
  }

  /** Called when the client no longer waits for the answer. */
  abort(): void {
    if (this.isAborted) return
    this.isAborted = true
    this.wake()
    for (const run of this.onGone) run()
  }

  /** @throws CassioError CASSIO_OVERLOADED if output of this size must not be made now. */
  checkMemory(bytes: number): void {
    if (bytes <= SMALL_BYTES || !this.session.isOverdrawn) return
    const advice = "Try again, or raise the node's answerBytesMax."
    const message = 'too many answers are waiting for clients to read them'
    throw new CassioError('CASSIO_OVERLOADED', message, { advice })
  }

  private wake(): void {
    const { resumeWrite } = this
    this.resumeWrite = undefined
    resumeWrite?.()
  }
}

export function preconditionFailed(message: string, headers: Headers = {}): HttpProblem {
  return new HttpProblem(412, message, headers)
}
