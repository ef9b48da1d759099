import { invariant } from '@cassiopeia/protocol'

/** Why a waiting request is refused. */
export type Refusal =
  /** The node has more work than it can do. */
  | 'overloaded'
  /** Too little of the request's time is left. */
  | 'late'

/** A request that waits for its turn. Exactly one of its methods is called, once. */
export interface Waiter {
  /** By the node's monotonic clock. */
  readonly deadlineMs: number
  /** The memory that the request holds. */
  readonly bytes: number
  /** Whether the request waits until its deadline, however overloaded the node is. */
  readonly isPatient: boolean
  /** @returns how many requests have begun, which is more than one for a pipeline. */
  begin(): number
  refuse(why: Refusal): void
}

/** A `WaitQueue` compacts its arrays once this many waiters have left from the front. */
const TAKEN_MAX = 1_024

/** The requests of one source that wait at the `RequestGate`, in the order of their arrival. */
export class WaitQueue {
  private waiters: Waiter[] = []
  /**
   * The arrival time of each waiter, by the clock `RequestGate.busyMs`. Infinity if the waiter must
   * never be refused as overloaded.
   */
  private sincesMs: number[] = []
  private head = 0

  /**
   * @param isRationed Whether refusals are rate-limited. Set it if each request has a connection
   * and system calls of its own, because refusing such a request is not much cheaper than answering
   * it.
   */
  constructor(readonly isRationed: boolean) {}

  get size(): number {
    return this.waiters.length - this.head
  }

  push(waiter: Waiter, sinceMs: number): void {
    this.waiters.push(waiter)
    this.sincesMs.push(sinceMs)
  }

  shift(): Waiter {
    invariant(this.size > 0, 'a line that has its turn is not empty')
    const waiter = this.waiters[this.head]!
    this.head += 1
    if (this.size === 0 || (this.head >= TAKEN_MAX && this.head > this.size)) {
      this.waiters = this.waiters.slice(this.head)
      this.sincesMs = this.sincesMs.slice(this.head)
      this.head = 0
    }
    return waiter
  }

  /** Removes the waiters for which `leaves` returns true. `leaves` must not use this queue. */
  remove(leaves: (waiter: Waiter, sinceMs: number) => boolean): void {
    const { waiters, sincesMs } = this
    let kept = 0
    for (let at = this.head; at < waiters.length; at += 1) {
      if (leaves(waiters[at]!, sincesMs[at]!)) continue
      waiters[kept] = waiters[at]!
      sincesMs[kept] = sincesMs[at]!
      kept += 1
    }
    waiters.length = kept
    sincesMs.length = kept
    this.head = 0
  }
}
