import { Sleeper, type Timers } from '@cassiopeia/env'

/** After working for this long, the sweep rests. A request may have to wait for a slice. */
const SLICE_MS = 0.4
/** A slice also ends after this many cells, since a simulated clock stands still during work. */
const SLICE_CELLS = 8_192
const REST_MS_MAX = 2_000

/** Keeps one loop of the sweep within a share of the time. */
export class Pacer {
  isClosed = false
  private readonly sleepers = new Set<Sleeper>()
  private fromMs = 0
  private cells = 0

  /** @param counters Gets the time of each slice. */
  constructor(
    private readonly timers: Timers,
    private readonly monotonicMs: () => number,
    private readonly counters?: { sweepMs: number },
  ) {}

  /** Begins a slice of work. */
  begin(): void {
    this.fromMs = this.monotonicMs()
    this.cells = 0
  }

  /** Counts cells that were read. @returns whether the slice has ended, so that `rest` is due. */
  isSpentAfter(cells: number): boolean {
    this.cells += cells
    return this.cells >= SLICE_CELLS || this.monotonicMs() - this.fromMs >= SLICE_MS
  }

  /** Rests so long that the slice has taken this share of the time, and begins the next slice. */
  async rest(share: number): Promise<void> {
    const workedMs = this.monotonicMs() - this.fromMs
    if (this.counters !== undefined) this.counters.sweepMs += workedMs
    await this.sleep(Math.min(REST_MS_MAX, workedMs * (1 / share - 1)))
    this.begin()
  }

  /** Waits for other nodes or for a sync. That time does not count as work. */
  async idle<Result>(waiting: Promise<Result>): Promise<Result> {
    const sinceMs = this.monotonicMs()
    try {
      return await waiting
    } finally {
      this.fromMs += this.monotonicMs() - sinceMs
    }
  }

  /** Ends early when the pacer is closed. */
  async sleep(ms: number): Promise<void> {
    if (this.isClosed) return
    const sleeper = new Sleeper(this.timers)
    this.sleepers.add(sleeper)
    await sleeper.sleep(Math.max(1, ms))
    this.sleepers.delete(sleeper)
  }

  close(): void {
    this.isClosed = true
    for (const sleeper of this.sleepers) sleeper.wake()
  }
}

/** The sweep's share of the time while it only reads, and its most while it finds work. */
export const SEARCH_SHARE: number = 1 / 20
export const WORK_SHARE: number = 1 / 4
