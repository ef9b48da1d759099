/** Asks other nodes which cluster map they have, before the leader relies on its own. */
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { ClusterView } from './cluster-view'
import { confirmMap } from './confirm-map'
import type { Membership } from './membership'
import { votersOf } from './voters'

/** How long a member may take to get a map. */
export const CONFIRM_MS = 3_000
/** How long `seatsBehind` waits. It is short, because a client waits too, and will ask again. */
const POLL_MS = 500

export interface MapParts {
  readonly calls: Pick<PeerCalls, 'call'>
  readonly membership: Membership
}

/** Whether a member confirms in time that it has the map of this epoch, or a later one. */
export async function hasMap(
  { membership, calls }: MapParts,
  view: ClusterView,
  seat: number,
  epoch: number,
  timeoutMs: number = CONFIRM_MS,
): Promise<boolean> {
  if (seat === view.ownIndex) {
    await membership.reach(epoch, timeoutMs)
    return membership.epoch >= epoch
  }
  if (!view.isLive(seat)) return false
  const asked = calls.call(view.peers[seat], 'has-map', { epoch }, timeoutMs)
  return (await asked.catch(() => false)) === true
}

/** Returns the seats of the live members that are not known to have the map of this epoch. */
export async function seatsBehind(parts: MapParts, epoch: number): Promise<number[]> {
  const { changes } = parts.membership
  const view = parts.membership.view!
  const isBehind = async (seat: number) => {
    const peer = view.peers[seat]
    if (peer !== undefined && changes.reportedEpochOf(peer) >= epoch) return false
    return !(await hasMap(parts, view, seat, epoch, POLL_MS)) && view.isLive(seat)
  }
  const answers = await Promise.all(view.everyone.map(isBehind))
  return view.everyone.filter((_, i) => answers[i])
}

/** Whether the voters confirm that no map follows the one of this epoch. */
export async function isNewestMap(
  { membership, calls }: MapParts,
  epoch: number,
): Promise<boolean> {
  await membership.reach(epoch, CONFIRM_MS)
  const { view, changes } = membership
  return view!.map.epoch === epoch && confirmMap(view!, { authority: changes.authority, calls })
}

/**
 * Whether half of the voters are among the members that did not answer. The node that asked was
 * then probably stalled or cut off, so their silence is no reason to refuse a change.
 */
export function areVotersSilent(view: ClusterView, addresses: readonly string[]): boolean {
  const voters = votersOf(view.map).map((id) => view.seatOf(id))
  const silent = voters.filter((seat) => seat >= 0 && addresses.includes(view.addressOf(seat)))
  return 2 * silent.length >= voters.length
}
