import { ConsistencyLevel, type ReadGroup } from '@cassiopeia/protocol'
import { quorumOf, type Row } from '../../cluster/topology/cluster-view'

/**
 * The rule by which a cut is valid. Pure.
 *
 * All nodes that count were held at one moment *t*, so their pins show their stores at *t*. A cut
 * must have every write that was acknowledged at QUORUM before *t*. It does if, for some version of
 * the partition's row, the replicas that had this version at *t* overlap every majority of its
 * holders, and in the stage `joining` also every majority of the next holders:
 *
 * - Writes of this version and of earlier ones are on a majority of the holders, since a comparison
 *   copies them there before a move ends.
 * - No write of a later version was acknowledged before *t*. The next version has a group of
 *   replicas in common with this one, and one of each of its majorities still had this version. The
 *   versions after that come only when such a majority has taken part in a comparison.
 *
 * Maps are not held. So a node counts for a row only if it had that version before its hold and
 * still had it at its release.
 */

/** The epochs of a node's map before its hold, and at its release. */
export interface HeldEpochs {
  readonly first: number
  readonly last: number
}

/** A partition's row in a map of this epoch. */
export interface KnownRow {
  readonly row: Row
  readonly epoch: number
}

/** The groups of a row, with the seats of the replicas that count; undefined if too few do. */
export function readGroupsOf(row: Row, counts: (seat: number) => boolean): ReadGroup[] | undefined {
  const groups = quorumOf(row, ConsistencyLevel.QUORUM).joint.groups.map((group) => {
    const seats = row.targets.filter((_, bit) => (group.replicas & (1 << bit)) !== 0)
    return { nodes: seats.filter(counts), needed: Math.max(1, seats.length - group.required + 1) }
  })
  return groups.every(({ nodes, needed }) => nodes.length >= needed) ? groups : undefined
}

/** The nodes that count for QUORUM in any of these rows: those in their homes. */
export function countingSeats(rows: readonly Row[]): Set<number> {
  const seats = new Set<number>()
  for (const row of rows) {
    const { replicas } = quorumOf(row, ConsistencyLevel.QUORUM).joint
    for (const [bit, seat] of row.targets.entries()) if (replicas & (1 << bit)) seats.add(seat)
  }
  return seats
}

/**
 * The groups of a partition, by the first of its rows for which enough replicas count.
 * @param held By seat.
 */
export function heldGroupsOf(
  rows: readonly KnownRow[],
  held: ReadonlyMap<number, HeldEpochs>,
): ReadGroup[] | undefined {
  for (const { row, epoch } of rows) {
    const groups = readGroupsOf(row, (seat) => {
      const epochs = held.get(seat)
      return epochs !== undefined && row.version <= epochs.first && epochs.last <= epoch
    })
    if (groups !== undefined) return groups
  }
  return undefined
}
