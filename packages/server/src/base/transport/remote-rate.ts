import { type Clock, Sleeper, type Timers } from '@cassiopeia/env'

/** A rate that was not used for this long may be caught up on, because timers are not exact. */
const BURST_MS = 20

/**
 * Limits what a node sends to other datacenters in the background: hints, and the cells of moves
 * and repairs. Senders take turns in the order in which they ask. A message of any size may go once
 * the earlier ones are paid for. Each sender waits for its turn, which bounds the queue.
 */
export class RemoteRate {
  /** The number of bytes that were booked. */
  bytes = 0
  /** The bytes booked so far use up the rate until this time. */
  private paidUntilMs = Number.NEGATIVE_INFINITY
  private readonly waiting = new Set<Sleeper>()
  private closed = false

  constructor(
    readonly bytesPerSecondMax: number,
    private readonly ports: {
      readonly clock: Pick<Clock, 'monotonicMs'>
      readonly timers: Pick<Timers, 'after'>
    },
  ) {}

  /** How long `take` would wait now. */
  get waitMs(): number {
    return Math.max(0, this.paidUntilMs - this.ports.clock.monotonicMs())
  }

  /** Books bytes that are sent without waiting. */
  spend(bytes: number): void {
    const fromMs = Math.max(this.paidUntilMs, this.ports.clock.monotonicMs() - BURST_MS)
    this.paidUntilMs = fromMs + (bytes * 1_000) / this.bytesPerSecondMax
    this.bytes += bytes
  }

  /** Books bytes, and resolves when they may be sent. */
  async take(bytes: number): Promise<void> {
    const { waitMs } = this
    this.spend(bytes)
    if (waitMs === 0 || this.closed) return
    const sleeper = new Sleeper(this.ports.timers)
    this.waiting.add(sleeper)
    await sleeper.sleep(waitMs)
    this.waiting.delete(sleeper)
  }

  /** Ends all waits, also later ones. */
  close(): void {
    this.closed = true
    for (const sleeper of this.waiting) sleeper.wake()
  }
}
