/** Counters since the node started; reported by `status`. */
export class Counters {
  /** Clients that have connected and sent something, by either protocol. */
  connections = 0
  /** Client requests that were answered, with success or an error. */
  requests = 0
  reads = 0
  writes = 0
  hedges = 0
  /** Reads (slices) and writes (mutations) of several cells of a large collection. */
  slices = 0
  mutations = 0
  /** How often a slice was fetched from a replica, because the replica's hash differed. */
  sliceMismatches = 0
  /** How often a partition was marked for repair, because reads had passed many tombstones. */
  tombstonePiles = 0
  /** Cells that this node has accepted as a replica. */
  cellsTaken = 0
  readRepairs = 0
  /** Reads at QUORUM in the background, which check some of the reads at lower levels. */
  backgroundReads = 0
  /** Writes that needed a new stamp, above that of a newer version. */
  restamps = 0
  /** Plain writes and reads that collided with a SERIAL operation, and were redone at SERIAL. */
  serialWrites = 0
  serialReads = 0
  /** Atomic operations and transactions that were forwarded to a node in a home datacenter. */
  forwardedHome = 0
  /** Large collections that were found deleted, replaced or expired. */
  generationsEnded = 0
  /** Cells removed from such dead collections, and dead collections removed completely. */
  elementsRemoved = 0
  generationsRemoved = 0
  /** Cells of CQL tables that the sweep has read, removed, or written again with fewer entries. */
  rowCellsRead = 0
  rowCellsRemoved = 0
  rowCellsRewritten = 0
  /** Cells of dropped or truncated tables that the sweep has removed. */
  deadTableCells = 0
  /** How often the sweep has passed over a partition, and has asked repair to prove one. */
  sweepPasses = 0
  sweepProofsAsked = 0
  /** The time for which the sweep has worked, without its rests and its waits for other nodes. */
  sweepMs = 0
  timeouts = 0
  unavailables = 0
  overloads = 0
  /** Requests dropped because they arrived past their deadline. */
  expired = 0
  /** Requests refused by this node as a replica. */
  refusals = 0
  /**
   * Refusals that this node got as a coordinator, because the replicas of a partition had changed.
   */
  outdatedRequests = 0
  /** Requests that were restarted because the replicas of their partition had changed. */
  replans = 0
  /** Writes and hints that were refused because their stamps were below a repair cutoff. */
  fenceRefusals = 0
  /** Repair writes that were ignored, because all replicas had already agreed on data this old. */
  settledRepairs = 0
  /**
   * Comparisons of replicas that this node has led, and the partitions whose replicas were proven
   * equal (verified) or found to differ.
   */
  repairSessions = 0
  partitionsVerified = 0
  partitionsDiffered = 0
  /** The time that these comparisons have taken: without rests, but with waits for replicas. */
  repairMs = 0
  /** Those of `partitionsVerified` in which only cells newer than the last proof were compared. */
  partitionsVerifiedPartially = 0
  /** Keys that were copied because only some replicas had a cell above a comparison's cutoff. */
  keysOvertaken = 0
  /** Cells that all replicas had agreed on, but this node lacked until a full comparison. */
  cellsRestored = 0
  /** Cells and bytes that the comparisons led by this node have copied between replicas. */
  cellsRepaired = 0
  bytesRepaired = 0
  /**
   * Bytes that this node has copied from other nodes to become a replica of a partition, and the
   * partitions of which it has become, or ceased to be, a replica.
   */
  bytesMoved = 0
  partitionsJoined = 0
  partitionsLeft = 0
  /** How often repair has proven a partition's replicas equal up to a later stamp than before. */
  partitionsProven = 0
  /** Cells that were sent to this node, although all replicas had agreed that they do not exist. */
  lateArrivals = 0
  /** Hints that were kept for members that missed a write. */
  hintsKept = 0
  /** Hints whose target now has the write, through the hint or otherwise. */
  hintsReplayed = 0
  /** Hints that their target has refused for good. */
  hintsRefused = 0
  /** Hints that were dropped as too old. */
  hintsExpired = 0
  /** Hints that were dropped because a limit was reached, or the disk had failed. */
  hintsDropped = 0
  /** How often a part of a hint file could not be read. The number of hints in it is unknown. */
  hintsLost = 0
  /** Spans of traces that the trace collector has accepted, and spans that it will never get. */
  spansExported = 0
  spansDropped = 0
  /** The requests QUERY, PREPARE, EXECUTE and BATCH of CQL drivers. */
  cqlQueries = 0
  cqlPrepares = 0
  cqlExecutes = 0
  cqlBatches = 0

  snapshot(): Record<string, number> {
    return Object.fromEntries(Object.entries(this).map(([name, n]) => [name, Math.floor(n)]))
  }
}
