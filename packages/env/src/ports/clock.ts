/** Two clocks that must never be mixed: monotonic for intervals, wall time for stamps. */
export interface Clock {
  /**
   * Milliseconds (fractional) from an arbitrary origin of this process; never goes back and is not
   * touched by clock adjustments. For intervals, deadlines and timeouts.
   */
  monotonicMs(): number
  /** Whole milliseconds since the Unix epoch; may jump either way. For stamps and expiry only. */
  wallMs(): number
  /**
   * The earliest plausible wall time: the program did not exist before it. A wall clock that shows
   * an earlier time has not been set. If this field is absent, any time may be right.
   */
  readonly earliestMs?: number
}
