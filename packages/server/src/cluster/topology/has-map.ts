/** Asks other nodes which cluster map they have, before the leader relies on its own. */
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { ClusterView } from './cluster-view'
import { confirmMap } from './confirm-map'
import type { Membership } from './membership'
import { votersOf } from './voters'

/** How long a member may take to get a map. */
export const CONFIRM_MS = 3_000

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
): Promise<boolean> {
  if (seat === view.ownIndex) {
    await membership.reach(epoch, CONFIRM_MS)
    return membership.epoch >= epoch
  }
  if (!view.isLive(seat)) return false
  const asked = calls.call(view.peers[seat], 'has-map', { epoch }, CONFIRM_MS)
  return (await asked.catch(() => false)) === true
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
