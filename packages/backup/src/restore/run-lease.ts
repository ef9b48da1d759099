/**
 * Keeps a run that was cancelled or overtaken from overwriting later writes of clients.
 *
 * 1. A run keeps asking the leader whether it owns the cluster's record. Each yes gives it a
 *    *lease*. Its end is fixed on each node's clock before the question is sent, so it holds even
 *    if the run's own clocks stand still afterwards.
 * 2. Its client gives no request a deadline after the lease's end (`Control.clientUntil`). Nodes
 *    drop a request after its deadline, whether the network or a frozen process has delayed it.
 * 3. A command that takes the record waits for the length of that lease (`awaitHandover`). Only
 *    then does it write, or end or remove the record.
 *
 * The last yes answered a question from before the takeover, so the lease ends within that wait.
 * A command may die while it waits. The record is then still unfinished, so the next one waits too.
 * A run's name has the length of its lease, which is never shorter than its predecessor's.
 *
 * Like every deadline, a lease assumes that the nodes' monotonic clocks keep running. Changes of
 * users, keyspaces and tables do not rely on that: the leader checks their run's name (`runField`).
 * Writes of keys could carry the name too, but a node with an old map would still accept them.
 *
 * Missing keyspaces are created before a run takes the record, so nothing here covers that step.
 */
import { pause, type Timer } from '@cassiopeia/env'
import { isTransient, type RestoreRecord, restoreReplaced } from '@cassiopeia/protocol'
import type { FixedDeadline } from '../common/control'
import { REPORT } from '../state/backup-state'
import { sendReportOnce } from './restore-record'
import type { Target } from './target'

/** The pause between renewals. A lease is this much longer than a request's timeout. */
const RENEW_MS = 1_000
const LEASE_MS_MIN = REPORT.timeoutMs + RENEW_MS
/** Allows for a write that began just before its deadline, and for the drift of clocks. */
const SETTLE_SHARE = 1 / 16

/** Called with the length of the wait for a run that may still be at work. */
export type OnHandover = (waitMs: number) => void

/** Returns a new run's name: `id`, and the length of its lease if that is not the usual one. */
export function nameRun(id: string, previous: RestoreRecord | undefined, timeoutMs = 0): string {
  const inheritedMs = previous?.isEnded === false ? leaseMsOf(previous.run) : 0
  const leaseMs = Math.max(inheritedMs, Math.ceil(timeoutMs) + RENEW_MS)
  return leaseMs > LEASE_MS_MIN ? `${id}+${leaseMs}` : id
}

function leaseMsOf(run: string): number {
  return Number(/\+(\d{1,6})$/.exec(run)?.[1] ?? LEASE_MS_MIN)
}

/** Waits until the leases of `runs` and their predecessors have ended. @throws CASSIO_ABORTED. */
export async function awaitHandover(
  target: Target,
  runs: readonly string[],
  onHandover?: OnHandover,
): Promise<void> {
  const waitMs = Math.ceil(Math.max(...runs.map(leaseMsOf)) * (1 + SETTLE_SHARE))
  onHandover?.(waitMs)
  await pause(target.ports.timers, waitMs, target.request.signal)
  target.checkRunning()
}

export class RunLease {
  /** Why the latest renewal has failed, if it has. */
  failure: unknown
  private timer: Timer | undefined

  private constructor(
    private readonly target: Target,
    readonly run: string,
    public end: FixedDeadline,
  ) {
    target.request.signal.addEventListener('abort', () => this.timer?.cancel(), { once: true })
  }

  /**
   * Limits the requests of `target` by a lease, and renews it until `target` ends. Ends `target`
   * when the run no longer owns the record.
   */
  static async hold(target: Target, run: string): Promise<void> {
    const lease = new RunLease(target, run, await target.retried(() => askForLease(target, run)))
    target.lease = lease
    lease.schedule()
  }

  private schedule(): void {
    const { target } = this
    if (target.request.signal.aborted) return
    this.timer = target.ports.timers.after(RENEW_MS, () => void this.renew())
  }

  private async renew(): Promise<void> {
    const { target } = this
    try {
      this.end = await askForLease(target, this.run)
      this.failure = undefined
    } catch (error) {
      this.failure = error
      if (!isTransient(error) && !target.request.signal.aborted) target.end(error)
    }
    this.schedule()
  }
}

/** @returns the lease's end. @throws CassioError CASSIO_REFUSED unless `run` owns the record. */
async function askForLease(target: Target, run: string): Promise<FixedDeadline> {
  const end = target.control.fixDeadline(leaseMsOf(run))
  const { fullRestore, partialRestore } = await sendReportOnce(target, { action: 'read' })
  if (fullRestore?.run !== run && partialRestore?.run !== run) throw restoreReplaced()
  return end
}
