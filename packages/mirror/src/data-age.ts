import type { Clock } from '@cassiopeia/env'
import { NEVER } from './ports'

/** If the wall clock gains more than this on the monotonic clock, the machine may have slept. */
const UNCOUNTED_MS_MAX = 1_000
/** A source holds a request this long, so an answer from before a sleep may seem that much newer. */
const HELD_MS_MAX = 2_000

/**
 * Measures the age of a mirror's data. While Linux sleeps, only the wall clock advances, so the
 * monotonic clock alone would show old data as current. A wall clock that is set forward looks like
 * a sleep: the age is then too high for a few seconds, until the source confirms the data.
 */
export class DataAge {
  /** The wall clock minus the monotonic clock, at the last `check`. */
  private offsetMs = Number.POSITIVE_INFINITY
  /** Data that is current up to an earlier time than this is older by `sleptMs`. */
  private wokeMs = NEVER
  private sleptMs = 0

  constructor(private readonly clock: Clock) {}

  /**
   * Looks for a sleep since the last call. Call it before the data's `currentMs` advances.
   * @param currentMs The time up to which the data is current.
   */
  check(currentMs: number): void {
    const nowMs = this.clock.monotonicMs()
    const offsetMs = this.clock.wallMs() - nowMs
    const uncountedMs = offsetMs - this.offsetMs
    this.offsetMs = offsetMs
    if (uncountedMs <= UNCOUNTED_MS_MAX) return
    this.sleptMs = this.sleptSince(currentMs) + uncountedMs
    this.wokeMs = nowMs + HELD_MS_MAX
  }

  /** The age in whole ms of data that is current up to `currentMs`. May be Infinity. */
  of(currentMs: number): number {
    this.check(currentMs)
    return Math.ceil(this.clock.monotonicMs() - currentMs + this.sleptSince(currentMs))
  }

  private sleptSince(currentMs: number): number {
    return currentMs < this.wokeMs ? this.sleptMs : 0
  }
}
