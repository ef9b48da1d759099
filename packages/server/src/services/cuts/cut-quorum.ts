import { quorumOf, type Row } from '@cassiopeia/kv'
import { ConsistencyLevel, type ReadGroup, replicaBits } from '@cassiopeia/protocol'

/**
 * Decides whether a cut, the cluster-wide snapshot of a backup, is valid. Pure.
 *
 * During a cut each node is *held*: it pauses its commits and takes a snapshot. Only nodes that
 * were held at the same moment *t* count, so their snapshots show their stores at *t*. A cut must
 * have every write that was acknowledged at QUORUM before *t*.
 *
 * A partition's *row* in the cluster map lists its replicas, called *holders*. The row gets a new
 * version with each stage of a move. Take any version V of the row, and the held replicas that had
 * V at *t*. The cut is complete if these replicas overlap every majority of V's holders. In the
 * stage `joining` they must also overlap every majority of the holders after the move. The reasons:
 *
 * - Writes under V and earlier versions are on a majority of the holders, because repair copies
 *   them there before a move ends.
 * - No write under a later version was acknowledged before *t*. The next version also needs a
 *   majority of one of V's groups of replicas, and each such majority has a replica that still had
 *   V. Further versions come only after half of such a group has taken part in a repair comparison.
 *   So either the held replicas are more than half of each group, or the voters have confirmed
 *   after *t* that V is the newest version (`confirm-map.ts`).
 *
 * A node's map can change while the node is held. So a node counts for a version of a row only if
 * it had that version before its hold and still had it at its release.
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
  /** Whether the voters have confirmed that map. */
  readonly isNewest?: boolean
}

/**
 * Returns the replicas to read from. Undefined if too few pass `counts`.
 * @param isNewest Whether the voters have confirmed the row's map.
 */
export function readGroupsOf(
  row: Row,
  counts: (seat: number) => boolean,
  isNewest: boolean,
): ReadGroup[] | undefined {
  const { joint } = quorumOf(row, ConsistencyLevel.QUORUM)
  if (!isNewest && !joint.overlapsWitnesses(replicaBits(row.targets, counts))) return undefined
  const groups = joint.groups.map((group) => {
    const seats = row.targets.filter((_, bit) => (group.replicas & (1 << bit)) !== 0)
    return { nodes: seats.filter(counts), needed: Math.max(1, seats.length - group.required + 1) }
  })
  return groups.every(({ nodes, needed }) => nodes.length >= needed) ? groups : undefined
}

/**
 * Adds a further node to read for each one that may have lost writes (`accept-damage`).
 * @returns undefined if a group has only such nodes, and another replica was not held.
 */
export function withIntactNodes(
  row: Row,
  groups: readonly ReadGroup[],
  isIncomplete: (seat: number) => boolean,
): ReadGroup[] | undefined {
  const isRead = (seat: number) => groups.some(({ nodes }) => nodes.includes(seat))
  const lacksIntact = groups.some(({ nodes }) => nodes.every(isIncomplete))
  if (lacksIntact && ![...countingSeats([row])].every(isRead)) return undefined
  return groups.map(({ nodes, needed }) => ({
    nodes,
    needed: Math.min(nodes.length, needed + nodes.filter(isIncomplete).length),
  }))
}

/** Returns the nodes (seats) that count for QUORUM in any of these rows. */
export function countingSeats(rows: readonly Row[]): Set<number> {
  const seats = new Set<number>()
  for (const row of rows) {
    const { replicas } = quorumOf(row, ConsistencyLevel.QUORUM).joint
    for (const [bit, seat] of row.targets.entries()) if (replicas & (1 << bit)) seats.add(seat)
  }
  return seats
}

/**
 * Returns a partition's read groups, by the first of its rows for which enough nodes count.
 * @param held By seat.
 */
export function heldGroupsOf(
  rows: readonly KnownRow[],
  held: ReadonlyMap<number, HeldEpochs>,
): ReadGroup[] | undefined {
  for (const { row, epoch, isNewest = false } of rows) {
    const counts = (seat: number) => {
      const epochs = held.get(seat)
      return epochs !== undefined && row.version <= epochs.first && epochs.last <= epoch
    }
    const groups = readGroupsOf(row, counts, isNewest)
    if (groups !== undefined) return groups
  }
  return undefined
}
