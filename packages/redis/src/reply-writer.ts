import { type Connection, drainHighWaterBytes, nextTurn } from '@cassiopeia/env'
import {
  CassioError,
  CELL_HEADER_BYTES,
  cellKey,
  cellKeyLength,
  cellKind,
  cellSize,
  HEADER_KIND,
  ValueKind,
} from '@cassiopeia/protocol'
import { AnswerBudget, type AnswerBudgetOwner } from './answer-budget'
import { encodeInSlices, isLong } from './protocol/long-reply'
import {
  Encoded,
  encodeReply,
  nullReply,
  OK,
  REPLY_BYTES_MAX,
  type Reply,
  ReplyError,
  type RespVersion,
} from './protocol/reply'
import { ReplyBuffer } from './protocol/reply-buffer'
import { replyErrorOf, unrepeatable } from './protocol/reply-errors'
import { ReplyOrder } from './protocol/reply-order'
import type { Message, MessageReader } from './pubsub/unread-messages'
import type { RespGateway } from './resp-gateway'
import { valueText } from './value-text'

const OK_BYTES = encodeReply(OK, 2)
/** An answer above this size is charged to the budget now, others at the next flush. */
const COUNTED_BYTES_MIN = 4 * 1024
/**
 * Pending answers of this size are sent without waiting for the end of the event loop turn. Their
 * buffer can then be reused while it is still in the processor's cache.
 */
export const EARLY_BYTES = 48 * 1024

/** An answer up to this size is sent even if the budget for answers is overdrawn. */
const SMALL_BYTES = 64 * 1024
/**
 * The pages of the output buffer can be reused only once the client has read all output, which may
 * never happen. If this many bytes are sent and the client never catches up, the pages are left to
 * the garbage collector.
 */
const BEHIND_BYTES_MAX = 16 * 1024 * 1024
/** Limits the published messages that wait until a client's subscription is confirmed. */
const HELD_BYTES_MAX = 1024 * 1024

/** The connection whose answers a `ReplyWriter` sends. */
export interface ReplyWriterOwner {
  readonly closed: boolean
  readonly version: RespVersion
  /** Whether the client has sent requests that have not begun yet. */
  readonly hasWaitingRequests: boolean
  /** Whether the owner is starting requests. It then asks for a flush itself afterwards. */
  readonly isServing: boolean
  /** Asks for a call of `writeToSocket` at the end of the event loop turn. */
  requestFlush(): void
  /** Called when there may be memory for answers again. */
  goOn(): void
  onStalled(): void
}

/**
 * Sends the answers of one connection in the order of the requests. `order` numbers the requests.
 * An answer that is ready early is parked until the answers before it are written.
 */
export class ReplyWriter implements AnswerBudgetOwner, MessageReader {
  readonly order = new ReplyOrder()
  readonly answers: AnswerBudget
  private readonly out: ReplyBuffer
  /** Whether the connection was ever sent a published message. */
  private isSubscriber = false
  /** Bytes written to the socket since the buffer pages of `out` were last released. */
  private behindBytes = 0
  /** Published messages that wait until the first subscription is confirmed. */
  private held: { readonly messages: Message[]; bytes: number } | undefined

  constructor(
    private readonly owner: ReplyWriterOwner,
    readonly connection: Connection,
    private readonly gateway: RespGateway,
  ) {
    const { outputPauseBytes } = gateway.node.settings
    this.out = new ReplyBuffer(gateway.replyPages)
    this.answers = new AnswerBudget(gateway.outputBudget, outputPauseBytes, this, this.order)
  }

  get outputBytes(): number {
    return this.connection.bufferedBytes + this.out.pendingBytes
  }

  /** The size of the answers that were written, but not passed to the socket yet. */
  get pendingBytes(): number {
    return this.out.pendingBytes
  }

  /** Whether the client must read answers before further requests begin. */
  get isFull(): boolean {
    return this.answers.mustDrain || this.answers.isBehind
  }

  /** Whether all requests that have begun are answered. */
  get isIdle(): boolean {
    return this.order.head === this.order.tail
  }

  goOn(): void {
    this.owner.goOn()
  }

  onStalled(): void {
    this.owner.onStalled()
  }

  /**
   * Makes the client read first, if its unread answers could leave no room for an answer with many
   * values. Returns whether it must.
   */
  awaitsRoom(): boolean {
    const bytesMax = Math.max(drainHighWaterBytes, this.gateway.outputBudget.bytesMax / 16)
    if (this.connection.bufferedBytes > bytesMax) this.answers.mustDrain = true
    return this.answers.mustDrain
  }

  answerOk(number: number): void {
    if (number === this.order.head) {
      this.writeOk()
      this.pass()
    } else this.park(number, OK_BYTES)
  }

  /** Answers a GET. A value that does not fit into the budget is dropped and read again later. */
  answerValue(number: number, cell: Buffer, at: number): void {
    if (this.owner.closed) return
    const to = at + cellSize(cell, at)
    const from = at + CELL_HEADER_BYTES + cellKeyLength(cell, at)
    if (!this.answers.admits(number, to - from)) {
      this.answers.postpone(number, Buffer.from(cellKey(cell, at)), to - from)
      this.owner.requestFlush()
    } else if (isRendered(cellKind(cell, at))) {
      this.answerRendered(number, cellKind(cell, at), cell.subarray(from, to))
    } else if (number === this.order.head) {
      this.writeValue(cell, from, to)
      if (this.out.pendingBytes >= EARLY_BYTES) {
        this.writeToSocket()
        // The next flush checks how much the client has yet to read.
        this.owner.requestFlush()
      }
      this.pass()
    } else {
      this.answer(number, cell.subarray(from, to))
    }
  }

  answerNull(number: number): void {
    this.answerWith(number, nullReply(this.owner.version))
  }

  /** @param readAgain If given, a large answer may be dropped, and this is called at its turn. */
  answer(number: number, reply: Reply, readAgain?: () => void): void {
    // Some clients repeat a whole pipeline if one request fails with an error such as TRYAGAIN. So
    // such an error is replaced if more requests follow.
    const isOneOfMany = reply instanceof ReplyError && this.isFollowed(number)
    const sent = isOneOfMany ? unrepeatable(reply) : reply
    if (sent instanceof ReplyError) this.gateway.errors.add(sent)
    if (this.owner.closed) return
    let bytes: Buffer
    try {
      bytes = this.encode(sent)
    } catch (error) {
      bytes = this.encode(encodingFailure(error))
    }
    if (readAgain === undefined || this.hasRoomFor(number, bytes.length)) {
      this.answerWith(number, bytes)
      return
    }
    this.answers.postpone(number, readAgain, bytes.length)
    this.owner.requestFlush()
  }

  /** Like `answer`, but encodes a long reply over several turns. Do not modify `reply`. */
  answerInTurns(number: number, reply: Reply, readAgain?: () => void): void {
    if (!isLong(reply)) {
      this.answer(number, reply, readAgain)
      return
    }
    const { version } = this.owner
    void this.gateway.keyService.values
      .hold(() => this.encodeInTurns(reply, version))
      .catch(encodingFailure)
      .then((encoded) => this.answer(number, encoded, readAgain))
  }

  /** @throws CassioError if the reply is too large, or if the budget has no room for it now. */
  encode(reply: Reply): Buffer {
    const { version } = this.owner
    if (!this.answers.isOverdrawn) return encodeReply(reply, version, this.replyBytesMax)
    this.gateway.outputBudget.watchHolders()
    try {
      return encodeReply(reply, version, SMALL_BYTES)
    } catch {
      const message = 'too many answers are waiting for clients to read them'
      throw new CassioError('CASSIO_OVERLOADED', message)
    }
  }

  /**
   * Holds back published messages until the answer that confirms the first subscription is sent.
   * Above `HELD_BYTES_MAX` the oldest are dropped, as if the client had subscribed later.
   */
  holdMessages(): void {
    this.held ??= { messages: [], bytes: 0 }
  }

  /** Drops the messages that `holdMessages` has kept, because the subscription has failed. */
  dropHeldMessages(): void {
    this.held = undefined
  }

  /** Sends a published message. A client that is too far behind is disconnected instead. */
  deliver(message: Message): void {
    const { owner, out, gateway, held } = this
    if (owner.closed) return
    if (held !== undefined) {
      held.messages.push(message)
      held.bytes += message.bytes.length
      while (held.bytes > HELD_BYTES_MAX) held.bytes -= held.messages.shift()!.bytes.length
      return
    }
    if (out.pendingBytes >= EARLY_BYTES) this.writeToSocket()
    if (this.outputBytes > gateway.node.settings.outputBytesMax) {
      owner.onStalled()
      return
    }
    if (message.use === undefined) out.write(message.bytes)
    else out.writeInPlace(message.bytes)
    this.isSubscriber = true
    owner.requestFlush()
    gateway.unreadMessages.add(this, message)
  }

  unsharedBytes(): number {
    const { outputBytes } = this
    if (!this.isSubscriber) return outputBytes
    return Math.max(0, outputBytes - this.gateway.unreadMessages.settle(this))
  }

  /** Passes the answers that are ready to the operating system. */
  writeToSocket(): void {
    const { connection, out } = this
    const isBehind = connection.bufferedBytes > 0
    const bytes = out.pendingBytes
    const isSmallWriteToSlowClient = isBehind && bytes > 0 && bytes < EARLY_BYTES
    this.behindBytes += bytes
    connection.writeAll(isBehind ? out.takeCopied() : out.take())
    const waiting = connection.bufferedBytes
    if (waiting === 0) this.releaseOutput()
    // Below the high-water mark, no drain event follows that would release the pages.
    else if (waiting < drainHighWaterBytes) out.abandon()
    else if (isSmallWriteToSlowClient || this.behindBytes > BEHIND_BYTES_MAX) out.abandon()
  }

  /** Called when the operating system has accepted all output. */
  onDrain(): void {
    if (this.outputBytes === 0) this.releaseOutput()
    this.answers.mustDrain = false
    this.answers.trim()
  }

  /** Sends the answers that are ready, and then `message` as an error, if it is given. */
  sendLast(message: string | undefined): void {
    this.connection.writeAll(this.out.take())
    if (message !== undefined) this.connection.write(Buffer.from(`-${message}\r\n`))
  }

  /** Gives all memory back, once the connection has closed. */
  close(): void {
    this.gateway.lentMemory.settle(this, this.gateway.store)
    this.gateway.unreadMessages.forget(this)
    this.answers.close()
  }

  private get replyBytesMax(): number {
    return Math.max(this.gateway.node.settings.outputBytesMax, REPLY_BYTES_MAX)
  }

  /** Reading twice is costly, so answers are kept until a quarter of the limit is waiting. */
  private hasRoomFor(number: number, bytes: number): boolean {
    const waiting = this.outputBytes + this.order.bytes
    const isFarFromLimit = waiting <= this.gateway.node.settings.outputBytesMax / 4
    return bytes <= SMALL_BYTES || isFarFromLimit || this.answers.admits(number, bytes)
  }

  private async encodeInTurns(reply: Reply, version: RespVersion): Promise<Reply> {
    const { timers, keyService } = this.gateway
    const slices = encodeInSlices(reply, version, this.replyBytesMax)
    while (!this.owner.closed) {
      const { done, value } = slices.next()
      if (done) {
        keyService.values.observe(value.length)
        return new Encoded(value)
      }
      await nextTurn(timers)
    }
    return undefined
  }

  private writeValue(cell: Buffer, from: number, to: number): void {
    const { lentMemory, lentBytesMin, store } = this.gateway
    const isLent = to - from >= lentBytesMin && lentMemory.hold(this, cell, store)
    if (isLent) this.out.writeBulkInPlace(cell, from, to)
    else this.out.writeBulk(cell, from, to)
  }

  /** Called when the operating system has accepted all answers, so their memory can be reused. */
  private releaseOutput(): void {
    this.out.release()
    this.behindBytes = 0
    this.gateway.lentMemory.settle(this, this.gateway.store)
  }

  private answerRendered(number: number, kind: number, bytes: Buffer): void {
    try {
      this.answer(number, valueText(kind as ValueKind, bytes))
    } catch (error) {
      // The bytes may be invalid for their kind, because SDK clients can store any bytes.
      this.answer(number, replyErrorOf(error as Error))
    }
  }

  private answerWith(number: number, bytes: Buffer): void {
    if (this.owner.closed) return
    if (number === this.order.head) {
      this.out.write(bytes)
      this.pass()
    } else this.park(number, bytes)
    if (bytes.length > COUNTED_BYTES_MIN) this.answers.count()
  }

  private park(number: number, bytes: Buffer): void {
    this.order.park(number, bytes)
    this.owner.requestFlush()
  }

  /** Called when the oldest request has been answered. Writes the answers parked behind it. */
  private pass(): void {
    const { order, out } = this
    while (order.pass()) out.write(order.takeParked())
    if (this.held !== undefined) this.releaseMessages(this.held.messages)
    if (!this.owner.isServing) this.owner.requestFlush()
  }

  private releaseMessages(messages: readonly Message[]): void {
    this.held = undefined
    for (const message of messages) this.deliver(message)
  }

  private writeOk(): void {
    const at = this.out.reserve(OK_BYTES.length)
    const { buffer } = this.out
    for (let i = 0; i < OK_BYTES.length; i += 1) buffer[at + i] = OK_BYTES[i]!
  }

  /** Whether the client has sent more requests after this one. */
  private isFollowed(number: number): boolean {
    return this.order.tail > number + 1 || this.owner.hasWaitingRequests
  }
}

/** Returns the error for a command that has run, but whose reply could not be encoded. */
function encodingFailure(error: unknown): ReplyError {
  if (!(error instanceof CassioError)) throw error
  return replyErrorOf(new CassioError('CASSIO_FAILED', error.message, { applied: 'unknown' }))
}

/** Whether values of this kind are converted before they are sent to Redis clients. */
function isRendered(kind: number): boolean {
  return kind === ValueKind.messagePack || kind === ValueKind.dataType || kind === HEADER_KIND
}
