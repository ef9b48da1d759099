import type { Clock, Usage } from '@cassiopeia/env'

/**
 * While reads take longer than this on average, threads do them. A read from the system's cache
 * takes 2 to 5 µs, one from a solid-state disk 50 µs or more.
 */
const USUAL_MS_MAX = 0.04
/**
 * A read counts as taking at most this long. So the average is not spoiled by one read that was
 * slow because, for instance, the process was not scheduled.
 */
const COUNTED_MS_MAX = 0.4
/** A single read that blocks the event loop for this long is enough to switch to threads. */
const LONG_MS = 5
/**
 * This many long reads in a row show a slow disk even if the system counts no reads from it, as on
 * some network file systems. A busy processor does not interrupt each of them for that long.
 */
const UNCOUNTED_READS = 3
const UNCOUNTED_MS = 20
const WEIGHT = 1 / 16
const COPIED_BYTES_PER_MS = 1_000_000
/** After this time reads are tried again: other threads may have filled the system's cache. */
const RETRY_MS = 1_000

/**
 * Decides whether the event loop reads blocks itself. It does while such reads usually take less
 * time than passing them to another thread. A slow read only counts if the system has read from the
 * disk since the last one. Otherwise the processor was busy, and another thread would make that
 * worse.
 *
 * Node.js cannot ask whether a read would block, so the only way to measure a quick disk is to try.
 * A slow one is not tried again until the reads of threads have become quick: see `DiskPace`.
 */
export class InlineReads {
  private usualMs = 0
  private notBeforeMs = Number.NEGATIVE_INFINITY
  private diskReads: number
  private longReads = 0

  constructor(
    private readonly clock: Clock,
    private readonly enabled: boolean,
    private readonly usage?: Pick<Usage, 'diskReads' | 'diskPace'>,
  ) {
    this.diskReads = usage?.diskReads() ?? 0
  }

  get isQuick(): boolean {
    if (!this.enabled || this.usage?.diskPace?.isSlow === true) return false
    return this.usualMs <= USUAL_MS_MAX || this.clock.monotonicMs() >= this.notBeforeMs
  }

  /** Runs a read on the event loop and measures it. @param bytes As in `noteRead`. */
  time(read: () => void, bytes = 0): void {
    const startedMs = this.clock.monotonicMs()
    read()
    this.noteRead(startedMs, bytes)
  }

  /**
   * @param startedMs Monotonic time at which the read began.
   * @param bytes Its size if that may exceed a block: the time for copying it is not counted.
   */
  noteRead(startedMs: number, bytes = 0): void {
    const nowMs = this.clock.monotonicMs()
    const elapsedMs = Math.max(0, nowMs - startedMs - bytes / COPIED_BYTES_PER_MS)
    this.longReads = elapsedMs >= UNCOUNTED_MS ? this.longReads + 1 : 0
    if (elapsedMs > USUAL_MS_MAX && !this.wasDisk() && this.longReads < UNCOUNTED_READS) return
    if (elapsedMs >= LONG_MS) this.usage?.diskPace?.noteSlowRead()
    const countedMs = Math.min(elapsedMs, COUNTED_MS_MAX)
    if (elapsedMs >= LONG_MS || this.usualMs > USUAL_MS_MAX) this.usualMs = countedMs
    else this.usualMs += (countedMs - this.usualMs) * WEIGHT
    if (this.usualMs > USUAL_MS_MAX) this.notBeforeMs = nowMs + RETRY_MS
  }

  private wasDisk(): boolean {
    const before = this.diskReads
    this.diskReads = this.usage?.diskReads() ?? 0
    return this.usage === undefined || this.diskReads !== before
  }
}
