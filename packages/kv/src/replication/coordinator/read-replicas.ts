import { type ConsistencyCode, ReplicaOutcome, type ReplicaQuorum } from '@cassiopeia/protocol'
import { type ClusterView, quorumOf, type Row } from '../../cluster/topology/cluster-view'
import { remoteReplicasOf } from '../../cluster/topology/row-levels'
import type { ReadOperation, SliceOperation } from './operation'
import { isIn } from './read-core'

/** Chooses the replicas that a read asks. */

type VotingOperation = ReadOperation | SliceOperation

/** This node's bit in a bit set of replicas. If a read asks this node, it is replica 0. */
export const OWN_REPLICA = 1

/** Multiplies the latency of a replica in another datacenter, so that it is chosen last. */
const REMOTE_FACTOR = 1e6

/**
 * Chooses a live replica to ask, other than this node. The replicas take turns, but a replica whose
 * expected delay is at most half of another's is preferred. Replicas in this node's datacenter come
 * first. Returns -1 if there is none.
 *
 * @param wanted The replicas to choose from, as bits.
 */
export function chooseRemote(read: VotingOperation, wanted: number): number {
  const { core, members, view, sequence, quorum, remote } = read
  let chosen = -1
  let chosenMs = 0
  for (let i = 0; i < members.length; i += 1) {
    const replica = (sequence + i) % members.length
    const member = members[replica]!
    if (!isIn(wanted, replica)) continue
    if (member === view.ownIndex || !core.isUnasked(replica) || !view.isLive(member)) continue
    // A replica that is giving the partition away comes last: it is not in the new quorum.
    const isLeaving = (quorum.leaving & (1 << replica)) !== 0
    let latencyMs = isLeaving ? Number.MAX_VALUE : view.peers[member]!.delayMs
    if (!isLeaving && isIn(remote, replica)) latencyMs = (latencyMs + 1) * REMOTE_FACTOR
    if (chosen >= 0 && latencyMs * 2 > chosenMs) continue
    chosen = replica
    chosenMs = latencyMs
  }
  return chosen
}

/**
 * Chooses a live replica for read repair; -1 if there is none. Replicas in this node's datacenter
 * come first, and among them those that are not slow.
 *
 * @param agreed The replicas that hold the newest cells or are expected to, as bits.
 */
export function chooseRepaired(read: VotingOperation, agreed: number, tried = 0): number {
  const { core, members, view, quorum, remote } = read
  const wanted = quorum.joint.lacking(agreed) & ~tried
  let chosen = -1
  for (let replica = 0; replica < members.length; replica += 1) {
    if (!isIn(wanted, replica) || !core.mayRepair(replica)) continue
    if (!view.isLive(members[replica]!)) continue
    const isRemote = isIn(remote, replica)
    if (!isRemote && !view.isSlow(members[replica]!)) return replica
    if (chosen < 0 || (!isRemote && isIn(remote, chosen))) chosen = replica
  }
  return chosen
}

/** Whether a replica that has refused a repair in this way would refuse the next one too. */
export function isLastingRefusal(outcome: number): boolean {
  const { diskFull, storage, stampAhead } = ReplicaOutcome
  return outcome === diskFull || outcome === storage || outcome === stampAhead
}

/**
 * Decides whether a read whose repair has failed begins again, without the votes of the replicas
 * that hold the newest cells. Otherwise a failed write that only a minority could store would keep
 * its key from being read.
 *
 * The new vote is as safe as the first: the read could have asked these replicas from the start. If
 * a write or a read at an overlapping level has confirmed the cells, one of them has the cells.
 *
 * @param holders The replicas that hold the newest cells, as bits.
 * @param earlier The replicas that stay excluded.
 * @returns the replicas to exclude from the vote, as bits; 0 if the read must fail. The set grows
 * each time, so a read begins again at most once for each replica.
 */
export function excludedAfterRepair(
  read: VotingOperation,
  holders: number,
  earlier: number = read.core.excluded,
): number {
  const { core, members, view, quorum } = read
  const excluded = earlier | holders
  if (!core.isRepairRefused || core.isOutdated || excluded === earlier) return 0
  return quorum.present.isMet(view.liveAmong(members) & ~excluded) ? excluded : 0
}

/**
 * Returns the seats (node numbers in the cluster map) of just enough replicas for a quorum.
 * Replicas in this node's datacenter come first, in the order of `readReplicas`, unless they take
 * more than twice as long as usual. The others follow, nearest first.
 *
 * @param usable The replicas to choose from, as bits. Together they must meet the quorum.
 */
export function chooseNearest(
  view: ClusterView,
  { readReplicas }: Row,
  quorum: ReplicaQuorum,
  usable: number,
): number[] {
  const order = [...readReplicas.keys()].filter((replica) => isIn(usable, replica))
  const distances = readReplicas.map((seat) => {
    const peer = view.peers[seat]
    if (peer === undefined) return 0
    return view.isRemote(seat) ? (peer.delayMs + 1) * REMOTE_FACTOR : peer.unusualMs
  })
  order.sort((a, b) => distances[a]! - distances[b]!)
  const seats: number[] = []
  let chosen = 0
  for (const replica of order) {
    if (!isIn(quorum.lacking(chosen), replica)) continue
    chosen |= 1 << replica
    seats.push(readReplicas[replica]!)
  }
  return seats
}

/**
 * Asks further replicas (a hedge) when replicas of other datacenters are late. A whole datacenter
 * may be cut off, so this function asks enough replicas to do without all late ones. It prefers
 * datacenters with no late replica.
 *
 * @param voted The replicas that have voted, or will do so without delay.
 * @param ask Asks one of the `wanted` replicas, and returns false if there is none.
 * @returns whether any replica was asked.
 */
export function hedgeRemote(
  { core, view, row, quorum, remote }: VotingOperation,
  voted: number,
  ask: (wanted: number) => boolean,
): boolean {
  const late = core.pending & remote
  if (late === 0) return false
  let inLateDatacenters = 0
  for (const replicas of remoteReplicasOf(view, row).byDatacenter.values()) {
    if ((replicas & late) !== 0) inLateDatacenters |= replicas
  }
  for (let hasAsked = false; ; hasAsked = true) {
    const wanted = quorum.present.lacking(voted | (core.pending & ~late))
    if (!ask(wanted & ~inLateDatacenters) && !ask(wanted)) return hasAsked
  }
}

/** Whether this node's own replica takes part in the read, by casting a vote. */
export function holdsReplica({ core, members, view, quorum }: VotingOperation): boolean {
  if (members[0] !== view.ownIndex || (quorum.present.replicas & OWN_REPLICA) === 0) return false
  if ((quorum.leaving & OWN_REPLICA) === 0) return true
  // This node is giving the partition away, so its vote does not count for the new quorum. The vote
  // is used only if the other live replicas are too few.
  return !quorum.present.isMet(view.liveAmong(members) & ~OWN_REPLICA & ~core.excluded)
}

/** Whether this node's own vote is enough for a read. */
export function isLocalRead(view: ClusterView, row: Row, level: ConsistencyCode): boolean {
  // In a move's joint stage, the vote must also be enough for the next replicas.
  return row.readReplicas[0] === view.ownIndex && quorumOf(row, level).joint.isMet(OWN_REPLICA)
}

export function slowestAsked(read: VotingOperation): number {
  const { core, members, view } = read
  let slowestMs = 0
  for (let replica = 0; replica < members.length; replica += 1) {
    const peer = view.peers[members[replica]!]
    if (peer !== undefined && core.isPending(replica)) {
      slowestMs = Math.max(slowestMs, peer.latencyMs)
    }
  }
  return slowestMs
}

/** A read hedges after this many times the usual latency of the replicas that it has asked. */
const HEDGE_FACTOR = 4
/** No read hedges before this many times the usual latency, even if `hedgeMaxMs` is lower. */
const HEDGE_FACTOR_MIN = 2

/**
 * Returns how long a read waits for the replicas that it has asked, before it asks another one.
 * `hedgeMaxMs` is meant for replicas nearby, so the delay for a distant replica may exceed it.
 *
 * @param usualMs The usual latency of the slowest replica that was asked.
 */
export function hedgeDelay(
  usualMs: number,
  { hedgeMinMs, hedgeMaxMs }: { readonly hedgeMinMs: number; readonly hedgeMaxMs: number },
): number {
  const delayMs = Math.min(Math.max(usualMs * HEDGE_FACTOR, hedgeMinMs), hedgeMaxMs)
  return Math.max(delayMs, usualMs * HEDGE_FACTOR_MIN)
}
