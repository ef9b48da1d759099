/**
 * Keeps a paused owner from writing after another process has taken its lock.
 *
 * Without an operating-system lock, other processes cannot tell a paused owner from a dead owner.
 * They watch a counter that the owner raises at every *beat* (`lock-heartbeat.ts`), and take the
 * lock when the counter has not changed for `silenceMs`. So each beat gives the owner a lease of
 * half that time, and the owner calls `check` before and after each change of a file:
 *
 * - If each beat came within the previous lease, and the last lease still runs, no process can have
 *   seen the counter stand still for `silenceMs`. The check then only reads the clocks.
 * - Otherwise the lease has lapsed, and the owner must prove that it still has the lock.
 *
 * If the check after a write passes, no other process had the lock when the write was done, so the
 * next owner will read that write. A pause after that check does no harm.
 *
 * Each clock may miss a pause: the monotonic clock stops while Linux sleeps, and the wall clock can
 * be set back. So the lease lapses as soon as either clock says so.
 */

import type { Clock } from '../../ports/clock'

/** The readings of both clocks at the start of a beat. */
export interface BeatStart {
  readonly monotonicMs: number
  readonly wallMs: number
}

export class LockLease {
  private last: BeatStart
  private readonly lengthMs: number

  /** Creating the counter's file counts as the first beat. */
  constructor(
    private readonly clock: Clock,
    silenceMs: number,
  ) {
    this.lengthMs = silenceMs / 2
    this.last = this.beginBeat()
  }

  get hasLapsed(): boolean {
    const { clock, last, lengthMs } = this
    return (
      clock.monotonicMs() - last.monotonicMs > lengthMs || clock.wallMs() - last.wallMs > lengthMs
    )
  }

  beginBeat(): BeatStart {
    return { monotonicMs: this.clock.monotonicMs(), wallMs: this.clock.wallMs() }
  }

  /** Call it once a beat is written. A beat that ends after the lease lapsed does not renew it. */
  endBeat(start: BeatStart): void {
    if (!this.hasLapsed) this.last = start
  }

  /**
   * Whether this process still has the lock.
   * @param prove Makes a beat, and then returns whether the files name this process as the owner.
   */
  check(prove: () => boolean): boolean {
    if (!this.hasLapsed) return true
    const start = this.beginBeat()
    if (!prove()) return false
    this.last = start
    return true
  }
}
