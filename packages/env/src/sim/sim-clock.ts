import type { Clock } from '../ports/clock'
import type { Scheduler } from './scheduler'

/** Which clocks advance while a machine sleeps: 'both' on macOS and Windows, 'wall' on Linux. */
export type SleepClocks = 'both' | 'wall'

/**
 * A process's clocks, computed from the virtual time. The wall clock has an offset that can be
 * constant, jump (`step`) or drift. The monotonic clock runs at a rate near 1 and never goes back.
 */
export class SimClock implements Clock {
  private wallRate = 1
  private monotonicRate = 1
  private isStopped = false
  /** The virtual time and both clocks at the last change of a rate. They are linear since. */
  private sinceMs: number
  private wallBaseMs: number
  private monotonicBaseMs: number

  constructor(
    private readonly scheduler: Scheduler,
    epochMs: number,
    monotonicStartMs: number,
    readonly earliestMs: number,
  ) {
    this.sinceMs = scheduler.nowMs
    this.wallBaseMs = epochMs + scheduler.nowMs
    this.monotonicBaseMs = monotonicStartMs
  }

  monotonicMs(): number {
    if (this.isStopped) return this.monotonicBaseMs
    return this.monotonicBaseMs + (this.scheduler.nowMs - this.sinceMs) * this.monotonicRate
  }

  wallMs(): number {
    return Math.floor(this.wallExactMs() + this.scheduler.skippedMs)
  }

  /** How much virtual time passes while the monotonic clock advances by `delayMs`. */
  toWorldMs(delayMs: number): number {
    return delayMs / this.monotonicRate
  }

  /** Moves the wall clock by `ms`, forwards or backwards. */
  step(ms: number): void {
    this.wallBaseMs += ms
  }

  /** Stops the monotonic clock, or lets it continue from where it has stopped. */
  setStopped(isStopped: boolean): void {
    if (isStopped === this.isStopped) return
    this.setRates(this.wallRate, this.monotonicRate)
    this.isStopped = isStopped
  }

  /** Sets how many milliseconds each clock advances per millisecond of virtual time. */
  setRates(wallRate: number, monotonicRate: number): void {
    this.wallBaseMs = this.wallExactMs()
    this.monotonicBaseMs = this.monotonicMs()
    this.sinceMs = this.scheduler.nowMs
    this.wallRate = wallRate
    this.monotonicRate = monotonicRate
  }

  private wallExactMs(): number {
    return this.wallBaseMs + (this.scheduler.nowMs - this.sinceMs) * this.wallRate
  }
}
