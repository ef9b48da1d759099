import { withRealTime } from '../program-scope'
import type { Scheduler } from './scheduler'

// The real functions, saved before `program-globals.ts` replaces them.
const startReal = setTimeout
const realNowMs = performance.now.bind(performance)

/** Limits the total real time that a simulation spends waiting for the real clock to catch up. */
const CATCH_UP_MS_MAX = 1_000

/** The time that `Date` and `performance.now` show to the program under test. */
export interface ProgramClock {
  wallMs(): number
  monotonicMs(): number
  /** Called when a timer fires. `dueMs` is the monotonic time at which it was due. */
  onTimer?(dueMs: number): void
  /** Waits until real time has caught up with this clock. Returns undefined if it does not wait. */
  catchUp?(): Promise<void> | undefined
}

/**
 * Shows the real time, plus the time that the simulation has skipped by firing timers early. Tests
 * compare dates from inside and outside a simulation, so this clock stays as close to the real one
 * as it can. But a program that has slept for a minute must find that a minute has passed.
 */
export class SkippingClock implements ProgramClock {
  private skippedMs = 0
  private waitedMs = 0

  wallMs(): number {
    return withRealTime(() => Date.now()) + this.skippedMs
  }

  monotonicMs(): number {
    return realNowMs() + this.skippedMs
  }

  onTimer(dueMs: number): void {
    this.skippedMs = Math.max(this.skippedMs, Math.ceil(dueMs - realNowMs()))
  }

  catchUp(): Promise<void> | undefined {
    const ms = this.skippedMs
    if (ms === 0 || this.waitedMs + ms > CATCH_UP_MS_MAX) return undefined
    this.waitedMs += ms
    const untilMs = realNowMs() + ms
    return new Promise((resolve) => {
      const check = (): void => {
        // Node's timers may fire early.
        if (realNowMs() < untilMs) startReal(check, untilMs - realNowMs())
        else {
          this.skippedMs -= ms
          resolve()
        }
      }
      check()
    })
  }
}

/** A program clock that shows the simulation's virtual time, which a seed reproduces. */
export class WorldClock implements ProgramClock {
  /** The real `performance.now()` when the simulation began. Virtual time continues from it. */
  private readonly originMs = Math.ceil(realNowMs())

  constructor(
    private readonly scheduler: Scheduler,
    private readonly epochMs: number,
  ) {}

  wallMs(): number {
    return Math.floor(this.epochMs + this.scheduler.nowMs + this.scheduler.skippedMs)
  }

  monotonicMs(): number {
    return this.originMs + this.scheduler.nowMs + this.scheduler.skippedMs
  }
}
