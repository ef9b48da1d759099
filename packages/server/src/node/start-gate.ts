import type { Timer, Timers } from '@cassiopeia/env'

/**
 * The gate opens this long after the port, even if the node is not ready. A restart takes a few
 * round trips, and a node that needs longer should say what it lacks.
 */
const CLOSED_MS_MAX = 5_000
const LOOK_EVERY_MS = 5

/**
 * Lets the requests of Redis and HTTP clients wait while a node that has just started reaches the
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
    // While requests wait, only the timer opens the gate, so that no later one overtakes them.
    if (!this.hasOpened && this.waiting.size === 0) this.hasOpened = this.isDue()
    return this.hasOpened
  }

  /** Calls `pass` when the gate opens. @returns a function that cancels the call. */
  wait(pass: () => void): () => void {
    this.waiting.add(pass)
    this.lookLater()
    return () => this.waiting.delete(pass)
  }

  /** Opens the gate, also when the node stops: waiting requests are answered like any others. */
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

  private lookLater(): void {
    this.timer ??= this.timers.after(LOOK_EVERY_MS, () => {
      this.timer = undefined
      if (this.isDue()) this.open()
      else if (this.waiting.size > 0) this.lookLater()
    })
  }
}
