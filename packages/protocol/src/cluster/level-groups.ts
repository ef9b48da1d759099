import {
  type ConsistencyCode,
  ConsistencyLevel,
  quorum,
  requiredReplicas,
} from './consistency-level'
import { homeFactor, type Scheme } from './scheme'

/** A subset of an operation's replicas, one bit for each, and how many of them must agree. */
export interface ReplicaGroup {
  readonly replicas: number
  /** May exceed the number of replicas in the group. The requirement then cannot be met. */
  readonly required: number
}

/** The holders of a partition (the nodes with a replica), either before or after it moves. */
export interface CountingReplicas {
  /** All holders, as bits. */
  readonly holders: number
  readonly factor: number
  readonly scheme: Scheme | undefined
  /** The replicas in a datacenter, as bits. */
  readonly bitsIn: (datacenter: string) => number
}

/**
 * Returns the groups of holders in which a consistency level requires answers.
 *
 * A scheme sets the number of replicas in each datacenter. Without a scheme, all holders are one
 * group. With a scheme, some datacenters form the *home*, which decides on QUORUM. The levels get
 * their guarantees from these overlaps:
 *
 * 1. Two QUORUMs are majorities of the same group, the home.
 * 2. Two LOCAL_QUORUMs of one datacenter are majorities of the same group.
 * 3. EACH_QUORUM contains a majority of each datacenter, so it overlaps every LOCAL_QUORUM outside
 *    the home. Majorities of all home datacenters add up to a majority of the home, so it overlaps
 *    every QUORUM too.
 *
 * For a coordinator in the home, LOCAL_QUORUM means QUORUM, even if the home has several
 * datacenters. The reason is that replicas in the home also store undecided Paxos proposals, and
 * only a majority of the whole home can tell these from decided cells. A coordinator whose
 * datacenter is not in the scheme uses the home as its local datacenter.
 *
 * @param own The datacenter of the coordinator.
 */
export function levelGroups(
  { holders, factor, scheme, bitsIn }: CountingReplicas,
  level: ConsistencyCode,
  own: string | undefined,
): ReplicaGroup[] {
  if (scheme === undefined)
    return [{ replicas: holders, required: requiredReplicas(level, factor) }]
  const holdersIn = (parts: Scheme): number =>
    parts.reduce((bits, { datacenter }) => bits | bitsIn(datacenter), 0) & holders
  const home = holdersIn(scheme.filter(({ isHome }) => isHome))
  const homeMajority = { replicas: home, required: quorum(homeFactor(scheme)) }
  const local = scheme.find(({ datacenter }) => datacenter === own)
  switch (level) {
    case ConsistencyLevel.QUORUM:
      return [homeMajority]
    case ConsistencyLevel.LOCAL_ONE:
      return [{ replicas: local === undefined ? home : holdersIn([local]), required: 1 }]
    case ConsistencyLevel.LOCAL_QUORUM:
      if (local === undefined || local.isHome) return [homeMajority]
      return [{ replicas: holdersIn([local]), required: quorum(local.factor) }]
    case ConsistencyLevel.EACH_QUORUM:
    case ConsistencyLevel.ALL:
      return scheme.map((part) => ({
        replicas: holdersIn([part]),
        required: requiredReplicas(level, part.factor),
      }))
    default:
      return [{ replicas: holdersIn(scheme), required: level }]
  }
}
