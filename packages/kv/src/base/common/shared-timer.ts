import type { Timer, Timers } from '@cassiopeia/env'

export interface RegularWork {
  intervalMs(): number
  /** A run may be delayed by this long, so that it can share a wake-up with other work. */
  readonly toleranceMs: number
  /** @param lateMs How late the timer fired, because the event loop was busy. */
  run(lateMs: number): void
}

interface Job extends RegularWork {
  nextMs: number
}

/**
 * One timer for everything that a node does at intervals. An idle node should wake up rarely, so
 * work that can wait a little runs together with other work that is due.
 */
export class SharedTimer {
  private readonly jobs = new Set<Job>()
  private timer: Timer | undefined
  private dueMs = Number.POSITIVE_INFINITY
  /** Whether jobs are running. The timer is armed once, after the last of them. */
  private isAwake = false

  constructor(
    private readonly timers: Timers,
    /** Returns the time on the monotonic clock. */
    private readonly nowMs: () => number,
  ) {}

  /** Adds work, which first runs after one interval. @returns a handle to cancel the work. */
  add(work: RegularWork): Timer {
    const job: Job = {
      intervalMs: () => work.intervalMs(),
      toleranceMs: work.toleranceMs,
      run: (lateMs) => work.run(lateMs),
      nextMs: this.nowMs() + work.intervalMs(),
    }
    this.jobs.add(job)
    this.arm()
    return {
      cancel: () => {
        this.jobs.delete(job)
        if (this.jobs.size === 0) this.arm()
      },
    }
  }

  /** Like `add`, but the work runs only once. */
  after(delayMs: number, toleranceMs: number, work: () => void): Timer {
    const run = () => {
      timer.cancel()
      work()
    }
    const timer = this.add({ intervalMs: () => delayMs, toleranceMs, run })
    return timer
  }

  private arm(): void {
    if (this.isAwake) return
    const latest = [...this.jobs].map(({ nextMs, toleranceMs }) => nextMs + toleranceMs)
    const dueMs = Math.min(...latest)
    if (this.timer !== undefined && dueMs === this.dueMs) return
    this.timer?.cancel()
    this.timer = undefined
    this.dueMs = dueMs
    if (this.jobs.size === 0) return
    this.timer = this.timers.after(Math.max(0, dueMs - this.nowMs()), () => this.wake())
  }

  private wake(): void {
    const nowMs = this.nowMs()
    const lateMs = Math.max(0, nowMs - this.dueMs)
    this.timer = undefined
    this.isAwake = true
    try {
      for (const job of this.jobs) {
        if (job.nextMs > nowMs) continue
        job.nextMs = nowMs + job.intervalMs()
        job.run(lateMs)
      }
    } finally {
      this.isAwake = false
      this.arm()
    }
  }
}
