/**
 * Stops a run that was cancelled or overtaken, before it overwrites later writes of clients.
 *
 * A run begins a write only within `LEASE_MS` of asking the leader whether it owns the record.
 * A command that takes the record away waits until that lease and the timeouts of its requests
 * have passed (`awaitHandover`). Nodes begin no request after its timeout. The calls for tables
 * have a longer one, but they name their fillings, which no longer exist after a cancel or switch.
 *
 * The nodes do not check the lease. So a process that is frozen between its check and its request
 * can still make that write. So can one whose renewals take longer than the lease: see `check`.
 */
import { pause } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { REPORT } from '../state/backup-state'
import { sendReportOnce } from './restore-record'
import type { Target } from './target'

const LEASE_MS = 1_000
/** How long a write that began just before its timeout may take. */
const SETTLE_MS = 1_000

/** Called with the length of the wait for a run that may still be at work. */
export type OnHandover = (waitMs: number) => void

/**
 * Waits until the former run's writes have ended. The longest is that of the users, unless the run
 * had a longer timeout. This command's own timeout stands for that. @throws CASSIO_ABORTED.
 */
export async function awaitHandover(target: Target, onHandover?: OnHandover): Promise<void> {
  const { signal, timeoutMs = 0 } = target.request
  const waitMs = LEASE_MS + Math.max(REPORT.timeoutMs, timeoutMs) + SETTLE_MS
  onHandover?.(waitMs)
  await pause(target.ports.timers, waitMs, signal)
  target.checkRunning()
}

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
