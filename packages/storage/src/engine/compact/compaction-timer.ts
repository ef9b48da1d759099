import type { Timer, Timers } from '@cassiopeia/env'

/** Writes are counted for this long to decide whether the store is quiet. */
const QUIET_MS = 500
/**
 * The store is quiet if less than this share of a memtable is written in `QUIET_MS`: about 1,000
 * small writes a second. A quiet store merges more often, which at that rate takes a few percent of
 * a processor.
 */
const QUIET_SHARE = 1 / 256
/** Merges that remove expired values are at least this far apart, so that each removes more. */
const EXPIRY_DELAY_MS = 1_000
/** The longest wait for an expiry before it is checked again, because the wall clock may jump. */
const EXPIRY_WAIT_MS_MAX = 60_000

export interface CompactionTimerParts {
  readonly timers: Timers
  readonly memtableBytes: number
  /** The bytes of all writes so far. */
  readonly bytesTaken: () => number
  readonly wake: () => void
}

/**
 * Wakes the compactor for work that no flush triggers: a merge that waits for a pause in the
 * writes, or values that expire. The timer does not keep the process alive.
 */
export class CompactionTimer {
  private timer: Timer | undefined
  private isQuiet = false

  constructor(private readonly parts: CompactionTimerParts) {}

  /** Wakes the compactor after counting the writes for a while. */
  countWrites(): void {
    const { bytesTaken, memtableBytes, wake } = this.parts
    const before = bytesTaken()
    this.set(QUIET_MS, () => {
      this.isQuiet = bytesTaken() - before < memtableBytes * QUIET_SHARE
      wake()
    })
  }

  /** Whether the last `countWrites` found few writes. Returns true at most once per count. */
  takeQuiet(): boolean {
    const { isQuiet } = this
    this.isQuiet = false
    return isQuiet
  }

  /** Sets the timer for values that expire in `leftMs`. Infinity cancels the timer. */
  awaitExpiry(leftMs: number): void {
    if (leftMs === Number.POSITIVE_INFINITY) this.cancel()
    else this.set(Math.min(EXPIRY_WAIT_MS_MAX, Math.max(EXPIRY_DELAY_MS, leftMs)), this.parts.wake)
  }

  cancel(): void {
    this.timer?.cancel()
    this.timer = undefined
  }

  private set(delayMs: number, run: () => void): void {
    this.cancel()
    this.timer = this.parts.timers.after(delayMs, run)
    this.timer.unref?.()
  }
}
