import type { ClusterMap } from '../cluster/cluster-map'

/**
 * The call 'map'. The answer is null if the caller has the node's epoch. Otherwise it is a map of
 * format 1 or, for a caller with `knowsDatacenters` in a cluster with schemes or keyspaces, a
 * `FullMapAnswer`. Nodes of earlier releases read only `epoch`.
 */
export interface MapParams {
  /** The epoch of the caller's map. */
  readonly epoch?: number
  readonly knowsDatacenters?: boolean
  /** The caller's datacenter, followed by those that it may fail over to. */
  readonly datacenters?: readonly string[]
  /** The node first asks the Raft leader for the latest epoch, and waits briefly for that map. */
  readonly wantsLatest?: boolean
}

export interface FullMapAnswer extends Pick<ClusterMap, 'scheme' | 'keyspaces'> {
  /** Format 1, with all members. */
  readonly map: Buffer
  /** The placement table of the caller's datacenter, and the others' unless they are very large. */
  readonly tables?: ClusterMap['tables']
  /** The datacenter of the node that answers. */
  readonly datacenter: string
  /** Datacenters that had members once. A client may still name them. */
  readonly formerDatacenters: readonly string[]
}
