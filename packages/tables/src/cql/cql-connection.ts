import {
  type Codec,
  type CqlError,
  type CqlFrame,
  CqlFrameReader,
  CqlOpcode,
  type CqlVersion,
  compressFrames,
  encodeError,
  encodeSegments,
  expandedBytes,
  expandFrame,
  FRAME_BODY_BYTES_MAX,
  type FrameRefusal,
  isCompressed,
  SegmentReader,
} from '@cassiopeia/cql'
import { type Connection, drainHighWaterBytes } from '@cassiopeia/env'
import {
  cqlRefusal,
  INPUT_FREE_BYTES,
  type InboundConnection,
  type InputHolder,
  InputShare,
  type NodeContext,
  type OutputHolder,
  OutputShare,
  type Progress,
  ProgressWatch,
} from '@cassiopeia/kv'
import { type CassioError, invariant } from '@cassiopeia/protocol'
import { clientErrorOf, connectionErrorOf, NOT_BEGUN, overloaded } from './client-errors'
import type { CompressionBudget } from './compression-budget'

/** The limit on a frame and on unread answers before the login. A password or token fits. */
const ANONYMOUS_BYTES_MAX = 32 * 1024
/** Further requests of a connection wait in its socket. Most drivers send at most 2,048. */
const IN_FLIGHT_MAX = 4_096
/** Copying small answers into one buffer costs less than passing them to the system one by one. */
const JOINED_BYTES_MAX = 64 * 1024
/** A request begins only if there is memory for an answer of this size. */
const SMALL_ANSWER_BYTES = 1024
/** A result up to this size is always sent. A larger one waits if memory is short. */
const KEPT_RESULT_BYTES = 16 * 1024
/** Reading the clocks is a notable part of a small statement, so this many share one reading. */
const UNTIMED_MAX = 16

const STATEMENT_OPCODES: readonly number[] = [CqlOpcode.query, CqlOpcode.execute, CqlOpcode.batch]

/** What a connection passes its requests to. */
export interface FrameServer {
  readonly isAuthorized: boolean
  /** Whether the next request must wait until an earlier one is answered. */
  readonly isBusy: boolean
  /** Begins a request. `CqlConnection.answer` must follow, once. Never throws. */
  begin(frame: CqlFrame): void
  onClosed(): void
}

/**
 * One driver's connection. It decides when to read, when a request may begin, when to send the
 * answers, and when to close. Requests are answered in any order.
 *
 * The size of an answer is unknown when its request begins. So a request reserves the size of the
 * statement's previous answer (`expect`), and no request begins while the reserved and unread bytes
 * exceed the connection's share of the `OutputBudget`.
 *
 * Compressed input stays compressed until it is needed: a frame until it may begin, and segments
 * until the socket would be read. So the `InputBudget` limits it like bytes that arrive.
 */
export class CqlConnection implements InboundConnection, InputHolder, OutputHolder, Progress {
  closed = false
  /** Whether the connection closes as soon as all requests that have arrived are answered. */
  isEnding = false
  paused = false
  messages = 0
  arrivedBytes = 0
  /** The requests that have begun, and are not answered. */
  inFlight = 0
  /** A statement sets this if its beginning has taken only microseconds. */
  wasBrief = false
  /** When the last bytes arrived or left. */
  activeMs: number
  readonly server: FrameServer
  private readonly reader: CqlFrameReader
  /** Set in version 5, after STARTUP. */
  private segments: SegmentReader | undefined
  /** Set in earlier versions, if STARTUP has chosen a compression. */
  private codec: Codec | undefined
  /** The expanded size of the next request, while it waits for that memory. */
  private awaitedBytes = 0
  private readonly input: InputShare
  private readonly share: OutputShare
  private readonly watch: ProgressWatch
  /** The requests from `head` on have arrived, and have not begun. */
  private readonly queue: (CqlFrame | FrameRefusal)[] = []
  private head = 0
  /** The bodies of all requests that are not answered. */
  private requestBytes = 0
  private inFlightBytes = 0
  private expectedBytes = 0
  private output: Buffer[] = []
  private pendingBytes = 0
  private isFlushRequested = false
  /** Whether requests are only collected, for `turnAway`. */
  private isHolding = false
  /** If set, the answer to each further request, after which the connection ends. */
  private refusal: CqlError | undefined

  constructor(
    readonly connection: Connection,
    private readonly node: NodeContext,
    private readonly compression: CompressionBudget,
    serverOf: (connection: CqlConnection) => FrameServer,
  ) {
    const { timers, outputBudget } = node.transport
    this.activeMs = node.nowMs()
    this.reader = new CqlFrameReader({
      onFrame: (frame) => {
        this.messages += 1
        this.requestBytes += frame.body.length
        this.queue.push(frame)
      },
      onRefusal: (refusal) => this.queue.push(refusal),
    })
    this.input = new InputShare(node.budgets.input, this)
    this.share = new OutputShare(outputBudget, this, node.settings.outputPauseBytes)
    const [onLate, onStalled] = [() => this.end(), () => this.onStalled()]
    this.watch = new ProgressWatch(timers, node.settings.frameTimeoutMs, this, onLate, onStalled)
    this.server = serverOf(this)
  }

  get assembling(): boolean {
    return this.reader.isWithinFrame || (this.segments?.bufferedBytes ?? 0) > 0
  }

  get outputBytes(): number {
    return this.pendingBytes + this.connection.bufferedBytes
  }

  get isFull(): boolean {
    return this.head < this.queue.length && this.connection.bufferedBytes > 0
  }

  /** Whether all requests that have begun to arrive are answered or held. */
  get isIdle(): boolean {
    return this.inFlight === 0 && (this.queue.length === 0 || this.isHolding) && !this.assembling
  }

  receive(chunk: Buffer): void {
    if (this.closed) return
    this.activeMs = this.node.transport.time.refresh()
    this.arrivedBytes += chunk.length
    this.reader.bodyBytesMax = this.bodyBytesMax
    if (this.segments === undefined) this.reader.push(chunk)
    else this.segments.push(chunk)
    this.serve()
  }

  /** Applies what STARTUP has chosen. The answers so far are sent as they are. */
  setFraming(version: CqlVersion, codec: Codec | undefined): void {
    if (version < 5) this.codec = codec
    else {
      this.write()
      this.segments = new SegmentReader(this.reader, codec !== undefined)
    }
  }

  /** Reserves memory for an answer, or returns it if `bytes` is negative. */
  expect(bytes: number): void {
    this.expectedBytes += bytes
  }

  /**
   * Whether a result of this size may be kept until the driver reads it.
   * @param canWait If so, even this connection's own unread answers are a reason to wait.
   */
  hasSpaceFor(bytes: number, canWait: boolean): boolean {
    const { outputBytes } = this
    if (bytes <= KEPT_RESULT_BYTES) return true
    const { outputBudget } = this.node.transport
    if (outputBudget.isBacklogged && (canWait || this.share.isOverdrawn)) {
      outputBudget.watchHolders()
      return false
    }
    return outputBytes === 0 || outputBytes + bytes <= this.node.settings.clientOutputBytesMax
  }

  /** Ends a request that `FrameServer.begin` has received. */
  answer({ body }: CqlFrame, response: Buffer): void {
    invariant(this.inFlight > 0, 'a request is answered once')
    this.inFlight -= 1
    this.inFlightBytes -= body.length
    this.requestBytes -= body.length
    this.node.counters.requests += 1
    this.send(response)
  }

  /** Sends a frame at the end of this turn of the event loop. */
  send(frame: Buffer): void {
    if (this.closed) return
    this.output.push(frame)
    this.pendingBytes += frame.length
    if (frame.length > KEPT_RESULT_BYTES) this.trim()
    this.goOn()
  }

  /** Answers the next requests with this error, and then closes. */
  refuse(error: CqlError): void {
    this.refusal ??= error
  }

  /** Closes when the requests in flight are answered. Others get the error, if there is one. */
  quit(error?: CqlError): void {
    this.refusal ??= error
    this.isEnding = true
    this.goOn()
  }

  /** Begins no further request until `turnAway`. */
  hold(): void {
    if (!this.isEnding) this.isHolding = true
  }

  /**
   * Like `quit`, but of the held requests only statements get the error. Drivers repeat any other
   * request after a lost connection, but not after an error.
   */
  turnAway(error: CqlError): void {
    if (this.isHolding) {
      this.isHolding = false
      this.awaitedBytes = 0
      for (const held of this.queue.splice(this.head)) {
        if (!('body' in held)) continue
        this.requestBytes -= held.body.length
        if (STATEMENT_OPCODES.includes(held.opcode)) this.send(encodeError(held, error))
      }
      this.queue.length = 0
      this.head = 0
    }
    this.quit(error)
  }

  goOn(): void {
    if (this.isFlushRequested || this.closed) return
    this.isFlushRequested = true
    this.node.transport.flusher.request(this)
  }

  /** Sends the answers of this turn, and begins the requests that have waited. */
  flush(): void {
    this.isFlushRequested = false
    if (this.closed) return
    const { clientOutputBytesMax } = this.node.settings
    // Events and errors are sent without a reservation, so they alone could pass any limit.
    if (this.connection.bufferedBytes > 2 * clientOutputBytesMax && this.pendingBytes > 0) {
      this.onStalled()
      return
    }
    this.write()
    this.trim()
    if (this.hasBacklog && this.wantsInput) this.segments!.resume()
    if (this.isEnding && this.inFlight === 0 && this.queue.length === 0 && !this.hasBacklog)
      this.end()
    else this.serve()
  }

  trim(): void {
    this.share.trim(this.outputBytes + this.expectedBytes)
  }

  onDrain(): void {
    this.node.transport.time.refresh()
    this.goOn()
  }

  /** The driver has closed its sending side. Its requests are still answered. */
  onEnd(): void {
    this.quit()
  }

  onClosed(): void {
    this.watch.cancel()
    this.share.close()
    this.shut()
  }

  /** A frame without a request would be ignored, so a driver does not learn the reason. */
  leave(): void {
    this.end()
  }

  retire(): void {
    this.refuse(connectionErrorOf(cqlRefusal()))
  }

  dismiss(): void {
    this.quit(connectionErrorOf(cqlRefusal()))
  }

  onInputAllowed(): void {
    this.goOn()
  }

  onInputRefused(error: CassioError): void {
    const fields = { remote: this.connection.remote, reason: error.message }
    this.node.transport.repeatedLines.warn('connection dropped: its request is too large', fields)
    if (this.awaitedBytes > 0) this.refuse(overloaded(error))
    this.dropInput()
    this.countInput()
    this.quit()
  }

  onStalled(): void {
    const { remote } = this.connection
    this.node.transport.repeatedLines.warn('connection dropped: it does not read', { remote })
    this.shut()
    this.connection.destroy()
  }

  private get bodyBytesMax(): number {
    return this.server.isAuthorized ? FRAME_BODY_BYTES_MAX : ANONYMOUS_BYTES_MAX
  }

  private get hasBacklog(): boolean {
    return this.segments?.hasBacklog === true
  }

  private get wantsInput(): boolean {
    return this.queue.length <= (this.isHolding ? IN_FLIGHT_MAX : 0) && !this.input.isWaiting
  }

  /** Begins the requests that have arrived, as far as they may begin now. */
  private serve(): void {
    const { queue } = this
    const { turnClock, time } = this.node.transport
    const endMs = turnClock.endOfSlice(time.nowMs)
    let untimed = 0
    while (this.head < queue.length && this.mayBegin()) {
      const next = this.codec === undefined ? queue[this.head] : this.expandNext(this.codec)
      if (next === undefined) break
      this.head += 1
      this.wasBrief = false
      if ('body' in next) this.begin(next)
      else this.refuseFrame(next)
      untimed = this.wasBrief ? (untimed + 1) % UNTIMED_MAX : 0
      if (untimed === 0 && this.head < queue.length && turnClock.isOver(endMs)) {
        this.goOn()
        break
      }
    }
    if (this.closed) return
    if (this.head === queue.length) {
      queue.length = 0
      this.head = 0
    }
    this.countInput()
    const { wantsInput, hasBacklog } = this
    this.setReading(wantsInput && !hasBacklog)
    if (wantsInput && hasBacklog) this.goOn()
  }

  /** @returns undefined if the request must wait for memory. */
  private expandNext(codec: Codec): CqlFrame | FrameRefusal | undefined {
    const next = this.queue[this.head]!
    this.awaitedBytes = 0
    if (!('body' in next) || !isCompressed(next) || this.refusal !== undefined) return next
    const { version, stream, body } = next
    try {
      const bytes = expandedBytes(next, codec, this.bodyBytesMax)
      if (bytes > INPUT_FREE_BYTES) {
        this.awaitedBytes = bytes
        this.countInput()
        if (this.input.isWaiting) return undefined
        this.awaitedBytes = 0
      }
      const frame = expandFrame(next, codec)
      this.requestBytes += bytes - body.length
      if (bytes > INPUT_FREE_BYTES) this.countInput()
      return frame
    } catch (error) {
      this.requestBytes -= body.length
      return { version, stream, error: clientErrorOf(error, NOT_BEGUN), isFatal: false }
    }
  }

  /** If not, an answer, a drain or the `OutputBudget` calls `goOn` later. */
  private mayBegin(): boolean {
    if (this.closed || this.isHolding) return false
    if (this.server.isBusy || this.inFlight >= IN_FLIGHT_MAX) return false
    const { settings } = this.node
    if (this.inFlightBytes > settings.connectionBytesMax) return false
    const { outputBytes } = this
    // Below the high-water mark, no drain would follow.
    if (!this.server.isAuthorized) {
      return outputBytes <= Math.max(ANONYMOUS_BYTES_MAX, drainHighWaterBytes)
    }
    if (this.expectedBytes > settings.outputPauseBytes) return false
    return this.share.admits(outputBytes + this.expectedBytes + SMALL_ANSWER_BYTES, outputBytes)
  }

  private begin(frame: CqlFrame): void {
    this.inFlight += 1
    this.inFlightBytes += frame.body.length
    if (this.refusal === undefined) this.server.begin(frame)
    else {
      this.answer(frame, encodeError(frame, this.refusal))
      this.quit()
    }
  }

  private refuseFrame(refusal: FrameRefusal): void {
    this.send(encodeError(refusal, refusal.error))
    if (refusal.isFatal || !this.server.isAuthorized) this.quit(refusal.error)
  }

  /**
   * While a request waits to be expanded, the whole queue counts as partial: the budget expects
   * complete requests to end without more memory. An unfinished segment does not count. Its size is
   * bounded, and it may hold only small requests, which must never wait.
   */
  private countInput(): void {
    const { awaitedBytes, requestBytes } = this
    const queued = awaitedBytes === 0 ? 0 : requestBytes - this.inFlightBytes
    this.input.count(this.reader.bufferedBytes + awaitedBytes + queued, requestBytes - queued)
  }

  private dropInput(): void {
    this.reader.close()
    this.segments?.clear()
    this.awaitedBytes = 0
  }

  private setReading(isWanted: boolean): void {
    if (this.paused !== isWanted) return
    this.paused = !isWanted
    if (isWanted) this.connection.resume()
    else this.connection.pause()
  }

  private write(): void {
    const { pendingBytes, connection, segments, codec, compression } = this
    let { output } = this
    if (output.length === 0) return
    if (segments !== undefined) output = encodeSegments(output, segments.usesLz4, compression.take)
    else if (codec !== undefined) output = compressFrames(output, codec, compression.take)
    this.output = []
    this.pendingBytes = 0
    this.activeMs = this.node.nowMs()
    if (output.length === 1) connection.write(output[0]!)
    else if (pendingBytes > JOINED_BYTES_MAX) connection.writeAll(output)
    else connection.write(Buffer.concat(output))
  }

  private end(): void {
    if (this.closed) return
    this.write()
    // A paused connection would not notice that the driver has closed its side.
    this.setReading(true)
    this.shut()
    this.connection.end()
  }

  private shut(): void {
    if (this.closed) return
    this.closed = true
    this.dropInput()
    this.queue.length = 0
    this.head = 0
    this.output = []
    this.pendingBytes = 0
    this.input.count(0, 0)
    this.server.onClosed()
  }
}
