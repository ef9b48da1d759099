import type { Timer, Timers } from '@cassiopeia/env'
import { CassioError, invariant } from '@cassiopeia/protocol'

export interface BudgetWaiter {
  /** Called when waiting requests may try again. There may not be enough space for all of them. */
  goOn(): void
}

/** Added to each request's bytes, so that many small requests also fill a `RequestBudget`. */
const OVERHEAD_BYTES = 64
/** How soon a request tries again if the check `isFullFor` of `RequestBudget` has made it wait. */
const RECHECK_MS = 5

/**
 * Limits the bytes of requests in progress, over all connections that share the budget. Redis
 * clients do not expect to be refused because a server is busy. So requests above the limit wait,
 * either unread in their clients' sockets, or in `enter` until they time out.
 */
export class RequestBudget {
  bytes = 0
  private waiting: BudgetWaiter[] = []
  private recheck: Timer | undefined

  constructor(
    public bytesMax: number,
    private readonly timers: Timers,
    /** Reads the monotonic clock. */
    private readonly nowMs: () => number,
    /** A lower limit for connections that already have a request in progress. */
    private readonly pipelinedBytesMax: number = bytesMax,
    /** Whether another limit is reached, one that also counts requests outside this budget. */
    private readonly isFullFor?: (bytes: number, takenBytes: number) => boolean,
  ) {}

  get hasWaiters(): boolean {
    return this.waiting.length > 0
  }

  /**
   * Reserves bytes for a request, if it fits or is the only one. `give` returns them afterwards.
   * @returns false if the request must wait. `waiter.goOn` is called when it may try again.
   */
  take(bytes: number, waiter: BudgetWaiter, isPipelined = false): boolean {
    const taken = bytes + OVERHEAD_BYTES
    const bytesMax = isPipelined ? this.pipelinedBytesMax : this.bytesMax
    if (this.bytes > 0 && this.bytes + taken > bytesMax) {
      this.waiting.push(waiter)
      return false
    }
    if (this.isFullFor?.(taken, this.bytes) === true) {
      this.waiting.push(waiter)
      this.recheck ??= this.timers.after(RECHECK_MS, () => {
        this.recheck = undefined
        this.wake()
      })
      return false
    }
    this.bytes += taken
    return true
  }

  /**
   * Like `take`, as a promise. It resolves when the request may begin.
   * @throws CassioError CASSIO_OVERLOADED if it may not begin before `untilMs`.
   */
  async enter(bytes: number, untilMs = Number.POSITIVE_INFINITY): Promise<void> {
    let goOn = () => {}
    let timer: Timer | undefined
    while (!this.take(bytes, { goOn: () => goOn() })) {
      const leftMs = untilMs - this.nowMs()
      if (leftMs <= 0) {
        const message = 'too many bytes of requests are in progress here already'
        throw new CassioError('CASSIO_OVERLOADED', message, { applied: 'none' })
      }
      if (leftMs < Number.POSITIVE_INFINITY) timer ??= this.timers.after(leftMs, () => goOn())
      await new Promise<void>((resolve) => {
        goOn = resolve
      })
    }
    timer?.cancel()
  }

  /** Gives back the bytes that `take` or `enter` reserved for a request. */
  give(bytes: number): void {
    this.bytes -= bytes + OVERHEAD_BYTES
    invariant(this.bytes >= 0, 'requests return the bytes that they took')
    // Waits until half of the limit is free, so that several requests can continue together.
    if (this.waiting.length > 0 && this.bytes <= this.bytesMax / 2) this.wake()
  }

  private wake(): void {
    const { waiting } = this
    this.waiting = []
    for (const waiter of waiting) waiter.goOn()
  }
}
