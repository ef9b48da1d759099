import type { ClusterView } from '../topology/cluster-view'

/** The distances on the ring are the powers of this number. */
const RING_BASE = 2

/**
 * The seats of the members to which a node keeps its links open. Two nodes with the same map are
 * each other's partners, or neither is. Partners are:
 *
 * - the members that share a partition with it. With 4,096 partitions and three replicas these are
 *   at most about 100, and fewer in larger clusters;
 * - the members at the distances 1, 2, 4 and so on, both ways round the ring of seats. So heartbeats
 *   reach all nodes in few hops, also those without data, or with one replica of each key.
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
