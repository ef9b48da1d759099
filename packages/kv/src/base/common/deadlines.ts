import type { Timer, Timers } from '@cassiopeia/env'
import { invariant } from '@cassiopeia/protocol'

/** Work with a deadline. `onDue` is called then, unless the work was removed before. */
export interface Due {
  /** By the monotonic clock. It must not change while the work is in `Deadlines`. */
  readonly dueMs: number
  /** The work's index in the heap of `Deadlines`, or -1. Only `Deadlines` sets it. */
  dueIndex: number
  /** Called at the deadline, after the work was removed from `Deadlines`. */
  onDue(): void
}

/**
 * Serves many deadlines with one timer and a binary heap. Most work ends long before its deadline,
 * so the timer is not reset when work is removed. The timer may thus fire with nothing due, and is
 * then set for the earliest deadline that is left.
 */
export class Deadlines {
  private readonly heap: Due[] = []
  private timer: Timer | undefined
  private timerMs = Number.POSITIVE_INFINITY
  private closed = false

  constructor(
    private readonly timers: Pick<Timers, 'after'>,
    private readonly time: { readonly nowMs: number; refresh(): number },
  ) {}

  get size(): number {
    return this.heap.length
  }

  add(work: Due): void {
    invariant(work.dueIndex < 0, 'work has one deadline')
    this.siftUp(work, this.heap.push(work) - 1)
    if (work.dueMs < this.timerMs) this.arm(work.dueMs)
  }

  /** Does nothing if the work was removed before. */
  remove(work: Due): void {
    const index = work.dueIndex
    if (index < 0) return
    work.dueIndex = -1
    const last = this.heap.pop()!
    if (last !== work) this.siftUp(last, this.siftDown(last, index))
    if (this.closed && this.heap.length === 0) this.disarm()
  }

  /** Pending work keeps its deadlines. The timer is cancelled once no work is left. */
  close(): void {
    this.closed = true
    if (this.heap.length === 0) this.disarm()
  }

  private arm(dueMs: number): void {
    this.timer?.cancel()
    this.timerMs = dueMs
    this.timer = this.timers.after(Math.max(0, dueMs - this.time.nowMs), this.fire)
  }

  private disarm(): void {
    this.timer?.cancel()
    this.timer = undefined
    this.timerMs = Number.POSITIVE_INFINITY
  }

  private readonly fire = (): void => {
    const { heap } = this
    // Rounding may leave the clock a little behind the timer.
    const nowMs = Math.max(this.timerMs, this.time.refresh())
    this.disarm()
    while (heap.length > 0 && heap[0]!.dueMs <= nowMs) {
      const work = heap[0]!
      this.remove(work)
      work.onDue()
    }
    if (heap.length > 0 && heap[0]!.dueMs < this.timerMs) this.arm(heap[0]!.dueMs)
  }

  /** Moves the empty slot at index `from` up the heap until `work` fits, and puts it there. */
  private siftUp(work: Due, from: number): void {
    let index = from
    while (index > 0) {
      const parent = (index - 1) >> 1
      if (this.heap[parent]!.dueMs <= work.dueMs) break
      this.put(this.heap[parent]!, index)
      index = parent
    }
    this.put(work, index)
  }

  /** Moves the empty slot at index `from` down until `work` fits. @returns the slot's index. */
  private siftDown(work: Due, from: number): number {
    const { heap } = this
    for (let index = from; ; ) {
      let child = 2 * index + 1
      if (child + 1 < heap.length && heap[child + 1]!.dueMs < heap[child]!.dueMs) child += 1
      if (child >= heap.length || heap[child]!.dueMs >= work.dueMs) return index
      this.put(heap[child]!, index)
      index = child
    }
  }

  private put(work: Due, index: number): void {
    this.heap[index] = work
    work.dueIndex = index
  }
}
