import type { Ports, Timer } from '@cassiopeia/env'
import { DeadlineQueue, type Scheduled } from './deadline-queue'

/** Wakes any number of entries (objects that each wait for a time) with a single timer. */
export class Alarm<T extends Scheduled> {
  private readonly queue = new DeadlineQueue<T>()
  private timer: Timer | undefined
  /** When the timer fires; Infinity when it is not set. */
  private timerMs = Number.POSITIVE_INFINITY
  private isClosed = false

  /** @param onWake May set the alarm for the same entry again. */
  constructor(
    private readonly ports: Pick<Ports, 'clock' | 'timers'>,
    private readonly onWake: (entry: T, nowMs: number) => void,
  ) {}

  /** Sets or replaces the entry's wake time. Times are rounded up to ticks of 10 ms. */
  set(entry: T, dueMs: number, nowMs: number): void {
    const wakeMs = this.queue.schedule(entry, dueMs)
    if (wakeMs < this.timerMs) this.arm(wakeMs, nowMs)
  }

  cancel(entry: T): void {
    this.queue.cancel(entry)
  }

  /** Cancels the timer for good. */
  close(): void {
    this.isClosed = true
    this.timer?.cancel()
  }

  private arm(wakeMs: number, nowMs: number): void {
    if (this.isClosed) return
    this.timer?.cancel()
    this.timerMs = wakeMs
    this.timer = this.ports.timers.after(Math.max(0, wakeMs - nowMs), this.onTimer)
  }

  /**
   * Defers the wake-ups, so that data that has already arrived is handled before a node counts as
   * silent. After this process was stopped or busy, timers fire before the answers that arrived
   * meanwhile are read.
   */
  private readonly onTimer = (): void => {
    this.timer = undefined
    this.ports.timers.soon(this.wakeDue)
  }

  private readonly wakeDue = (): void => {
    if (this.isClosed) return
    const nowMs = this.ports.clock.monotonicMs()
    this.timerMs = Number.POSITIVE_INFINITY
    for (const entry of this.queue.collect(nowMs)) this.onWake(entry, nowMs)
    const { nextMs } = this.queue
    if (nextMs < this.timerMs) this.arm(nextMs, nowMs)
  }
}
