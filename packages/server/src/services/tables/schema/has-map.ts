import type { PeerCalls } from '../../../base/transport/peer-calls'
import type { ClusterView } from '../../../cluster/topology/cluster-view'
import type { Membership } from '../../../cluster/topology/membership'
import type { KeyspaceLoader } from '../../keyspaces/keyspace-loader'

/** How long a member may take to get a map, and to open the partitions of a new keyspace. */
export const CONFIRM_MS = 3_000

export interface MapParts {
  readonly calls: PeerCalls
  readonly membership: Membership
  readonly keyspaces: KeyspaceLoader
}

/**
 * Whether a member confirms in time that it has the map of this epoch.
 * @param withKeyspaces Whether it must also have opened that map's keyspaces.
 */
export async function hasMap(
  { membership, calls, keyspaces }: MapParts,
  view: ClusterView,
  seat: number,
  epoch: number,
  withKeyspaces: boolean,
): Promise<boolean> {
  const ask = async (): Promise<unknown> => {
    if (seat !== view.ownIndex) {
      const method = withKeyspaces ? 'has-keyspaces' : 'has-map'
      return view.isLive(seat) && calls.call(view.peers[seat], method, { epoch }, CONFIRM_MS)
    }
    if (withKeyspaces) return keyspaces.load().answerPeer('has-keyspaces', { epoch })
    await membership.reach(epoch, CONFIRM_MS)
    return membership.epoch >= epoch
  }
  return (await ask().catch(() => false)) === true
}
