import {
  type ConsistencyCode,
  ConsistencyLevel,
  isHomeIn,
  ReplicaQuorum,
  replicaBits,
  type Scheme,
} from '@cassiopeia/protocol'
import { type ClusterView, quorumOf, type Row } from '../../../cluster/topology/cluster-view'
import { seatsAmong } from '../../../cluster/topology/row-levels'

/** Which replicas of a row belong to its home. Replicas are bits in the order of `targets`. */

const { QUORUM, LOCAL_ONE, LOCAL_QUORUM, EACH_QUORUM, ALL } = ConsistencyLevel

/** Whether a datacenter serves its own LOCAL levels: it counts, and is not the home. */
export function countsOutside(scheme: Scheme | undefined, datacenter: string): boolean {
  return scheme?.some((each) => each.datacenter === datacenter && !each.isHome) ?? false
}

/**
 * Returns the replicas that take part in rounds: those that count for QUORUM, now or after the
 * move, and a node that is copying the partition in the home.
 */
export function electorsOf(view: ClusterView, row: Row): number {
  const { scheme, move, targets } = row
  const { replicas } = quorumOf(row, QUORUM).joint
  if (move === undefined || move.joiner < 0) return replicas
  const datacenter = view.datacenterOf(move.joiner)
  const joinsHome = isHomeIn(scheme, datacenter) && isHomeIn(move.scheme, datacenter)
  return joinsHome ? replicas | (1 << targets.indexOf(move.joiner)) : replicas
}

/** Whether a level promises anything among the clients of a datacenter outside the home. */
export function reachesOutside(level: ConsistencyCode): boolean {
  return level === LOCAL_QUORUM || level === LOCAL_ONE || level === EACH_QUORUM || level === ALL
}

/**
 * Returns the groups that a level requires outside the home; undefined if there are none. ALL
 * promises no more than EACH_QUORUM, so it gets the same groups.
 */
export function outsideQuorumOf(
  view: ClusterView,
  row: Row,
  level: ConsistencyCode,
): ReplicaQuorum | undefined {
  if (!reachesOutside(level)) return undefined
  const home = electorsOf(view, row)
  const { groups } = quorumOf(row, level === ALL ? EACH_QUORUM : level).joint
  const outside = groups.filter(({ replicas }) => replicas !== 0 && (replicas & home) === 0)
  return outside.length === 0 ? undefined : new ReplicaQuorum(outside)
}

/** Returns the same quorum with the bits that its replicas have among `seats`. */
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
