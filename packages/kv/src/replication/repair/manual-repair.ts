import { invariant, type RepairProgress } from '@cassiopeia/protocol'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import type { Blocker } from './session-plan'

/** A repair that a user has started: its partitions, and its progress. */
export class ManualRepair {
  /** Counts of differing partitions, copied cells, copied bytes, and examined key versions. */
  differed = 0
  cells = 0
  bytes = 0
  examined = 0
  private readonly total: number
  private readonly pending: Set<number>
  private verified = 0
  private readonly failures = new Map<string, { node: string; reason: string; count: number }>()

  /**
   * @param isFull Whether to compare the cells that earlier repairs have proven equal, too.
   * @param run See `RepairParams.run`.
   */
  constructor(
    partitions: readonly number[],
    readonly isFull = false,
    readonly run = 0,
  ) {
    this.total = partitions.length
    this.pending = new Set(partitions)
  }

  get running(): boolean {
    return this.pending.size > 0
  }

  wants(partition: number): boolean {
    return this.pending.has(partition)
  }

  /**
   * Gives up the pending partitions outside `partitions`, the set that this node still leads. Those
   * of a purged keyspace have no replicas that could differ, so they count as verified.
   */
  keepOnly(partitions: ReadonlySet<number>, node: string, view: ClusterView): void {
    for (const partition of [...this.pending]) {
      if (partitions.has(partition)) continue
      const { holders, move } = view.rowOf(partition)
      const reason = move ? 'the partition is moving' : 'another node leads the partition now'
      const isPurged = holders.length === 0 && move === undefined
      this.done(partition, isPurged, isPurged ? [] : [{ node, reason }])
    }
  }

  done(partition: number, verified: boolean, blockers: readonly Blocker[]): void {
    if (!this.pending.delete(partition)) return
    if (verified) this.verified += 1
    for (const { node, reason } of blockers) {
      const key = `${node} ${reason}`
      const failure = this.failures.get(key) ?? { node, reason, count: 0 }
      failure.count += 1
      this.failures.set(key, failure)
    }
  }

  stop(): void {
    this.pending.clear()
  }

  progress(): RepairProgress {
    const { total, pending, verified, differed, cells, bytes, examined } = this
    invariant(verified + pending.size <= total, 'each partition of a repair is counted once')
    return {
      run: this.run,
      running: this.running,
      total,
      done: total - pending.size,
      verified,
      differed,
      cells,
      bytes,
      full: this.isFull,
      examined,
      failures: [...this.failures.values()].map(({ node, reason, count }) => ({
        partitions: count,
        node,
        reason,
      })),
    }
  }
}
