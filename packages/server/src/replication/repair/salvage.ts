import { FeatureLevel, featureLevelOf } from '@cassiopeia/protocol'
import { isAloneInGroup, isSchemeMove } from '../../cluster/members/rebalance/row-moves'
import type { ClusterView, Row } from '../../cluster/topology/cluster-view'
import { isInHome } from './decided-cells'

/**
 * The rule by which a damaged replica takes part in a comparison. Usually it must not, and the rest
 * of its group witnesses its writes. One that is alone in its group may be the only one with the
 * latest writes, so a change of the scheme **salvages** what it can still read:
 *
 * - Only the cells above the proof are compared. Every holder has the others. Among those the
 *   damaged replica may show a value whose tombstone it has lost, and the others have purged. Above
 *   the proof they still have the tombstone, and it wins.
 * - Only **heirs** get cells: the replicas that may serve further clients afterwards. Others would
 *   need a round in the home for each atomic cell, and repair serves them later.
 * - A damaged heir may refuse the cells of keys that it cannot read. It gives no answer about these
 *   keys, so no old one.
 * - Its cells of rounds count as decided. No round could read the key to check that, and it is the
 *   whole majority of its group.
 * - The last copy of the proven cells that it has lost must not be emptied next. So at most one
 *   participant is salvaged, and only if the placement keeps another holder.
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

/** Whether a replica is in the present or the next home, or its datacenter begins to count. */
export function isHeir(row: Row, seat: number): boolean {
  const counts = (scheme: Row['scheme']) =>
    scheme?.some(({ datacenter }) => datacenter === row.sites?.of(seat)) === true
  return isInHome(row, seat) || (counts(row.move?.scheme) && !counts(row.scheme))
}
