import {
  type ConsistencyCode,
  ConsistencyLevel,
  ReplicaQuorum,
  type RowQuorum,
  replicaBits,
} from '@cassiopeia/protocol'
import { type ClusterView, quorumOf, type Row } from '../../../cluster/topology/cluster-view'

/**
 * The replicas that a Paxos round needs: those of QUORUM, with one exception.
 *
 * After the removal of exactly half of a partition's replicas, only a move can restore a majority.
 * But an open promise refuses the move's older cells, and only a round lifts it. So in the stage
 * 'joining', all remaining replicas together stand in for the majority.
 *
 * Paxos needs only that any two quorums overlap. The remaining replicas overlap every majority, so
 * this holds even if the removed nodes still serve a coordinator that has an old map.
 *
 * Use the result only with `isMet`. `isWitnessed` would forget the majorities of earlier rounds.
 *
 * Rejected: letting the copies pass the promise. A read could then return a copied cell, and the
 * promised round could still overwrite it with a result that had not seen it.
 *
 * @see Howard, Malkhi and Spiegelman, "Flexible Paxos: Quorum Intersection Revisited".
 */
export function roundQuorumOf(view: ClusterView, row: Row, level: ConsistencyCode): RowQuorum {
  const usual = quorumOf(row, level)
  if (row.move?.stage !== 'joining' || level !== ConsistencyLevel.QUORUM) return usual
  const members = replicaBits(row.targets, (seat) => view.memberAt(seat) !== undefined)
  if (usual.joint.isMet(members)) return usual
  const present = amongRemaining(usual.present, members)
  const next = amongRemaining(usual.next, members)
  return { ...usual, present, next, joint: new ReplicaQuorum([...present.groups, ...next.groups]) }
}

/** @param majority Has one group. It is returned unchanged unless exactly half of it is removed. */
function amongRemaining(majority: ReplicaQuorum, members: number): ReplicaQuorum {
  const replicas = majority.replicas & members
  const isHalved =
    replicas !== majority.replicas && !majority.isMet(members) && majority.isWitnessed(members)
  return isHalved ? new ReplicaQuorum([{ replicas, required: majority.count(members) }]) : majority
}
