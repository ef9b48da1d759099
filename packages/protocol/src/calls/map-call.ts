import type { ClusterMap } from '../cluster/cluster-map'

/**
 * The call 'map', which fetches the cluster map. The answer is null if the caller's map has the
 * same epoch as the node's. It is a `FullMapAnswer` if the cluster has replication schemes or
 * keyspaces. Otherwise it is the map, encoded in format 1.
 */
export interface MapParams {
  /** The epoch of the caller's map. */
  readonly epoch?: number
  /** A call without it is refused: it comes from an SDK that is too old. */
  readonly knowsDatacenters: true
  /** The caller's datacenter, followed by those that it may fail over to. */
  readonly datacenters?: readonly string[]
  /** Makes the node ask the Raft leader for the latest epoch, and wait briefly for that map. */
  readonly wantsLatest?: boolean
}

export interface FullMapAnswer extends Pick<ClusterMap, 'scheme' | 'keyspaces'> {
  /** The map with all members, encoded in format 1. */
  readonly map: Buffer
  /** Placement tables: that of the caller's datacenter, and the others unless they are huge. */
  readonly tables?: ClusterMap['tables']
  /** The datacenter of the node that answers. */
  readonly datacenter: string
  /** Datacenters that had members once. A client may still name them. */
  readonly formerDatacenters: readonly string[]
}
