import type { Clock } from '@cassiopeia/env'

/** If a write blocks the event loop for longer than this, writes go to threads for `PAUSE_MS`. */
const WRITE_MS_MAX = 4
const PAUSE_MS = 1_000

/**
 * Decides whether the event loop itself writes to a file. A small write goes only to the page
 * cache, and costs less than waking a thread. But the kernel may throttle writers, and the event
 * loop must not block for long, so each write is timed.
 */
export class InlineWrites {
  private fromMs = 0

  /** @param bytesMax Larger writes always go to a thread. */
  constructor(
    private readonly clock: Pick<Clock, 'monotonicMs'>,
    private readonly bytesMax: number,
  ) {}

  /** Whether a write of this size may run on the event loop now. */
  takes(bytes: number): boolean {
    return bytes <= this.bytesMax && this.clock.monotonicMs() >= this.fromMs
  }

  /** Runs a write that blocks, and measures it. @throws what `write` throws. */
  run(write: () => void): void {
    const startedMs = this.clock.monotonicMs()
    write()
    const endedMs = this.clock.monotonicMs()
    if (endedMs - startedMs > WRITE_MS_MAX) this.fromMs = endedMs + PAUSE_MS
  }
}
