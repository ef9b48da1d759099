import type { Timer, Timers } from '@cassiopeia/env'

/**
 * Notifies the store that repair has proven the replicas equal up to a later stamp. The first
 * notification is immediate. Later ones come at most once per interval, because each makes the
 * store search for tombstones that it may purge.
 */
export class ProofNotifier {
  private timer: Timer | undefined
  private again = false
  private closed = false

  constructor(
    private readonly onProven: () => void,
    private readonly intervalMs: number,
    private readonly timers: Timers,
  ) {}

  /** Call this whenever a proof has advanced. */
  moved(): void {
    if (this.closed) return
    if (this.timer !== undefined) {
      this.again = true
      return
    }
    this.onProven()
    this.timer = this.timers.after(this.intervalMs, () => {
      this.timer = undefined
      if (!this.again) return
      this.again = false
      this.moved()
    })
  }

  close(): void {
    this.closed = true
    this.timer?.cancel()
  }
}
