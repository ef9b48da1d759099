import { type Connection, drainHighWaterBytes } from '@cassiopeia/env'
import {
  ClientAccount,
  INPUT_FREE_BYTES,
  type InboundConnection,
  type InputHolder,
  InputShare,
  type Login,
  originOf,
  type Progress,
  ProgressWatch,
  REDIS_REFUSAL,
} from '@cassiopeia/kv'
import type { CassioError } from '@cassiopeia/protocol'
import { ClientState } from './client-state'
import type { FindCommand } from './command'
import { Doubts } from './doubts'
import { ReplyError } from './protocol/reply'
import { closingError } from './protocol/reply-errors'
import { EVERY_KEY } from './protocol/reply-order'
import { type BacklogOwner, RequestBacklog } from './protocol/request-backlog'
import { HELD_BYTES_MAX, RequestReader } from './protocol/request-reader'
import type { Message } from './pubsub/unread-messages'
import { EARLY_BYTES, ReplyWriter, type ReplyWriterOwner } from './reply-writer'
import { RequestDispatcher } from './request-dispatcher'
import type { RespGateway } from './resp-gateway'
import type { RespSession } from './resp-session'
import { SessionLogin, type SessionLoginOwner } from './session-login'
import type { Transaction } from './transaction'

/**
 * One Redis client connection. It decides when to read requests, when to send answers, and when to
 * close. Its parts:
 *
 * - `RequestReader` splits the bytes into requests;
 * - `RequestBacklog` keeps the bytes of a client that sends without reading;
 * - `RequestDispatcher` starts each request;
 * - `ReplyWriter` sends the answers in order;
 * - `SessionLogin` holds the user, and `ClientState` the client's other settings.
 */
export class RespConnection
  extends ClientState
  implements
    RespSession,
    BacklogOwner,
    InboundConnection,
    InputHolder,
    Progress,
    ReplyWriterOwner,
    SessionLoginOwner
{
  declare transaction: Transaction | undefined
  declare executing: Transaction | undefined
  closed = false
  /** Whether the client has closed its sending side, or the connection has ended. */
  isInputEnded = false
  hasGivenUp = false
  paused = false
  isServing = false
  readonly startedMs: number
  readonly auth: SessionLogin
  readonly writer: ReplyWriter
  readonly doubts: Doubts = new Doubts(this)

  private readonly reader: RequestReader
  private readonly input: InputShare
  private readonly dispatcher: RequestDispatcher
  private readonly watch: ProgressWatch
  private backlog: RequestBacklog | undefined
  /** Whether the request that was read last could not begin yet, and waits in `reader`. */
  private isHeld = false
  /** When the connection was last active, by the gateway's `SilenceTimer`. */
  private activeMark = 0
  private flushRequested = false
  private isEnding = false
  private lastError: string | undefined
  /** Whether TLS has become required since this unencrypted connection was opened. */
  private isRetired = false

  constructor(
    readonly id: number,
    readonly connection: Connection,
    readonly gateway: RespGateway,
    findCommand: FindCommand,
  ) {
    super(new ClientAccount(gateway.node.budgets.redis), gateway.node.keyspace)
    const { timers, node } = gateway
    this.input = new InputShare(node.budgets.input, this)
    this.auth = new SessionLogin(node.access, originOf('redis', connection), this)
    this.startedMs = node.nowMs()
    this.receivedMs = this.startedMs
    this.reader = new RequestReader(gateway.limitsFor(this.isAuthorized), gateway.requestPages)
    this.writer = new ReplyWriter(this, connection, gateway)
    this.dispatcher = new RequestDispatcher(this, this.reader, findCommand, () => {
      if (!this.closed) this.serve()
    })
    this.watch = new ProgressWatch(
      timers,
      node.settings.frameTimeoutMs,
      this,
      () => this.drop('ERR CASSIO_PROTOCOL Protocol error: a request took too long to arrive'),
      () => this.onStalled(),
    )
  }

  get login(): Login {
    return this.auth.login
  }

  get isAuthorized(): boolean {
    return this.auth.isAuthorized
  }

  get remote(): string {
    return this.connection.remote
  }

  get assembling(): boolean {
    return this.reader.assembling && !this.isHeld
  }

  get arrivedBytes(): number {
    return this.reader.heldBytes
  }

  get messages(): number {
    return this.reader.requests
  }

  get hasWaitingRequests(): boolean {
    return this.isHeld || this.reader.assembling
  }

  get outputBytes(): number {
    return this.writer.outputBytes
  }

  get isFull(): boolean {
    return this.writer.isFull
  }

  get isOverLimit(): boolean {
    return this.connection.bufferedBytes > this.gateway.node.settings.clientOutputBytesMax
  }

  receive(chunk: Buffer): void {
    if (!this.closed && !this.backlog?.keeps(chunk)) this.read(chunk)
  }

  read(chunk: Buffer): void {
    this.gateway.time.refresh()
    this.receivedMs = this.gateway.time.nowMs
    this.activeMark = this.gateway.silence.mark()
    this.reader.feed(chunk)
    if (!this.isHeld) this.serve()
    else if (this.reader.heldBytes >= HELD_BYTES_MAX) this.setReading(false)
    this.reader.keep(this.isHeld)
  }

  onDrain(): void {
    this.gateway.time.refresh()
    this.writer.onDrain()
    if (!this.closed) this.serve()
  }

  /** The client has closed its sending side, as `nc -N` does. Its requests are still answered. */
  onEnd(): void {
    // A blocked command must stop waiting now, even if requests remain in the backlog.
    this.noteEnd()
    this.endInput()
  }

  /** Decides whether the client has given up. A paused or blocked one is silent for other reasons. */
  private noteEnd(): void {
    if (this.isInputEnded || this.paused || this.isBlocked || this.backlog?.hasChunks) return
    this.hasGivenUp = this.gateway.silence.isLongSince(this.activeMark)
  }

  private endInput(): void {
    this.isInputEnded = true
    if (!this.closed && !this.isHeld) this.serve()
  }

  onClosed(): void {
    this.noteEnd()
    this.watch.cancel()
    this.writer.close()
    this.shut()
  }

  leave(why: CassioError): void {
    const isUnderWay = !this.writer.isIdle
    const sendsError = !this.isAuthorized || isUnderWay
    this.drop(sendsError ? closingError(why, isUnderWay).message : undefined)
  }

  reset(): void {
    this.resetChoices()
    this.gateway.channels.forget(this)
    this.auth.reset()
  }

  /** Call this when TLS becomes required and this connection is unencrypted. */
  retire(): void {
    this.isRetired = true
  }

  /**
   * Ends an unencrypted connection once TLS is required. Requests in progress are still answered;
   * they have their own time limits.
   */
  dismiss(): void {
    const isSubscriber = this.subscriptions > 0
    // Unsubscribe now. Otherwise a slow reader would get messages for as long as it lags.
    this.gateway.channels.forget(this)
    // A request that is still arriving will be refused, which ends the connection, too.
    if (isSubscriber || !this.assembling) this.endInput()
  }

  /** The error for new and waiting requests if TLS is required and this connection lacks it. */
  get tlsRefusal(): ReplyError | undefined {
    const isRefused = this.isRetired && this.gateway.node.transport.tls!.refuses(this.connection)
    return isRefused ? new ReplyError(REDIS_REFUSAL, 'CASSIO_TLS_REQUIRED') : undefined
  }

  /** Returns the error for a client that has not logged in, with any certificate error added. */
  refuseAnonymous(text: string): ReplyError {
    const cause = this.gateway.node.access.refuseCertificate(this.login.origin)
    const message = cause === undefined ? text : `${text} The reason: ${cause.message}`
    return new ReplyError(message, 'CASSIO_UNAUTHORIZED')
  }

  /** Closes the connection when all requests so far are answered. */
  quit(): void {
    this.isEnding = true
  }

  /** Called when there may be memory again, for writes or for answers. */
  goOn(): void {
    if (!this.closed) this.requestFlush()
  }

  onStalled(): void {
    const { repeatedLines } = this.gateway
    repeatedLines.warn('connection dropped: it does not read', { remote: this.remote })
    this.destroy()
  }

  deliver(message: Message): void {
    this.writer.deliver(message)
  }

  onInputAllowed(): void {
    this.goOn()
  }

  onInputRefused(error: CassioError): void {
    this.drop(closingError(error, !this.writer.isIdle).message)
  }

  onBacklogRefused(error: CassioError): void {
    // Many clients report only the closed connection, so the cause is logged too.
    const fields = { remote: this.remote, cause: error.message }
    this.gateway.repeatedLines.warn('connection dropped: it does not read', fields)
    this.onInputRefused(error)
  }

  onLoginReplaced(): void {
    this.reader.limits = this.gateway.limitsFor(this.isAuthorized)
    this.gateway.observe(this)
    this.onLoginChanged()
  }

  /** Restarts the login timeout: the node's delay before the refusal may have used it up. */
  onLoginRefused(): void {
    this.gateway.observe(this)
  }

  /**
   * Closes the connection if its login has ended or no longer permits one of its subscriptions, as
   * Redis does. Requests in progress are answered first, so that the client knows which of them
   * took effect.
   */
  onLoginChanged(): void {
    const { channels } = this.gateway
    if (this.login.ended === undefined && channels.areAllowed(this)) return
    const { ended, principal } = this.login
    // Only a subscriber that logged in with a certificate is sent the cause. Other clients would
    // mistake an unsolicited error for the answer to their next request; they learn the cause when
    // they reconnect.
    if (ended !== undefined && principal.method === 'certificate' && this.subscriptions > 0) {
      this.lastError = closingError(ended, false).message
    }
    this.quit()
    this.goOn()
  }

  requestFlush(): void {
    if (this.flushRequested) return
    this.flushRequested = true
    this.gateway.flusher.request(this)
  }

  /** Sends the answers that are ready and resumes waiting requests, at the end of the turn. */
  flush(): void {
    this.flushRequested = false
    if (this.closed) return
    const { connection, gateway, writer } = this
    const { answers } = writer
    this.sentMs = gateway.time.nowMs
    if (writer.pendingBytes > 0) this.activeMark = gateway.silence.mark()
    writer.writeToSocket()
    if (this.isEnding && this.writer.isIdle) {
      if (this.lastError === undefined) this.end()
      else this.drop(this.lastError)
      return
    }
    const waiting = connection.bufferedBytes
    answers.trim()
    if (this.subscriptions > 0 && this.isOverLimit) this.destroy()
    else {
      const isShort = waiting >= drainHighWaterBytes && (answers.isOverdrawn || this.isOverLimit)
      if (isShort || waiting > gateway.outputPauseBytesFor(this.isAuthorized)) {
        answers.mustDrain = true
      }
      const isBusy = this.isHeld || this.paused || this.isFull || this.reader.assembling
      if (isBusy || this.dispatcher.isWaiting) this.serve()
      else if (this.input.bytes > 0) this.countInput()
    }
  }

  /** Closes the connection after sending an error, if there is one. */
  drop(message?: string): void {
    if (this.closed) return
    this.writer.sendLast(message)
    this.end()
  }

  /** Executes the requests that have arrived, as far as they may begin now. */
  private serve(): void {
    const { dispatcher } = this
    const { answers } = this.writer
    this.isServing = true
    if (answers.isBehind) dispatcher.keys.readPostponed(this.level, answers, this.keyspace)
    const mayRead = this.serveRequests()
    dispatcher.startWaiting()
    this.reader.settle(this.isHeld)
    this.setReading(this.countInput() && mayRead)
    this.isServing = false
    const isDone = this.isEnding && this.writer.isIdle
    if (isDone || (this.writer.pendingBytes > 0 && !this.awaitsExec)) this.requestFlush()
  }

  private watchReading(): void {
    if (this.closed || !this.isAuthorized) return
    const { node, timers } = this.gateway
    this.backlog ??= new RequestBacklog(this, node.budgets.redis, timers)
    this.backlog.watch()
  }

  /** Charges buffered requests to the input budget. Returns whether more may be read. */
  private countInput(): boolean {
    if (this.closed) return false
    const { reader, input, isHeld } = this
    const { heldBytes } = reader
    // A blocked command may wait for days, so it is charged to `account`, not the input budget.
    // Only a few more bytes reach `reader` meanwhile. The rest waits in `backlog` or in the socket.
    if (this.isBlocked) {
      input.count(0, 0)
      return heldBytes < INPUT_FREE_BYTES
    }
    const completeBytes = this.writer.order.bytes + (isHeld ? reader.bytes : 0)
    input.count(heldBytes, completeBytes)
    return !input.isWaiting
  }

  /**
   * Whether EXEC is the only unanswered request. The answers to MULTI and the queued commands are
   * then held back and sent with EXEC's answer, since the client has no use for them earlier.
   */
  private get awaitsExec(): boolean {
    const { order, pendingBytes } = this.writer
    const isLast = this.lastCommand === 'exec' && order.tail - order.head === 1
    return isLast && pendingBytes < EARLY_BYTES
  }

  /**
   * Starts requests until one must wait. Waiting requests stay in memory up to a limit, and beyond
   * that limit in the socket.
   * @returns whether to read more from the socket.
   */
  private serveRequests(): boolean {
    const { reader, writer, dispatcher, gateway } = this
    const { order } = writer
    while (!this.closed && !this.isEnding) {
      if (this.auth.isPending) return false
      if (writer.isFull || order.bytes > gateway.node.settings.connectionBytesMax) break
      if (!this.isHeld && !reader.next()) {
        if (this.isInputEnded && !this.backlog?.hasChunks) this.quit()
        if (reader.fault === undefined) return true
        this.onFault()
        return false
      }
      if (!this.isHeld) gateway.node.counters.requests += 1
      this.isHeld = !(this.isRetired ? this.beginRetired() : dispatcher.begin())
      if (this.isHeld) break
    }
    return !writer.isFull && reader.heldBytes < HELD_BYTES_MAX
  }

  /**
   * Like `RequestDispatcher.begin`, once TLS has become required. After the first refusal, the
   * connection ends as soon as the requests that have arrived are answered.
   */
  private beginRetired(): boolean {
    const { tlsRefusal } = this
    const { order } = this.writer
    if (tlsRefusal === undefined) return this.dispatcher.begin()
    if (!order.admits(EVERY_KEY)) return false
    this.writer.answer(order.begin(EVERY_KEY, 0), tlsRefusal)
    this.isInputEnded = true
    return true
  }

  private setReading(wanted: boolean): void {
    if (!wanted && (this.isFull || this.isBlocked)) this.watchReading()
    if (this.paused !== wanted || this.closed) return
    this.paused = !wanted
    this.activeMark = this.gateway.silence.mark()
    if (wanted) (this.backlog ?? this.connection).resume()
    else this.connection.pause()
  }

  private onFault(): void {
    const { reader } = this
    const { order } = this.writer
    if (reader.isHttp) {
      this.connection.write(this.gateway.httpAnswer())
      this.end()
      return
    }
    // Requests before the fault are answered first.
    const number = order.begin(EVERY_KEY, 0)
    this.quit()
    this.writer.answer(
      number,
      new ReplyError(`ERR Protocol error: ${reader.fault}`, 'CASSIO_PROTOCOL'),
    )
  }

  private end(): void {
    this.shut()
    this.connection.end()
  }

  private destroy(): void {
    this.shut()
    this.connection.destroy()
  }

  private shut(): void {
    if (this.closed) return
    this.closed = true
    this.isInputEnded = true
    this.reader.stop()
    this.backlog?.close()
    this.input.count(0, 0)
    this.discard()
    this.auth.close()
    this.gateway.forget(this)
  }
}
