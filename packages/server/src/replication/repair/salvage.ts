import { FeatureLevel, featureLevelOf } from '@cassiopeia/protocol'
import { isAloneInGroup, isSchemeMove } from '../../cluster/members/rebalance/row-moves'
import type { ClusterView, Row } from '../../cluster/topology/cluster-view'
import { isInHome } from './decided-cells'

/**
 * The rule by which a damaged replica takes part in a repair comparison. Usually it must not take
 * part, and need not: the rest of its *group* has its writes too. A group is either the *home* (the
 * datacenters that run Paxos), or another datacenter that counts towards consistency levels. But a
 * replica that is alone in its group may have the only copy of the latest writes. So a change of
 * the replication scheme **salvages** what that replica can still read:
 *
 * - Only the cells above the proof (`proof-rule.ts`) are compared; every holder has the older
 *   cells. Below the proof, the damaged replica may show a value whose tombstone it has lost and
 *   the others have purged. Above the proof the others still have the tombstone, and it wins.
 * - Only **heirs** get cells: the replicas that may serve further clients after the change. Other
 *   replicas would need a Paxos round in the home for each atomic cell; repair serves them later.
 * - A damaged heir may refuse the cells of keys that it cannot read. Reads of these keys fail
 *   there, so it never returns an old value.
 * - The damaged replica's atomic cells count as decided. No round could read the key to check that,
 *   and the replica alone is a majority of its group.
 * - The damaged replica may have lost proven cells, and their last copy must not be deleted next.
 *   So at most one participant is salvaged, and only if the placement keeps another holder.
 *
 * A write is lost only if it lay in a damaged block before it had reached any other replica, or if
 * the others' copies are damaged too.
 *
 * @returns whether this node's replica may be salvaged now.
 */
export function maySalvage(view: ClusterView, partition: number): boolean {
  if (!view.hasDatacenters || featureLevelOf(view.map) < FeatureLevel.salvage) return false
  const row = view.rowOf(partition)
  return (
    row.move?.stage === 'joining' &&
    isSchemeMove(row.move) &&
    isAloneInGroup(row, view.ownIndex, row.sites?.of) &&
    row.holders.some((seat) => seat !== view.ownIndex && view.isPlaced(partition, seat))
  )
}

/** Whether a replica is in the present or next home, or its datacenter is about to count. */
export function isHeir(row: Row, seat: number): boolean {
  const counts = (scheme: Row['scheme']) =>
    scheme?.some(({ datacenter }) => datacenter === row.sites?.of(seat)) === true
  return isInHome(row, seat) || (counts(row.move?.scheme) && !counts(row.scheme))
}
