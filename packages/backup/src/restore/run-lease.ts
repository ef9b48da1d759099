/**
 * Stops a run that was cancelled or overtaken, before it overwrites later writes of clients.
 *
 * A run begins a write only within `LEASE_MS` of asking the leader whether it owns the record.
 * A command that takes the record away waits `HANDOVER_MS` before it goes on.
 * The nodes do not check the lease, so a write that has begun may still arrive later.
 */
import { CassioError } from '@cassiopeia/protocol'
import { sendReportOnce } from './restore-record'
import type { Target } from './target'

const LEASE_MS = 1_000
/** The lease, and a second for the writes in flight. */
export const HANDOVER_MS: number = LEASE_MS + 1_000

export class RunLease {
  private untilMs = Number.NEGATIVE_INFINITY
  private mayRenewEarly = false
  private renewal: Promise<void> | undefined

  constructor(
    private readonly target: Target,
    private readonly run: string,
  ) {}

  /**
   * Makes one attempt. @throws CassioError CASSIO_REFUSED if the run no longer owns the record.
   */
  async check(): Promise<void> {
    // A late answer proves little, so ask once more. On a slow link, all answers may be late.
    for (let asked = 0; asked < 2 && this.leftMs() <= 0; asked += 1) await this.sharedRenewal()
    // Renew early, so that writes need not wait. A failure shows when the lease has ended.
    if (this.leftMs() < LEASE_MS / 2 && this.mayRenewEarly) this.sharedRenewal().catch(() => {})
  }

  private leftMs(): number {
    return this.untilMs - this.target.ports.clock.monotonicMs()
  }

  private sharedRenewal(): Promise<void> {
    this.mayRenewEarly = false
    this.renewal ??= this.renew().finally(() => {
      this.renewal = undefined
    })
    return this.renewal
  }

  private async renew(): Promise<void> {
    const askedMs = this.target.ports.clock.monotonicMs()
    const { fullRestore, partialRestore } = await sendReportOnce(this.target, { action: 'read' })
    if (fullRestore?.run !== this.run && partialRestore?.run !== this.run) {
      const message = 'this restore was cancelled, or another run has taken it over'
      throw new CassioError('CASSIO_REFUSED', message, { advice: 'See cassio status.' })
    }
    this.untilMs = askedMs + LEASE_MS
    this.mayRenewEarly = true
  }
}
