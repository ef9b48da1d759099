import type { Timer } from '@cassiopeia/env'
import { type AnnouncementPorts, TICK_MS } from './announcer'

/**
 * If the timer of `QuietNodes` has not ticked for this long, this node may have been paused. It may
 * then have missed another node's announcement of a new subscriber. The value is above twice
 * `TICK_MS`, and below `SUSPECTED_MS` (see `announcer.ts`).
 */
const PAUSE_MS = 800

/**
 * Tracks the members without subscribers, which PUBLISH may skip. Each has promised to announce its
 * first subscriber. A promise is dropped whenever that announcement could have been missed.
 */
export class QuietNodes {
  private readonly quiet = new Set<string>()
  /** When each member's promise was last dropped. `allDroppedMs` is the time of `dropAll`. */
  private readonly droppedMs = new Map<string, number>()
  private allDroppedMs = Number.NEGATIVE_INFINITY
  private tickedMs = 0
  private timer: Timer | undefined
  private isClosed = false

  constructor(private readonly ports: Omit<AnnouncementPorts, 'calls'>) {}

  /** Returns the ids of the members that PUBLISH may skip now. */
  current(): ReadonlySet<string> {
    if (this.quiet.size > 0) this.checkPause()
    return this.quiet
  }

  /**
   * Records a promise, unless an announcement may have overtaken it on another connection.
   * @param askedMs The start of the call or handshake that brought the promise.
   */
  onPromise(nodeId: string, askedMs: number): void {
    if (this.isClosed) return
    if (this.timer === undefined) {
      this.tickedMs = askedMs
      const run = () => this.tick()
      this.timer = this.ports.regular.add({ intervalMs: () => TICK_MS, toleranceMs: TICK_MS, run })
    }
    const droppedMs = this.droppedMs.get(nodeId) ?? Number.NEGATIVE_INFINITY
    if (askedMs > Math.max(droppedMs, this.allDroppedMs)) this.quiet.add(nodeId)
  }

  /** Call this when a member has announced a subscriber, or the connection to it was lost. */
  drop(nodeId: string): void {
    this.quiet.delete(nodeId)
    this.droppedMs.set(nodeId, this.ports.nowMs())
  }

  /** Call this when the cluster map has changed. */
  onView(): void {
    for (const { id } of this.ports.view()?.map.removed ?? []) this.droppedMs.delete(id)
  }

  /** Idempotent. */
  close(): void {
    this.isClosed = true
    this.timer?.cancel()
    this.quiet.clear()
  }

  private tick(): void {
    this.checkPause()
    this.tickedMs = this.ports.nowMs()
    const view = this.ports.view()
    for (const seat of view?.everyone ?? []) {
      if (view!.suspected[seat]) this.drop(view!.map.seats[seat]!)
    }
  }

  private checkPause(): void {
    if (this.ports.nowMs() - this.tickedMs > PAUSE_MS) this.dropAll()
  }

  private dropAll(): void {
    this.quiet.clear()
    this.allDroppedMs = this.ports.nowMs()
  }
}
