import { type Clock, Sleeper, type Timers } from '@cassiopeia/env'

/** Senders may catch up on this much unused time, because timers are not exact. */
const BURST_MS = 20

/**
 * Limits the rate of background traffic to other datacenters: hints, and the data of moves and
 * repairs. Senders are served in the order in which they ask. Each message, of any size, delays the
 * next one by its size divided by the rate. The queue is bounded, as each sender awaits its turn.
 */
export class RemoteRate {
  /** The total of all bytes passed to `spend` and `take`. */
  bytes = 0
  /** The bytes counted so far use up the rate until this time. */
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

  /** Counts bytes that are sent without waiting. */
  spend(bytes: number): void {
    const fromMs = Math.max(this.paidUntilMs, this.ports.clock.monotonicMs() - BURST_MS)
    this.paidUntilMs = fromMs + (bytes * 1_000) / this.bytesPerSecondMax
    this.bytes += bytes
  }

  /** Counts bytes, and resolves when they may be sent. */
  async take(bytes: number): Promise<void> {
    const { waitMs } = this
    this.spend(bytes)
    if (waitMs === 0 || this.closed) return
    const sleeper = new Sleeper(this.ports.timers)
    this.waiting.add(sleeper)
    await sleeper.sleep(waitMs)
    this.waiting.delete(sleeper)
  }

  /** Ends all waits. Later calls of `take` do not wait. */
  close(): void {
    this.closed = true
    for (const sleeper of this.waiting) sleeper.wake()
  }
}
