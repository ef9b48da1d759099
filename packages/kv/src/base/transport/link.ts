import { type Connection, drainHighWaterBytes } from '@cassiopeia/env'
import {
  CassioError,
  errorToWire,
  FrameReader,
  FrameWriter,
  HANDSHAKE_FRAME_BYTES,
  invariant,
  MessageType,
  Pong,
  pack,
  TransferProgress,
} from '@cassiopeia/protocol'
import type { LinkTraces } from '../telemetry/tracing'
import type { Flusher } from './flusher'
import { type InputBudget, type InputHolder, InputShare } from './input-budget'
import type { LoopTime } from './loop-time'
import { type OutputBudget, type OutputHolder, OutputShare } from './output-budget'
import type { Traffic } from './peer-traffic'
import type { Progress } from './progress-watch'

/**
 * Messages with values may fill this share of `outputBytesMax`. The rest is kept free, so that a
 * refusal can always be sent.
 */
const VALUES_SHARE = 7 / 8
/** How often a caller gets a sign of life while its frame arrives. It waits 10 s for one. */
const SIGN_OF_LIFE_MS = 2_000

/** Messages whose buffer is valid during the call only: see `LinkOwner`. */
const BORROWED_TYPES: ReadonlySet<number> = new Set([
  MessageType.GET,
  MessageType.PUT,
  MessageType.READ,
  MessageType.WRITE,
  MessageType.TRACE,
])

export interface LinkOwner {
  /**
   * The owner may keep `buffer`, except with `BORROWED_TYPES`, whose buffer is reused after the
   * call.
   */
  onMessage(type: number, buffer: Buffer, from: number, to: number): void
  /** Called once, whichever side has closed. */
  onLinkClosed(error?: Error): void
  /** Called when memory may have become free for answers that are waiting for some. */
  onBudgetFreed?(): void
  /** The other side reads nothing, while other connections need the memory of its answers. */
  onStalled?(): void
}

export interface LinkLimits {
  /** If more output is waiting, reading pauses: a caller that does not read is not served. */
  readonly outputPauseBytes: number
  /** If more output is waiting, the connection is dropped. */
  readonly outputBytesMax: number
  /**
   * Replaces `outputBytesMax` for clients. The budget for answers already bounds their output, so a
   * small node need not drop a client for a single long answer.
   */
  readonly clientOutputBytesMax?: number
}

/**
 * A framed connection, dialled or accepted. It splits what arrives into messages, collects what is
 * sent into one write for each turn, and answers PING itself.
 */
export class Link implements InputHolder, OutputHolder, Progress {
  readonly writer: FrameWriter
  readonly reader: FrameReader
  closed = false
  /** When a message last arrived or advanced (`TransferProgress`), in monotonic milliseconds. */
  lastReceivedMs: number
  /** The size of answers that are still being put together. */
  heldBytes = 0
  /** Set on the accepted links of a node that exports traces. */
  traces: LinkTraces | undefined
  /** Set on the links between nodes. */
  traffic: Traffic | undefined
  /** This node's lag. Set on accepted links whose caller knows the message LAG. */
  lag: { readonly lagMs: number } | undefined
  private sentLagMs = 0
  private readonly progress = new TransferProgress()
  /** When the last whole message arrived, or the last sign of life was sent. */
  private signOfLifeMs = Number.POSITIVE_INFINITY
  /** The link's part of the node's memory for answers. Only links of clients have one. */
  private share: OutputShare | undefined
  /** The link's part of the node's memory for large requests. Only links of clients have one. */
  private input: InputShare | undefined
  /** Some answers are waiting for memory. No more input is read until they have been sent. */
  private isAwaitingMemory = false
  private flushRequested = false
  private pausedForOutput = false
  private pausedForInput = false

  constructor(
    readonly connection: Connection,
    private readonly time: LoopTime,
    private readonly flusher: Flusher,
    private readonly limits: LinkLimits,
    public owner: LinkOwner,
  ) {
    this.writer = new FrameWriter(flusher.memory)
    this.reader = new FrameReader(HANDSHAKE_FRAME_BYTES, this.dispatch, BORROWED_TYPES)
    this.lastReceivedMs = time.nowMs
  }

  get remote(): string {
    return this.connection.remote
  }

  /** Bytes that were accepted for sending, and that the operating system has not taken yet. */
  get outputBytes(): number {
    return this.connection.bufferedBytes + this.writer.pendingBytes
  }

  /** Whether too much output is waiting, or some answers are waiting for memory. */
  get isFull(): boolean {
    return this.pausedForOutput || this.isAwaitingMemory
  }

  /** Whether a frame has arrived only in part. `messages` counts the whole frames before it. */
  get assembling(): boolean {
    return this.reader.assembling
  }

  get messages(): number {
    return this.reader.frames
  }

  get arrivedBytes(): number {
    return this.reader.arrivedBytes
  }

  /** Whether this side has stopped reading. */
  get paused(): boolean {
    return this.pausedForInput || this.isFull || this.input?.isWaiting === true
  }

  /** From now on, answers and large frames need memory that all clients of the node share. */
  shareBudgets(budget: OutputBudget, input: InputBudget): void {
    invariant(this.share === undefined, 'a link has one share of the budget')
    this.share = new OutputShare(budget, this, this.limits.outputPauseBytes)
    this.input = new InputShare(input, this)
  }

  /**
   * Whether `bytes` more of output fit. A client's link asks the budget that all clients share. Any
   * other link must stay below `outputBytesMax`, but a message of any size fits if no output is
   * waiting. Ask this before each answer, because a turn may collect any number of answers before
   * they are written.
   */
  hasBudgetFor(bytes: number): boolean {
    const waiting = this.outputBytes
    if (this.share !== undefined) {
      // Answers that are still being put together are sent before this one, so they count as
      // waiting.
      const before = waiting + this.heldBytes
      return this.share.admits(before + bytes, before)
    }
    return waiting === 0 || waiting + bytes <= this.limits.outputBytesMax * VALUES_SHARE
  }

  /** A larger message to a peer may exceed `outputBytesMax` by itself, and so close the link. */
  get messageBytesMax(): number {
    return Math.floor(this.limits.outputBytesMax * VALUES_SHARE)
  }

  /** Takes bytes of frames, which follow the protocol's preamble. */
  receive(chunk: Buffer): void {
    this.time.refresh()
    if (this.traffic !== undefined) this.traffic.receivedBytes += chunk.length
    if (this.lag !== undefined && this.lag.lagMs !== this.sentLagMs) this.sendLag(this.lag.lagMs)
    this.reader.push(chunk)
    if (this.reader.assembling) this.onPartialFrame()
    this.input?.count(this.reader.arrivedBytes, 0)
    if (this.input?.isWaiting === true) this.updateReading()
    const fault = this.reader.fault
    if (fault !== undefined) this.reject(new CassioError('CASSIO_PROTOCOL', fault))
  }

  /**
   * Begins a message. The caller must fill its whole body.
   * @returns the offset in `writer.buffer` at which the body begins.
   */
  begin(type: number, bodyBytes: number): number {
    if (this.writer.pendingBytes >= this.flusher.earlyBytes) this.push()
    this.requestFlush()
    return this.writer.begin(type, bodyBytes)
  }

  send(type: number, body: Uint8Array): void {
    if (this.closed) return
    this.requestFlush()
    this.writer.write(type, body)
  }

  sendPacked(type: number, message: unknown): void {
    this.send(type, pack(message))
  }

  flush(): void {
    this.flushRequested = false
    if (this.closed) return
    this.push()
    const waiting = this.connection.bufferedBytes
    this.trim()
    const { outputBytesMax, clientOutputBytesMax = outputBytesMax } = this.limits
    if (waiting > (this.share === undefined ? outputBytesMax : clientOutputBytesMax)) {
      this.owner.onLinkClosed(this.abandon('it does not read its answers'))
      return
    }
    const isMemoryShort = waiting >= drainHighWaterBytes && this.share?.isOverdrawn === true
    if ((isMemoryShort || waiting > this.limits.outputPauseBytes) && !this.pausedForOutput) {
      this.pausedForOutput = true
      this.updateReading()
    }
    if (this.isAwaitingMemory) this.owner.onBudgetFreed?.()
  }

  onDrain(): void {
    this.pausedForOutput = false
    this.updateReading()
    this.trim()
    if (this.isAwaitingMemory) this.requestFlush()
  }

  /** Gives the memory of answers that have been sent back to the shared budget. */
  trim(): void {
    invariant(this.heldBytes >= 0, 'answers return the bytes that they held')
    this.share?.trim(this.outputBytes + this.heldBytes)
  }

  /** Called by the shared budget when memory may have become free for a waiting answer. */
  goOn(): void {
    this.requestFlush()
  }

  onStalled(): void {
    this.owner.onStalled?.()
  }

  onInputAllowed(): void {
    this.updateReading()
  }

  onInputRefused(error: CassioError): void {
    this.reject(error)
  }

  /** Call it when the connection has closed. Its memory for answers is released. */
  release(): void {
    this.share?.close()
  }

  /** Stops or resumes reading. The owner stops it while too many requests are in flight. */
  holdInput(hold: boolean): void {
    if (this.pausedForInput === hold || this.closed) return
    this.pausedForInput = hold
    this.updateReading()
  }

  /**
   * Stops reading while some answers wait for memory. The owner's `onBudgetFreed` is called when
   * memory may have become free.
   */
  holdForBudget(isAwaitingMemory: boolean): void {
    if (this.isAwaitingMemory === isAwaitingMemory || this.closed) return
    this.isAwaitingMemory = isAwaitingMemory
    this.updateReading()
    if (isAwaitingMemory) this.requestFlush()
  }

  /** Sends the reason, then closes. The owner is not notified. */
  goodbye(error: CassioError): void {
    if (this.closed) return
    this.writer.write(MessageType.GOODBYE, pack(errorToWire(error)))
    this.end()
  }

  /** Closes because of a mistake of the other side. Sends the reason, and notifies the owner. */
  reject(error: CassioError): void {
    if (this.closed) return
    this.goodbye(error)
    this.owner.onLinkClosed(error)
  }

  /** Sends what has been collected, then closes. The owner is not notified. */
  end(): void {
    if (this.closed) return
    this.connection.writeAll(this.takeOutput())
    this.shut()
    this.connection.end()
  }

  /** Closes immediately. The owner is not notified. */
  destroy(): void {
    if (this.closed) return
    this.shut()
    this.connection.destroy()
  }

  /** Call it when the connection has closed by itself. */
  onConnectionClosed(error?: Error): void {
    if (this.closed) return
    this.shut()
    this.owner.onLinkClosed(error)
  }

  /** Keeps both ends from taking a slow transfer for silence. */
  private onPartialFrame(): void {
    const { nowMs } = this.time
    const { frames, arrivedBytes } = this.reader
    if (this.progress.hasAdvanced(frames, arrivedBytes)) this.lastReceivedMs = nowMs
    if (nowMs - this.signOfLifeMs < SIGN_OF_LIFE_MS) return
    this.signOfLifeMs = nowMs
    // The caller's PING waits behind its frame. Only clients ignore a PONG with the token 0.
    if (this.input !== undefined) this.send(MessageType.PONG, Buffer.alloc(Pong.bytes))
    else if (this.lag !== undefined) this.sendLag(this.lag.lagMs)
  }

  /** The lag leaves with the answers to the caller's messages, so idle callers cost nothing. */
  private sendLag(lagMs: number): void {
    this.sentLagMs = lagMs
    const at = this.begin(MessageType.LAG, 8)
    this.writer.buffer.writeDoubleBE(lagMs, at)
  }

  private push(): void {
    const { connection, writer, closed } = this
    if (closed) return
    connection.writeAll(this.takeOutput())
    if (connection.bufferedBytes === 0) writer.reuse()
    else writer.abandon()
  }

  private takeOutput(): Buffer[] {
    if (this.traffic !== undefined) this.traffic.sentBytes += this.writer.pendingBytes
    const frames = this.writer.take()
    this.traces?.onOutput(frames)
    return frames
  }

  private abandon(reason: string): Error {
    this.destroy()
    return new Error(reason)
  }

  private shut(): void {
    this.closed = true
    this.reader.stop()
    this.traces?.onClosed()
    this.input?.count(0, 0)
  }

  private updateReading(): void {
    if (this.paused) this.connection.pause()
    else this.connection.resume()
  }

  private requestFlush(): void {
    if (this.flushRequested) return
    this.flushRequested = true
    this.flusher.request(this)
  }

  private readonly dispatch = (type: number, buffer: Buffer, from: number, to: number): void => {
    this.lastReceivedMs = this.time.nowMs
    this.signOfLifeMs = this.lastReceivedMs
    if (type !== MessageType.PING) {
      this.owner.onMessage(type, buffer, from, to)
    } else if (to - from === 8) {
      const at = this.begin(MessageType.PONG, Pong.bytes)
      const pong = this.writer.buffer
      buffer.copy(pong, at + Pong.token, from, to)
      pong.writeDoubleBE(this.time.nowMs, at + Pong.monotonicMs)
      pong.writeDoubleBE(this.time.hybridMs(), at + Pong.hybridMs)
    }
  }
}
