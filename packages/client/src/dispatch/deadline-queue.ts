/** The length of a tick. Wake times are rounded up to ticks, so one timer serves many calls. */
export const TICK_MS = 10
const NOT_QUEUED = -1

/** Something that waits in a `DeadlineQueue`, such as a call. Only the queue sets these fields. */
export interface Scheduled {
  /** When to wake the entry, rounded up to whole ticks; Infinity once it was woken. */
  wakeMs: number
  index: number
}

/** The initial fields of an entry that is in no queue. */
export const UNSCHEDULED: Scheduled = Object.freeze({
  wakeMs: Number.POSITIVE_INFINITY,
  index: NOT_QUEUED,
})

/**
 * Holds the time at which each entry is to be woken: an unsorted list, searched at most once a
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
export class DeadlineQueue<T extends Scheduled> {
  private readonly entries: T[] = []
  private earliestMs = Number.POSITIVE_INFINITY

  /** When to call `collect` next; Infinity if not at all. It may be early, never late. */
  get nextMs(): number {
    return this.entries.length === 0 ? Number.POSITIVE_INFINITY : this.earliestMs
  }

  /** Sets or replaces the entry's wake time, and returns that time rounded up to a tick. */
  schedule(entry: T, dueMs: number): number {
    const wakeMs = Math.ceil(dueMs / TICK_MS) * TICK_MS
    entry.wakeMs = wakeMs
    if (entry.index === NOT_QUEUED) entry.index = this.entries.push(entry) - 1
    if (wakeMs < this.earliestMs) this.earliestMs = wakeMs
    return wakeMs
  }

  cancel(entry: T): void {
    const { index } = entry
    if (index === NOT_QUEUED) return
    const last = this.entries.pop()!
    if (last !== entry) {
      this.entries[index] = last
      last.index = index
    }
    entry.index = NOT_QUEUED
  }

  /**
   * @returns the entries whose time has come. They stay in the queue until cancelled, and are not
   *   woken again until scheduled.
   */
  collect(nowMs: number): T[] {
    const due: T[] = []
    let earliestMs = Number.POSITIVE_INFINITY
    for (const entry of this.entries) {
      if (entry.wakeMs <= nowMs) {
        entry.wakeMs = Number.POSITIVE_INFINITY
        due.push(entry)
      } else if (entry.wakeMs < earliestMs) {
        earliestMs = entry.wakeMs
      }
    }
    this.earliestMs = earliestMs
    return due
  }
}
