import { SEARCH_SHARE, WORK_SHARE } from './pacer'
import type { SweepParts } from './sweep-parts'

/** The load is judged over at least this time, because requests come in bursts. */
const WINDOW_MS = 1_000
/** A node is busy if its event loop spends this share of the time on other work than the sweep. */
const BUSY_SHARE = 1 / 3
/** Work that has waited for this many intervals of repair is overdue. */
const OVERDUE_INTERVALS = 2

export interface WorkShareParts extends Pick<SweepParts, 'monotonicMs'> {
  readonly ports: Pick<SweepParts['ports'], 'usage'>
  readonly settings: Pick<SweepParts['settings'], 'repairIntervalMs'>
  readonly store: Pick<SweepParts['store'], 'isDiskLow'>
  readonly counters: Pick<SweepParts['counters'], 'sweepMs'>
}

/**
 * Chooses the sweep's share of the time while it finds cells to change. On a busy node it takes no
 * more than for a search, unless the disk is low or the work is overdue. So requests come first,
 * but a load that leaves much garbage cannot outrun the sweep for long.
 */
export class WorkShare {
  private isBusy = false
  private windowFromMs = Number.NEGATIVE_INFINITY
  /** The event loop's time without the sweep's own, when the window began. */
  private otherMs = 0

  constructor(private readonly parts: WorkShareParts) {}

  /** @param wantedMs Since when the work has waited, by the monotonic clock. */
  of(wantedMs: number): number {
    const { monotonicMs, settings, store } = this.parts
    const nowMs = monotonicMs()
    if (nowMs - this.windowFromMs >= WINDOW_MS) this.endWindow(nowMs)
    const isOverdue = nowMs - wantedMs >= OVERDUE_INTERVALS * settings.repairIntervalMs
    return this.isBusy && !isOverdue && !store.isDiskLow ? SEARCH_SHARE : WORK_SHARE
  }

  private endWindow(nowMs: number): void {
    const { ports, counters } = this.parts
    const otherMs = (ports.usage?.loopActiveMs() ?? 0) - counters.sweepMs
    this.isBusy = otherMs - this.otherMs >= (nowMs - this.windowFromMs) * BUSY_SHARE
    this.windowFromMs = nowMs
    this.otherMs = otherMs
  }
}
