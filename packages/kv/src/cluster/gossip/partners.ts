import type { ClusterView } from '../topology/cluster-view'

/** Members form a ring. A node keeps links open to those at distances that are powers of this. */
const RING_BASE = 2

/**
 * Returns a node's partners: the members to which it keeps its links open, by seat (their number in
 * the cluster map). The relation is symmetric for two nodes with the same map. Partners are:
 *
 * - the members that share a partition with the node. With 4,096 partitions and three replicas
 *   these are at most about 100, and fewer in larger clusters;
 * - the members at the distances 1, 2, 4 and so on, both ways around the ring of seats. So
 *   heartbeats reach all nodes in few hops, even nodes that share no partition with any other.
 *
 * Pure.
 */
export function partnersOf(
  view: Pick<ClusterView, 'everyone' | 'ownIndex' | 'table' | 'placed'>,
): ReadonlySet<number> {
  const { everyone, ownIndex, table } = view
  const partners = new Set<number>()
  const ring = everyone.toSorted((a, b) => a - b)
  const own = ring.indexOf(ownIndex)
  for (let distance = 1; distance < ring.length; distance *= RING_BASE) {
    partners.add(ring[(own + distance) % ring.length]!)
    partners.add(ring.at(own - distance)!)
  }
  for (let partition = 0; partition < table.partitionCount; partition += 1) {
    const holders = view.placed(partition)
    if (holders.includes(ownIndex)) for (const seat of holders) partners.add(seat)
  }
  return new Set(ring.filter((seat) => seat !== ownIndex && partners.has(seat)))
}
