/**
 * Keeps a node that has missed `ALTER TABLE` from expiring values by the former default TTL.
 *
 * A write at QUORUM to a table with a default TTL needs a *lease*: the node's map must have been
 * the newest within the last `TTL_LEASE_MS`. A change of that TTL waits this long if a member lacks
 * it. So each member has the change or no lease when the change is acknowledged.
 *
 * The voters confirm the map. Without them some peers do, since writes must not depend on voters.
 *
 * Rejected: a change that needs all members, as `TRUNCATE` does. It would fail while one is down.
 */
import { CqlLevel, type Plan } from '@cassiopeia/cql'
import { reachesVoters } from '../../../cluster/topology/confirm-map'
import { isNewestMap } from '../../../cluster/topology/has-map'
import { haveQuorum, rowsOfKeyspaces } from './drop-witnesses'
import { type CatchUpParts, catchUp } from './schema-catch-up'

/** Long enough to be renewed in the background, and short enough for `ALTER TABLE` to wait. */
export const TTL_LEASE_MS = 2_000

export class TtlLease {
  private confirmedMs = Number.NEGATIVE_INFINITY
  private renewal: Promise<void> | undefined

  constructor(private readonly parts: CatchUpParts) {}

  /** @returns a promise if the statement must wait, and then begin again. */
  waitFor({ uses, writeType }: Plan, level: CqlLevel): Promise<void> | undefined {
    if (writeType === undefined || !uses.some(hasDefaultTtl)) return undefined
    const { node } = this.parts
    const { view } = node
    const ageMs = node.nowMs() - this.confirmedMs
    if (ageMs < TTL_LEASE_MS / 2) return undefined
    const isGlobal =
      level === CqlLevel.QUORUM || level === CqlLevel.EACH_QUORUM || level === CqlLevel.ALL
    const mayBeLocal = level === CqlLevel.LOCAL_QUORUM || writeType === 'CAS'
    if (!isGlobal && (!mayBeLocal || view.hasDatacenters)) return undefined
    // Without a live peer, the write either fails immediately or needs no other node.
    if (!view.everyone.some((seat) => seat !== view.ownIndex && view.isLive(seat))) return undefined
    this.renewal ??= this.renew()
    if (ageMs < TTL_LEASE_MS) return undefined
    // A write that needs only this node must not fail because the other nodes hang.
    const rows = rowsOfKeyspaces(
      view,
      uses.map(({ table }) => table.keyspaceId),
    )
    return haveQuorum(view, [view.addressOf(view.ownIndex)], rows) ? undefined : this.renewal
  }

  private async renew(): Promise<void> {
    const { parts } = this
    let askedMs = parts.node.nowMs()
    const isNewest =
      reachesVoters(parts.node.view) && (await isNewestMap(parts, parts.membership.epoch))
    // The wait for silent voters must not use up the lease that the peers give.
    if (!isNewest) askedMs = parts.node.nowMs()
    if (isNewest || (await catchUp(parts))) this.confirmedMs = askedMs
    this.renewal = undefined
  }
}

function hasDefaultTtl({ table }: Plan['uses'][number]): boolean {
  return table.defaultTtlSeconds > 0
}
