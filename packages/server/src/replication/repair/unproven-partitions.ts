/** A partition of a keyspace that may need a comparison. */
export interface Unproven {
  /** The time of the newest stamp that has arrived. A proof up to it ends the need. */
  newestMs: number
  /** When anti-entropy first saw the need, by the wall clock; 0 until then. */
  sinceMs: number
  /** The seat of the leader that was last reminded of it, and when, by the wall clock. */
  reminded?: { readonly leader: number; readonly atMs: number }
}

/**
 * The partitions of keyspaces other than 0 in which this replica may have cells that are not
 * proven. Only these are compared, so a keyspace costs no repair while it is not written.
 *
 * Replicas that differ are still found: a cell that one of them lacks is unproven at the others,
 * which remind the leader. The set is only in memory. After a start, it has all partitions with
 * cells.
 */
export class UnprovenPartitions {
  readonly entries = new Map<number, Unproven>()
  /** Rises whenever a partition is added. */
  timesAdded = 0

  add(partition: number, stampMs = 0): void {
    const known = this.entries.get(partition)
    if (known === undefined) {
      this.entries.set(partition, { newestMs: stampMs, sinceMs: 0 })
      this.timesAdded += 1
    } else if (stampMs > known.newestMs) known.newestMs = stampMs
  }

  delete(partition: number): void {
    this.entries.delete(partition)
  }
}
