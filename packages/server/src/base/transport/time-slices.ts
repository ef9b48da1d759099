/**
 * Spreads long work over turns of the event loop, so that gossip and other clients are served in
 * between. `await` alone does not do that: a read that this node answers from memory resolves in
 * the same turn.
 *
 * All such work of a node shares one slice of time in each turn, in the order of its arrival. Each
 * waiter is woken by a `soon` of its own. So its promises have run, and their time is counted,
 * before the next waiter is considered.
 *
 * Rejected: a slice for each request, because a hundred requests would take a hundred slices in one
 * turn; and one waiter in each turn, because cheap requests would queue on a busy node.
 */

import { type Ports, type Timers, tuningOf } from '@cassiopeia/env'
import { invariant } from '@cassiopeia/protocol'
import type { LoopTime } from './loop-time'

/** Work that can be interrupted lets other clients be served after this long. */
export const SLICE_MS = 20
/** A turn wakes at most this many waiters, so that its cost does not grow with the queue. */
export const WAKES_MAX = 256

export class TimeSlices {
  /** A request waits at most once at a time, so the limits on requests bound this queue. */
  private readonly waiting: (() => void)[] = []
  private readonly sliceMs: number
  /** Undefined until the first work of a turn. */
  private beganMs: number | undefined

  constructor(
    private readonly timers: Timers,
    private readonly time: LoopTime,
    ports: Pick<Ports, 'tuning'> = {},
  ) {
    this.sliceMs = tuningOf(ports).threshold('transport.slice-ms', SLICE_MS, 0)
  }

  /** Whether running work must `wait` before its next step. It never overtakes a waiter. */
  mustWait(): boolean {
    return this.waiting.length > 0 || !this.enterSlice()
  }

  /** Resolves after all earlier waiters, in a turn whose slice has time left. */
  wait(): Promise<void> {
    return new Promise((resolve) => {
      if (this.waiting.push(resolve) <= WAKES_MAX) this.timers.soon(this.wake)
    })
  }

  /** One call is pending for each of the first `WAKES_MAX` waiters. */
  private readonly wake = (): void => {
    invariant(this.waiting.length > 0, 'a wake-up has a waiter')
    const hasTime = this.enterSlice()
    if (hasTime) this.waiting.shift()!()
    if (!hasTime || this.waiting.length >= WAKES_MAX) this.timers.soon(this.wake)
  }

  /** Begins this turn's slice if there is none. @returns whether it has time left. */
  private enterSlice(): boolean {
    const nowMs = this.time.refresh()
    if (this.beganMs !== undefined) return nowMs - this.beganMs < this.sliceMs
    this.beganMs = nowMs
    this.timers.soon(() => {
      this.beganMs = undefined
    })
    return true
  }
}
