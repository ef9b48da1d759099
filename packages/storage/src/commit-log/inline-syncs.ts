/** Syncs stay on other threads while they usually take longer than this. */
const USUAL_MS_MAX = 1
/** Larger batches share the cost of a thread, and show that more writes are waiting. */
const USUAL_CELLS_MAX = 3
/** More bytes than this make a sync longer than the usual ones. */
const BYTES_MAX = 16 * 1024
/** The weight of the latest sync in the moving averages. */
const WEIGHT = 1 / 16
/** A longer sync is a stall. */
const STALL_MS = 10
/** A thread's sync also waits for a core and for the event loop, which is no fault of the disk. */
const THREAD_STALL_MS = 100
/** Stalls add up to a debt, which shrinks by this share of the time that passes. */
const STALL_SHARE = 1 / 100
/** Other threads sync while the debt exceeds this limit. One short stall stays below it. */
const DEBT_MS_MAX = 50
const PAUSE_MS_MAX = 60_000
/** The event loop has time to wait for the disk while its other work takes at most this share. */
const WORK_SHARE_MAX = 0.5
const WINDOW_MS = 100

/**
 * Decides whether the event loop itself syncs a batch of the commit log. Waking a thread, and being
 * woken by it, costs a lone write as much processor time as the sync. But nothing else runs during
 * such a sync, so the disk must have proved quick, and the loop must have time to spare.
 */
export class InlineSyncs {
  private usualMs = 2 * USUAL_MS_MAX
  private usualCells = 1
  /** When all stalls so far will be forgiven. */
  private forgivenMs = 0
  private hasTime = true
  private windowFromMs = 0
  /** The loop's active time before this window, plus its syncs within the window. */
  private excusedMs = 0

  /** @param loopActiveMs Returns how long the event loop has been busy so far. */
  constructor(private readonly loopActiveMs: () => number) {}

  takes(bytes: number, nowMs: number): boolean {
    if (bytes > BYTES_MAX || (this.forgivenMs - nowMs) * STALL_SHARE > DEBT_MS_MAX) return false
    if (this.usualMs > USUAL_MS_MAX || this.usualCells > USUAL_CELLS_MAX) return false
    if (nowMs >= this.windowFromMs + WINDOW_MS) {
      const activeMs = this.loopActiveMs()
      this.hasTime = activeMs - this.excusedMs <= WORK_SHARE_MAX * (nowMs - this.windowFromMs)
      this.windowFromMs = nowMs
      this.excusedMs = activeMs
    }
    return this.hasTime
  }

  /** Records the sync of a batch, on whichever thread it ran. */
  note(cells: number, begunMs: number, nowMs: number, wasInline: boolean): void {
    const tookMs = nowMs - begunMs
    this.usualMs += WEIGHT * (Math.min(tookMs, STALL_MS) - this.usualMs)
    this.usualCells += WEIGHT * (cells - this.usualCells)
    if (wasInline) this.excusedMs += tookMs
    if (tookMs <= (wasInline ? STALL_MS : THREAD_STALL_MS)) return
    const untilMs = Math.max(this.forgivenMs, nowMs) + tookMs / STALL_SHARE
    this.forgivenMs = Math.min(untilMs, nowMs + PAUSE_MS_MAX)
  }
}
