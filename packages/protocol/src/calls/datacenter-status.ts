/** A datacenter as the answering node sees it. */
export interface DatacenterStatus {
  /** The name that its nodes have as `datacenter`. */
  readonly name: string
  /** How many replicas each key of the default keyspace should have there; 0 for none. */
  readonly factor: number
  /** Whether it should be a home datacenter of the default keyspace, which decides on QUORUM. */
  readonly isHome: boolean
  /** Whether the answering node is in it. */
  readonly isOwn: boolean
  /** How many members it has. */
  readonly members: number
  /** How many of them answer. */
  readonly membersAlive: number
  /**
   * The partitions of all keyspaces that the datacenter serves, by how many of their replicas there
   * are live: all, a majority, or fewer. While the datacenter is being filled, it serves only some
   * partitions.
   */
  readonly partitions: {
    readonly whole: number
    readonly degraded: number
    readonly unavailable: number
  }
  /** The median response time of its live members in milliseconds; null if none was measured. */
  readonly latencyMs: number | null
  /** The size of the hints that the answering node keeps for it and for its members. */
  readonly hintBytes: number
  /** The bytes that the answering node has sent there since it started; 0 for its own. */
  readonly sentBytes: number
  /** The bytes that it has received from there; 0 for its own. */
  readonly receivedBytes: number
}
