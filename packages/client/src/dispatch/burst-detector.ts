import type { Timer, Timers } from '@cassiopeia/env'

/** A burst begins when the number of calls in flight rises from `CALM_CALLS` or less to this. */
const BURST_CALLS = 128
const CALM_CALLS = 32
/**
 * A burst ends after this time. A timer measures it, so all calls of one event-loop turn belong to
 * the burst, however long the turn takes.
 */
const BURST_MS = 100

/**
 * Distinguishes a burst of calls from an overload. A burst, such as one `setMany`, ends by itself,
 * so its calls may wait for a slow cluster until their deadline.
 */
export class BurstDetector {
  private isCalm = true
  private timer: Timer | undefined

  constructor(private readonly timers: Timers) {}

  /** Returns whether a new call belongs to a burst. Must be invoked for every new call. */
  includes(inFlight: number): boolean {
    if (inFlight <= CALM_CALLS) this.isCalm = true
    if (inFlight < BURST_CALLS) return false
    if (this.isCalm) {
      this.isCalm = false
      this.timer ??= this.timers.after(BURST_MS, () => {
        this.timer = undefined
      })
    }
    return this.timer !== undefined
  }

  close(): void {
    this.timer?.cancel()
  }
}
