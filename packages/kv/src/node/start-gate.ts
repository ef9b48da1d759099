import type { Connection, Timer, Timers } from '@cassiopeia/env'
import type { CassioError } from '@cassiopeia/protocol'
import type { InboundConnection } from '../base/transport/inbound-connection'

/**
 * `StartGate` holds requests at most this long after the node begins to listen. Reconnecting takes
 * a few round trips; a node that needs longer should answer with an error that says why.
 */
const CLOSED_MS_MAX = 5_000
const POLL_INTERVAL_MS = 5

/**
 * Holds the requests of Redis and HTTP clients while a node that has just started connects to the
 * others. Unlike the SDK, these clients do not try another node. The gate opens once, for good.
 */
export class StartGate {
  private hasOpened = false
  private untilMs = Number.POSITIVE_INFINITY
  private readonly waiting = new Set<() => void>()
  private timer: Timer | undefined

  constructor(
    private readonly timers: Timers,
    private readonly nowMs: () => number,
    private readonly isReady: () => boolean,
  ) {}

  /** Call it when the port opens. */
  begin(): void {
    this.untilMs = this.nowMs() + CLOSED_MS_MAX
  }

  get isOpen(): boolean {
    // While requests wait, only the timer opens the gate, so that no new request overtakes them.
    if (!this.hasOpened && this.waiting.size === 0) this.hasOpened = this.isDue()
    return this.hasOpened
  }

  /** Calls `pass` when the gate opens. @returns a function that cancels the call. */
  wait(pass: () => void): () => void {
    this.waiting.add(pass)
    this.pollLater()
    return () => this.waiting.delete(pass)
  }

  /** Opens the gate. A stopping node also calls this, so that waiting requests get an answer. */
  open(): void {
    this.hasOpened = true
    this.timer?.cancel()
    const waiting = [...this.waiting]
    this.waiting.clear()
    for (const pass of waiting) pass()
  }

  private isDue(): boolean {
    return this.nowMs() >= this.untilMs || this.isReady()
  }

  private pollLater(): void {
    this.timer ??= this.timers.after(POLL_INTERVAL_MS, () => {
      this.timer = undefined
      if (this.isDue()) this.open()
      else if (this.waiting.size > 0) this.pollLater()
    })
  }
}

/**
 * A connection that waits for the gate to open before it gets its session. Reading is paused
 * meanwhile, so only the bytes that had already arrived are buffered.
 */
export class HeldConnection implements InboundConnection {
  private session: InboundConnection | undefined
  private readonly chunks: Buffer[] = []
  private isEndHeld = false
  private readonly cancel: () => void

  constructor(
    private readonly connection: Connection,
    gate: StartGate,
    private readonly adopt: () => InboundConnection,
  ) {
    connection.pause()
    this.cancel = gate.wait(() => this.release())
  }

  receive(chunk: Buffer): void {
    // The network reuses the memory of a chunk.
    if (this.session === undefined) this.chunks.push(Buffer.from(chunk))
    else this.session.receive(chunk)
  }

  onDrain(): void {
    this.session?.onDrain()
  }

  onEnd(): void {
    if (this.session === undefined) this.isEndHeld = true
    else this.session.onEnd()
  }

  onClosed(error?: Error): void {
    this.cancel()
    this.session?.onClosed(error)
  }

  leave(why: CassioError): void {
    this.open().leave(why)
  }

  retire(): void {
    this.open().retire?.()
    this.release()
  }

  dismiss(): void {
    this.open().dismiss?.()
  }

  private open(): InboundConnection {
    if (this.session === undefined) {
      this.cancel()
      this.connection.resume()
      this.session = this.adopt()
    }
    return this.session
  }

  private release(): void {
    const session = this.open()
    for (const chunk of this.chunks.splice(0)) session.receive(chunk)
    if (this.isEndHeld) session.onEnd()
    this.isEndHeld = false
  }
}
