/** The length of a tick. Wake times are rounded up to ticks, so one timer serves many calls. */
export const TICK_MS = 10
const NOT_QUEUED = -1

/** Something that waits in a `DeadlineQueue`, such as a call. Only the queue sets these fields. */
export interface Sleeper {
  /** When to wake the sleeper, rounded up to whole ticks; Infinity once it was woken. */
  wakeMs: number
  index: number
}

/** The initial fields of a sleeper that is in no queue. */
export const NOT_SLEEPING: Sleeper = Object.freeze({
  wakeMs: Number.POSITIVE_INFINITY,
  index: NOT_QUEUED,
})

/**
 * Holds the time at which each sleeper is to be woken: an unsorted list, searched at most once a
 * tick.
 *
 * Hundreds of thousands of calls may begin in a second, but rarely are even thousands in flight at
 * the same time. A timer wheel would keep each call until its slot comes up, tens of milliseconds
 * later. By then the call has left the garbage collector's young generation, and costs more to
 * collect. Here a finished call is removed immediately, and scanning the others costs a nanosecond
 * each.
 *
 * Pure: the queue has no timer, but says when `collect` should be called.
 */
export class DeadlineQueue<T extends Sleeper> {
  private readonly sleepers: T[] = []
  private earliestMs = Number.POSITIVE_INFINITY

  /** When to call `collect` next; Infinity if not at all. It may be early, never late. */
  get nextMs(): number {
    return this.sleepers.length === 0 ? Number.POSITIVE_INFINITY : this.earliestMs
  }

  /** Sets or replaces the sleeper's wake time, and returns that time rounded up to a tick. */
  schedule(sleeper: T, dueMs: number): number {
    const wakeMs = Math.ceil(dueMs / TICK_MS) * TICK_MS
    sleeper.wakeMs = wakeMs
    if (sleeper.index === NOT_QUEUED) sleeper.index = this.sleepers.push(sleeper) - 1
    if (wakeMs < this.earliestMs) this.earliestMs = wakeMs
    return wakeMs
  }

  cancel(sleeper: T): void {
    const { index } = sleeper
    if (index === NOT_QUEUED) return
    const last = this.sleepers.pop()!
    if (last !== sleeper) {
      this.sleepers[index] = last
      last.index = index
    }
    sleeper.index = NOT_QUEUED
  }

  /**
   * @returns the sleepers whose time has come. They stay in the queue until cancelled, and are not
   *   woken again until scheduled.
   */
  collect(nowMs: number): T[] {
    const due: T[] = []
    let earliestMs = Number.POSITIVE_INFINITY
    for (const sleeper of this.sleepers) {
      if (sleeper.wakeMs <= nowMs) {
        sleeper.wakeMs = Number.POSITIVE_INFINITY
        due.push(sleeper)
      } else if (sleeper.wakeMs < earliestMs) {
        earliestMs = sleeper.wakeMs
      }
    }
    this.earliestMs = earliestMs
    return due
  }
}
