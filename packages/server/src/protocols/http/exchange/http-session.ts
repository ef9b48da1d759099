import {
  type Connection,
  drainHighWaterBytes,
  type HttpResponse,
  type HttpStream,
  type Timer,
  type Timers,
} from '@cassiopeia/env'
import {
  type ConnectionSlot,
  clientCertificateError,
  type InboundConnection,
  type OutputBudget,
  type OutputHolder,
  OutputShare,
  type Progress,
  ProgressWatch,
  type SilenceTimer,
} from '@cassiopeia/kv'
import type { AnonymousOutput, AnonymousReader } from './anonymous-output'
import { HttpProblem, PROBLEM_TYPE, problemDocument, problemOf, tlsRequired } from './problem'

/** An answer that waits behind another one takes this much memory besides its bytes. */
const QUEUED_ANSWER_BYTES = 8 * 1024

export interface HttpSessionOwner {
  readonly timers: Timers
  readonly silence: SilenceTimer
  readonly outputBudget: OutputBudget
  readonly anonymousOutput: AnonymousOutput
  readonly outputPauseBytes: number
  /**
   * The time limit for receiving a complete request on a connection that has not requested data
   * yet. A caller that exceeds it is disconnected after at most twice this time.
   */
  readonly requestMs: number
  /** Replaces `requestMs` once data was requested. In a body, it applies to each part. */
  readonly clientRequestMs: number
  /** How long a connection may be idle after an answer. */
  readonly idleMs: number
  nowMs(): number
  isStopping(): boolean
  onGone(session: HttpSession): void
}

export interface OpenExchange {
  readonly request: { readonly complete: boolean }
  readonly response: HttpResponse
  readonly isOver: boolean
  readonly isAnswered: boolean
  whenOver(listener: () => void): void
  abort(): void
  stop(problem?: HttpProblem): void
  fail(problem: HttpProblem): void
}

/**
 * One HTTP connection. It is *anonymous* until it requests data, and then is admitted as a
 * *client*. An anonymous connection has less time for each request, and only a limited number of
 * them may be open.
 */
export class HttpSession implements InboundConnection, Progress, OutputHolder, AnonymousReader {
  /** Whether a route is waiting for the next part of a body. */
  awaitsBody = false
  /** See `giving-up.ts`. */
  hasGivenUp = false
  readonly exchanges = new Set<OpenExchange>()
  /** When the connection was last active, by `SilenceTimer`. */
  private activeMark = 0
  private isInputEnded = false
  private isClient = false
  private isClosed = false
  /** The size of answers that are still being put together. */
  private heldBytes = 0
  private isLeaving = false
  /** The answer that is sent last, if the client has sent something invalid. */
  private refusal: HttpProblem | undefined
  private watch: ProgressWatch
  private idleTimer: Timer | undefined
  private idleFromMs = 0
  private readonly share: OutputShare
  private waiting: (() => void)[] = []
  /** Whether `goOn` has signalled free memory since the last `hasBudgetFor` began. */
  private isWoken = false

  /** @param askAdmission Returns whether the node accepts one more client. */
  constructor(
    readonly connection: Connection,
    private readonly stream: HttpStream,
    private readonly owner: HttpSessionOwner,
    private readonly askAdmission: () => boolean,
    /** Counts the connection against its user's limit. HTTP/2 requests share one slot. */
    readonly slot: ConnectionSlot,
  ) {
    this.share = new OutputShare(owner.outputBudget, this, owner.outputPauseBytes)
    this.watch = this.watchFor(owner.requestMs)
  }

  get closed(): boolean {
    return this.stream.writableEnded
  }

  get paused(): boolean {
    return this.isClient && this.stream.isHeld
  }

  /** Whether a request is arriving. A new connection counts as if its first one had begun. */
  get assembling(): boolean {
    const { requests, isAssembling } = this.stream
    return this.awaitsBody || (this.exchanges.size === 0 && (isAssembling || requests === 0))
  }

  get messages(): number {
    return this.isClient ? this.stream.chunks : this.stream.requests
  }

  get outputBytes(): number {
    return this.connection.bufferedBytes
  }

  get unreadBytes(): number {
    const { queuedBytes, unfinished } = this.stream
    const bytes = this.outputBytes + queuedBytes
    return bytes === 0 || this.isClosed ? 0 : bytes + unfinished * QUEUED_ANSWER_BYTES
  }

  /** Whether the memory budget for answers is exceeded. See `OutputShare.isOverdrawn`. */
  get isOverdrawn(): boolean {
    if (!this.isClient || !this.share.isOverdrawn) return false
    this.owner.outputBudget.watchHolders()
    return true
  }

  get isFull(): boolean {
    return this.stream.writableNeedDrain || this.outputBytes >= drainHighWaterBytes
  }

  /**
   * Turns the session into a client when it requests data.
   * @returns false if the node has too many clients.
   */
  admit(): boolean {
    if (this.isClient) return true
    if (!this.askAdmission()) return false
    this.isClient = true
    this.owner.anonymousOutput.forget(this)
    this.watch.cancel()
    this.watch = this.watchFor(this.owner.clientRequestMs)
    return true
  }

  /**
   * Whether the connection ends with this answer. The client must be told, or it would send another
   * request and never learn its outcome.
   */
  get isLast(): boolean {
    const isEnding = this.isLeaving || this.owner.isStopping()
    return isEnding && this.exchanges.size === 1 && this.refusal === undefined
  }

  /** Whether the memory budget allows one more unread answer of this size. */
  hasBudgetFor(bytes: number): boolean {
    this.isWoken = false
    if (this.share.admits(this.outputBytes + this.heldBytes + bytes, this.outputBytes)) return true
    // Wait until there is memory for twice the size of the answer. Once woken, the route reads its
    // value again, and that read uses the same budget as the answer. With less memory, the read
    // would block its own answer, again and again.
    this.share.awaitedBytes += bytes
    return false
  }

  /** Resolves when there may be memory for an answer again, or when the connection has closed. */
  untilBudgetFrees(): Promise<void> {
    if (this.isWoken) return Promise.resolve()
    return new Promise((resolve) => {
      this.waiting.push(resolve)
    })
  }

  /** Counts `bytes` against the budget while `make` builds an answer. Call `hasBudgetFor` first. */
  async holding<Result>(bytes: number, make: () => Promise<Result>): Promise<Result> {
    this.heldBytes += bytes
    this.trim()
    try {
      return await make()
    } finally {
      // No `trim` here: the memory stays reserved until the answer is written and counted.
      this.heldBytes -= bytes
    }
  }

  begin(exchange: OpenExchange): void {
    this.exchanges.add(exchange)
    exchange.whenOver(() => {
      this.exchanges.delete(exchange)
      this.trim()
      if (this.exchanges.size === 0) {
        // The bytes that have arrived since the headers were the body, not a new request.
        if (exchange.request.complete) this.stream.isAssembling = false
        this.rest()
      }
      if (!this.isLeaving || this.exchanges.size > 0) return
      if (this.refusal === undefined) this.stream.end()
      else this.sendProblem(this.refusal)
    })
  }

  /**
   * Waits until all earlier requests are answered, since clients may pipeline them. Requests must
   * take effect in order, and an answer that was made early would only take memory while it waits.
   * @throws CallerGone, also if an earlier answer has ended the connection. The client then sends
   * this request again, so it must not take effect.
   */
  async untilTurnOf(exchange: OpenExchange): Promise<void> {
    for (const earlier of this.exchanges) {
      if (earlier === exchange) break
      await new Promise<void>((resolve) => earlier.whenOver(resolve))
    }
    // Answers to probes are not exchanges. A response gets its socket when those are sent too.
    if (exchange.response.socket === null) {
      await new Promise<void>((resolve) => {
        exchange.response.once('socket', () => resolve())
        exchange.whenOver(resolve)
      })
    }
    if (exchange.isOver || this.closed || this.stream.destroyed) throw new CallerGone()
  }

  /** Called when all requests are answered. Starts the time limit for the next one. */
  rest(): void {
    this.idleFromMs = this.owner.nowMs()
    if (!this.stream.destroyed) this.idleTimer ??= this.idleFor(this.owner.idleMs)
  }

  /** One timer serves many requests: when it fires, it checks how long ago the last one ended. */
  private idleFor(ms: number): Timer {
    return this.owner.timers.after(ms, () => {
      this.idleTimer = undefined
      // If requests are in progress, `rest` restarts the timer after them. A request that is still
      // arriving is timed by `watch`.
      if (this.exchanges.size > 0 || this.stream.isAssembling) return
      const leftMs = this.idleFromMs + this.owner.idleMs - this.owner.nowMs()
      if (leftMs > 0) this.idleTimer = this.idleFor(leftMs)
      else this.leave()
    })
  }

  receive(chunk: Buffer): void {
    this.activeMark = this.owner.silence.mark()
    this.stream.receive(chunk)
    if (!this.isClient) this.trim()
  }

  /** Called when TLS becomes required. An idle connection stays; its next request is refused. */
  retire(): void {
    if (this.exchanges.size > 0) this.dismiss()
  }

  dismiss(): void {
    this.end(tlsRequired())
  }

  distrust(problem: string): void {
    this.end(problemOf(clientCertificateError(problem)))
  }

  onDrain(): void {
    this.stream.drained()
    this.trim()
    this.goOn()
  }

  private noteEnd(): void {
    if (this.isInputEnded) return
    this.isInputEnded = true
    this.hasGivenUp = this.owner.silence.isLongSince(this.activeMark)
  }

  onEnd(): void {
    this.noteEnd()
    this.stream.ended()
  }

  onClosed(): void {
    this.noteEnd()
    this.isClosed = true
    this.owner.anonymousOutput.forget(this)
    this.watch.cancel()
    this.idleTimer?.cancel()
    this.stream.destroy()
    this.share.close()
    this.goOn()
    // Answers that wait behind others are not notified of the stream's end, so abort them here.
    for (const exchange of this.exchanges) exchange.abort()
    this.owner.onGone(this)
  }

  /** Closes the connection after all requests are answered. Endless answers are ended. */
  leave(): void {
    this.end()
  }

  /** Like `leave`. @param problem The error for endless answers and half-received headers. */
  private end(problem?: HttpProblem): void {
    if (this.exchanges.size > 0) {
      this.isLeaving = true
      for (const exchange of this.exchanges) exchange.stop(problem)
    } else if (this.stream.isAssembling) {
      this.sendProblem(problem ?? tooSlow())
    } else this.stream.end()
  }

  /**
   * Called if the client has sent something that is not a request. Earlier requests are answered
   * first, unless the invalid bytes are part of a body.
   */
  refuse(problem: HttpProblem): void {
    const asked = [...this.exchanges]
    if (asked.length > 0 && asked.every(({ request }) => request.complete)) {
      this.refusal = problem
      this.leave()
    } else if (asked.some(({ isAnswered }) => isAnswered)) this.stream.destroy()
    else this.sendProblem(problem)
  }

  private sendProblem(problem: HttpProblem): void {
    const text = `${JSON.stringify(problemDocument(problem))}\n`
    this.stream.refuse(`${problem.status} ${problem.title}`, PROBLEM_TYPE, text)
  }

  /** Updates the budget with the bytes that the client has yet to read. Call it after writes. */
  trim(): void {
    if (this.exchanges.size > 0 && !this.isClosed) this.activeMark = this.owner.silence.mark()
    if (this.isClient) this.share.trim(this.outputBytes + this.stream.queuedBytes + this.heldBytes)
    else this.owner.anonymousOutput.count(this)
  }

  /** Called when memory may have become free. Wakes the callers of `untilBudgetFrees`. */
  goOn(): void {
    this.isWoken = true
    const { waiting } = this
    this.waiting = []
    for (const wake of waiting) wake()
  }

  onStalled(): void {
    this.stream.destroy()
    // After a last answer, destroying only the stream would leave the connection open to read.
    this.connection.destroy()
  }

  private watchFor(requestMs: number): ProgressWatch {
    const drop = () => this.stream.destroy()
    const late = () => {
      // The client may not read the error below. In that case, this second watch drops the client.
      this.watch = new ProgressWatch(this.owner.timers, requestMs, this, drop, drop)
      const [first] = this.exchanges
      if (first === undefined) this.leave()
      else if (first.isAnswered) drop()
      else first.fail(tooSlow())
    }
    return new ProgressWatch(this.owner.timers, requestMs, this, late, drop)
  }
}

function tooSlow(): HttpProblem {
  return new HttpProblem(408, 'the request has not arrived in time')
}

/** The client has disconnected, or no longer waits for the answer. */
export class CallerGone extends Error {}
