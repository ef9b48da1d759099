import { CassioError, type ClusterMap, FeatureLevel, featureLevelOf } from '@cassiopeia/protocol'
import type { ClusterView } from './cluster-view'

/** The format of cluster maps that can change. Nodes that know only format 1 cannot follow. */
export const CHANGING_FORMAT = 2
/** The format of maps with users or a TLS mode. */
export const ACCESS_FORMAT = 3
/** The format announced to peers. Format 4 exists, but a feature level enables it instead. */
export const MAP_FORMAT = ACCESS_FORMAT

/**
 * Keeps nodes of earlier releases out of a cluster that has users or a TLS mode. Such a node drops
 * unknown fields from a map change. As a voter it would then decide on maps without users, and as a
 * coordinator it would carry out forwarded commands without checking them.
 *
 * The first map with users or a TLS mode is proposed only when all members run a later release.
 * This check refuses members that were downgraded since, and old nodes that want to join.
 *
 * @param format The latest format that the node reads; undefined from earlier releases.
 * @throws CassioError CASSIO_FOUNDING_MISMATCH.
 */
export function checkReadsAccess(
  map: ClusterMap | undefined,
  address: string,
  format: number | undefined,
): void {
  if (map?.access === undefined || (format ?? 0) >= ACCESS_FORMAT) return
  const message = `${address} runs an earlier version, which knows neither users nor TLS: upgrade it`
  throw new CassioError('CASSIO_FOUNDING_MISMATCH', message)
}

/**
 * Call it before the first map with users or a TLS mode (`access`) is proposed.
 * @throws CassioError CASSIO_REFUSED unless the feature level guarantees that all members support
 * users, or this node has seen every member run a release that does.
 */
export function checkAllReadAccess(map: ClusterMap, view: ClusterView): void {
  if (featureLevelOf(map) >= FeatureLevel.baseline) return
  const outdated = map.members.filter(({ id }) => {
    const seat = view.seatOf(id)
    const peer = view.peers[seat]
    return seat !== view.ownIndex && !(peer?.nodeId === id && peer.mapFormat >= ACCESS_FORMAT)
  })
  if (outdated.length === 0) return
  const names = outdated.map(({ address }) => address).join(', ')
  const message = `users and TLS need this version on all members, but these are down or run an earlier one: ${names}; upgrade them`
  const advice = 'Upgrade and start them, or remove them: cassio members --remove ADDRESS'
  throw new CassioError('CASSIO_REFUSED', message, { advice })
}
