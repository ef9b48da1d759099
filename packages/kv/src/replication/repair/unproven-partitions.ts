export interface Unproven {
  /** The newest stamp's time. The entry is removed once repair has covered this time. */
  newestMs: number
  /** When background repair first saw this entry, by the wall clock; 0 until then. */
  sinceMs: number
  /** The repair leader that was last reminded of the partition, and when, by the wall clock. */
  reminded?: { readonly leader: number; readonly atMs: number }
}

/**
 * The partitions of keyspaces other than 0 in which this replica may have *unproven* cells: cells
 * that repair has not yet found on all replicas. Only these partitions are compared, so a keyspace
 * without writes costs no repair.
 *
 * Differences are still found: a cell that one replica lacks is unproven at the other replicas,
 * which remind the partition's repair leader. The set is only in memory. After a start, it holds
 * all partitions with cells.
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
