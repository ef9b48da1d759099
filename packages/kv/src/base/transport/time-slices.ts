/**
 * Spreads long work over turns of the event loop, so that gossip and other clients are served in
 * between. `await` alone does not do that: a read that this node answers from memory resolves in
 * the same turn.
 *
 * Each piece of long work is a *job*. In each turn, the jobs of one protocol may together run for a
 * limited time, called a *slice*. The oldest job goes first. Each waiting job is woken by a
 * separate `timers.soon` callback. So the job's promises have run, and their time is counted,
 * before the next job is considered.
 *
 * Rejected:
 * - A slice for each job: a hundred jobs would take a hundred slices in one turn.
 * - Waking only one job in each turn: cheap jobs would queue on a busy node.
 * - Round robin: partial answers would fill the memory for answers before any was complete.
 * - One queue for all protocols: a Redis WATCH would wait too long behind HTTP listings.
 */

import { type Ports, type Timers, tuningOf } from '@cassiopeia/env'
import { invariant } from '@cassiopeia/protocol'
import type { LoopTime } from './loop-time'
import { SLICE_MS, type TurnClock } from './turn-clock'

/** A turn wakes at most this many waiters, so that its cost does not grow with the queue. */
export const WAKES_MAX = 256

export class TimeSlices {
  /** Oldest first. A job has at most one entry, so the limits on requests bound the length. */
  private readonly waiting: { readonly job: number; resume(): void }[] = []
  private jobs = 0
  private readonly sliceMs: number
  /** The turn in which the latest slice began, and the time at which that slice ends. */
  private turn = -1
  private endMs = 0

  constructor(
    private readonly timers: Timers,
    private readonly time: LoopTime,
    private readonly clock: TurnClock,
    ports: Pick<Ports, 'tuning'> = {},
  ) {
    this.sliceMs = tuningOf(ports).threshold('transport.slice-ms', SLICE_MS, 0)
  }

  /** Returns the number of a new job. A job must end, because younger ones wait for it. */
  newJob(): number {
    this.jobs += 1
    return this.jobs
  }

  /** Whether the job must `wait`, because an older job is waiting or the slice is used up. */
  mustWait(job: number): boolean {
    return (this.waiting[0]?.job ?? job) < job || !this.enterSlice()
  }

  /** Resolves when no older job waits, in a turn whose slice has time left. */
  wait(job: number): Promise<void> {
    return new Promise((resume) => {
      const { waiting } = this
      let at = waiting.length
      while (at > 0 && waiting[at - 1]!.job > job) at -= 1
      waiting.splice(at, 0, { job, resume })
      if (waiting.length <= WAKES_MAX) this.timers.soon(this.wake)
    })
  }

  /** One call of `wake` is scheduled for each of the first `WAKES_MAX` waiters. */
  private readonly wake = (): void => {
    invariant(this.waiting.length > 0, 'a wake-up has a waiter')
    const hasTime = this.enterSlice()
    if (hasTime) this.waiting.shift()!.resume()
    if (!hasTime || this.waiting.length >= WAKES_MAX) this.timers.soon(this.wake)
  }

  /** Begins this turn's slice if there is none. @returns whether it has time left. */
  private enterSlice(): boolean {
    const { clock } = this
    if (this.turn === clock.turn) return !clock.isOver(this.endMs)
    this.turn = clock.turn
    this.endMs = clock.endOfSlice(this.time.refresh(), this.sliceMs)
    clock.watchTurn()
    return true
  }
}
