/** A pending timer. `cancel` may be called twice, and does nothing once the timer has fired. */
export interface Timer {
  /** Prevents the call. */
  cancel(): void
  /** Lets the process exit while this timer is pending. Absent if timers never prevent that. */
  unref?(): void
}

/** Calls functions later. In a simulation this is the only way that time passes. */
export interface Timers {
  /**
   * Calls `run` once, after `delayMs` (0 or more) or later. A pending timer keeps the process
   * alive.
   */
  after(delayMs: number, run: () => void): Timer
  /**
   * Calls `run` at the end of the current turn of the event loop, after all input that has already
   * arrived was handled. This is when batches are sent and committed.
   */
  soon(run: () => void): void
}
