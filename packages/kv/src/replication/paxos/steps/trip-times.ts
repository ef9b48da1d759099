import { LatencyEstimate, type ReplicaQuorum } from '@cassiopeia/protocol'
import type { PeerLink } from '../../../base/transport/peer-link'
import type { ClusterView } from '../../../cluster/topology/cluster-view'

/** Caps a measured round trip. No link on earth is this slow, so the node must have been stuck. */
const TRIP_MS_MAX = 1_000

/**
 * Measures this node's round trips to replicas in other datacenters, so that the waits of Paxos
 * rounds can scale with them. A round trip within the datacenter counts as 0.
 */
export class TripTimes {
  private readonly estimates = new WeakMap<PeerLink, LatencyEstimate>()

  estimateOf(peer: PeerLink): LatencyEstimate {
    const estimate = this.estimates.get(peer) ?? new LatencyEstimate()
    this.estimates.set(peer, estimate)
    return estimate
  }

  /** The usual round trip to a member. 0 if it has not been measured. */
  tripMs(view: ClusterView, seat: number): number {
    const peer = view.peers[seat]
    if (peer === undefined || !view.isRemote(seat)) return 0
    return Math.min(TRIP_MS_MAX, this.estimates.get(peer)?.usualMs || peer.latencyMs)
  }

  /** The usual time until enough of the live replicas have answered. */
  quorumMs(view: ClusterView, seats: readonly number[], quorum: ReplicaQuorum): number {
    const live = seats.flatMap((seat, replica) =>
      view.isLive(seat) ? [{ replica, ms: this.tripMs(view, seat) }] : [],
    )
    let answered = 0
    for (const { replica, ms } of live.sort((a, b) => a.ms - b.ms)) {
      answered |= 1 << replica
      if (quorum.isMet(answered)) return ms
    }
    return 0
  }

  /** The usual round trip to the farthest member. */
  longestMs(view: ClusterView): number {
    return view.everyone.reduce((ms, seat) => Math.max(ms, this.tripMs(view, seat)), 0)
  }
}
