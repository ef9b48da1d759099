import { type ClusterMap, encodeClusterMap } from '@cassiopeia/protocol'

/** A voter's Raft log catches up in less time than this, even if an election comes first. */
const CATCH_UP_MS = 30_000

/**
 * A cluster map that a voter has taken from its Raft log, because no leader answered. The log may
 * end with changes that a later leader has overruled, and other nodes would then have another map
 * of the same epoch. Pure.
 *
 * While the map is in doubt, the node neither passes it on, nor applies other nodes' changes to it.
 * Only its own Raft log confirms the map. If the map is refuted, the node stops, and its next start
 * fetches the leader's map (`DirectoryCheck`).
 */
export class ProvisionalMap {
  state: 'doubted' | 'confirmed' | 'refuted' = 'doubted'
  /** When a peer first reported a later epoch. */
  private outdatedMs = Number.POSITIVE_INFINITY

  constructor(private readonly map: ClusterMap) {}

  /** @param isOwnRecovery Whether `--recover` has made the committed map from this one. */
  onDecided(decided: ClusterMap, isOwnRecovery: boolean): void {
    if (this.state !== 'doubted' || decided.epoch < this.map.epoch) return
    this.state = isOwnRecovery || isSameMap(decided, this.map) ? 'confirmed' : 'refuted'
  }

  onPeerEpoch(epoch: number, nowMs: number): void {
    if (epoch > this.map.epoch) this.outdatedMs = Math.min(this.outdatedMs, nowMs)
  }

  /** @param restingEpoch See `Authority.restingEpoch`. */
  tick(restingEpoch: number | null, nowMs: number): void {
    // A log that is applied to its end, and has not led to the map, was cut short by a leader.
    // A node that is no longer a voter gets no entries, and so never confirms the map.
    const isRefuted = restingEpoch !== null || nowMs >= this.outdatedMs + CATCH_UP_MS
    if (this.state === 'doubted' && isRefuted) this.state = 'refuted'
  }
}

export function isSameMap(a: ClusterMap, b: ClusterMap): boolean {
  return encodeClusterMap(a).equals(encodeClusterMap(b))
}
