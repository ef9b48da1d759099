import type { Timer, Timers } from '@cassiopeia/env'

/**
 * Notifies the store that repair has proven the replicas equal up to a later stamp. The first
 * notification is immediate. Later ones come at most once per interval, because each makes the
 * store search for tombstones that it may purge. The store purges only by durable proofs, so they
 * are saved first.
 */
export class ProofNotifier {
  private timer: Timer | undefined
  private again = false
  private closed = false
  private saving: Promise<void> | undefined

  constructor(
    private readonly save: () => Promise<void>,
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
    this.saving = this.save().then(
      () => {
        if (!this.closed) this.onProven()
      },
      () => this.moved(),
    )
    this.timer = this.timers.after(this.intervalMs, () => {
      this.timer = undefined
      if (!this.again) return
      this.again = false
      this.moved()
    })
  }

  /** Saves the proofs that still wait. If that fails, a later comparison learns them again. */
  async close(): Promise<void> {
    if (this.again && !this.closed) this.saving = this.save().catch(() => {})
    this.closed = true
    this.timer?.cancel()
    await this.saving
  }
}
