import type { Clock } from '@cassiopeia/env'

/** After a write by the event loop that took longer than this, threads write for `PAUSE_MS`. */
const WRITE_MS_MAX = 4
const PAUSE_MS = 1_000

/**
 * Decides whether the event loop itself writes to a file. A small write goes only to the system's
 * cache, and costs less than waking a thread. But when the system delays writers, the event loop
 * must not be blocked for long, so each write is measured.
 */
export class InlineWrites {
  private fromMs = 0

  /** @param bytesMax Threads do all larger writes. */
  constructor(
    private readonly clock: Pick<Clock, 'monotonicMs'>,
    private readonly bytesMax: number,
  ) {}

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
