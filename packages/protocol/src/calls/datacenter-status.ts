/** A datacenter as the answering node sees it. */
export interface DatacenterStatus {
  /** The name that its nodes have as `datacenter`. */
  readonly name: string
  /** How many replicas each key of the default keyspace should have there; 0 for none. */
  readonly factor: number
  /** Whether it should be a *home* of the default keyspace: one whose replicas decide QUORUM. */
  readonly isHome: boolean
  /** Whether the answering node is in it. */
  readonly isOwn: boolean
  /** How many members it has. */
  readonly members: number
  /** How many of them answer. */
  readonly membersAlive: number
  /**
   * Counts the partitions that the datacenter serves, in all keyspaces, by how many of their
   * replicas there are live: all, a majority, or fewer. A datacenter that is still receiving its
   * data serves only some partitions.
   */
  readonly partitions: {
    readonly whole: number
    readonly degraded: number
    readonly unavailable: number
  }
  /** The median response time of its live members in milliseconds; null if none was measured. */
  readonly latencyMs: number | null
  /** The size of the hints that the answering node keeps for the datacenter and its members. */
  readonly hintBytes: number
  /** The bytes that the answering node has sent there since it started; 0 if `isOwn`. */
  readonly sentBytes: number
  /** The bytes that the answering node has received from there; 0 if `isOwn`. */
  readonly receivedBytes: number
}
