import {
  type ConsistencyCode,
  ConsistencyLevel,
  isHomeIn,
  ReplicaQuorum,
  replicaBits,
  rowQuorum,
  type Scheme,
} from '@cassiopeia/protocol'
import { type ClusterView, quorumOf, type Row } from '../../../cluster/topology/cluster-view'
import { seatsAmong } from '../../../cluster/topology/row-levels'

/**
 * Tells which replicas of a partition belong to its home, the datacenters that run Paxos. Sets of
 * replicas are bit masks over `Row.targets`.
 */

const { QUORUM, LOCAL_ONE, LOCAL_QUORUM, EACH_QUORUM, ALL } = ConsistencyLevel

/** Whether a datacenter is outside the home, and has replicas for its clients' LOCAL levels. */
export function countsOutside(scheme: Scheme | undefined, datacenter: string): boolean {
  return scheme?.some((each) => each.datacenter === datacenter && !each.isHome) ?? false
}

/**
 * Returns the replicas that take part in Paxos rounds. These are the replicas that count for
 * QUORUM, now or after the partition's move, and any home node that is copying the partition.
 */
export function acceptorsOf(view: ClusterView, row: Row): number {
  const { scheme, move, targets } = row
  const { replicas } = quorumOf(row, QUORUM).joint
  if (move === undefined || move.joiner < 0) return replicas
  const datacenter = view.datacenterOf(move.joiner)
  const joinsHome = isHomeIn(scheme, datacenter) && isHomeIn(move.scheme, datacenter)
  return joinsHome ? replicas | (1 << targets.indexOf(move.joiner)) : replicas
}

/** Whether a consistency level gives guarantees to clients outside the home. */
export function reachesOutside(level: ConsistencyCode): boolean {
  return level === LOCAL_QUORUM || level === LOCAL_ONE || level === EACH_QUORUM || level === ALL
}

/**
 * Returns the part of a level's quorum that lies outside the home; undefined if there is none. ALL
 * guarantees no more than EACH_QUORUM, so it is treated as that.
 * @param datacenter The client's datacenter, which the LOCAL levels refer to.
 */
export function outsideQuorumOf(
  view: ClusterView,
  row: Row,
  level: ConsistencyCode,
  datacenter: string = view.ownDatacenter,
): ReplicaQuorum | undefined {
  if (!reachesOutside(level)) return undefined
  const home = acceptorsOf(view, row)
  const wanted = level === ALL ? EACH_QUORUM : level
  const { groups } = (
    datacenter === view.ownDatacenter
      ? quorumOf(row, wanted)
      : rowQuorum(row, row.targets, wanted, { own: datacenter, of: (at) => view.datacenterOf(at) })
  ).joint
  const outside = groups.filter(({ replicas }) => replicas !== 0 && (replicas & home) === 0)
  return outside.length === 0 ? undefined : new ReplicaQuorum(outside)
}

/** Returns the same quorum, with its bit masks over `seats` instead of `row.targets`. */
export function quorumAmong(
  row: Row,
  { groups }: ReplicaQuorum,
  seats: readonly number[],
): ReplicaQuorum {
  return new ReplicaQuorum(
    groups.map(({ replicas, required }) => {
      const members = seatsAmong(row, replicas)
      return { replicas: replicaBits(seats, (seat) => members.includes(seat)), required }
    }),
  )
}
