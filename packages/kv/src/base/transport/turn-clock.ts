/**
 * Decides how long interruptible work may run in one turn of the event loop. Redis commands, HTTP
 * lists, large calls, Paxos rounds and transactions share one `TurnClock` per node, but each kind
 * of work keeps its own queue.
 *
 * Work may run for `SLICE_MS`, which is called a slice. Once some work has used up a slice, later
 * work in the same turn gets a quarter of a slice. The clock learns of a used-up slice only from
 * `isOver`. So for short work the only cost is reading the time, and work that never calls `isOver`
 * is not counted.
 *
 * Rejected: to give later work no time at all. The same queue would come first in every turn, so
 * the other queues would starve.
 */

import type { Timers } from '@cassiopeia/env'

/** Work that can be interrupted lets other clients be served after this long. */
export const SLICE_MS = 20
/** The share of a slice that work gets once other work has used up a slice in this turn. */
const LATE_SHARE = 1 / 4

export class TurnClock {
  /** Rises at the end of each turn in which `watchTurn` was called. */
  turn = 0
  private isWatching = false
  private isSliceUsedUp = false

  constructor(
    private readonly timers: Timers,
    private readonly time: { refresh(): number },
  ) {}

  /** Returns the time at which work that begins at `nowMs` must pause. */
  endOfSlice(nowMs: number, sliceMs: number = SLICE_MS): number {
    return nowMs + (this.isSliceUsedUp ? sliceMs * LATE_SHARE : sliceMs)
  }

  /** Whether work must pause now. @param endMs The result of `endOfSlice`. */
  isOver(endMs: number): boolean {
    if (this.time.refresh() < endMs) return false
    this.isSliceUsedUp = true
    this.watchTurn()
    return true
  }

  /** Makes the clock notice the end of this turn. */
  watchTurn(): void {
    if (!this.isWatching) this.timers.soon(this.endTurn)
    this.isWatching = true
  }

  private readonly endTurn = (): void => {
    this.turn += 1
    this.isWatching = false
    this.isSliceUsedUp = false
  }
}
