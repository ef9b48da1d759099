import { keyspaceAt } from '@cassiopeia/protocol'
import { workerOf } from '../../cluster/members/rebalance/handover'
import type { ClusterView, Row } from '../../cluster/topology/cluster-view'
import { hasSameVersions } from '../../cluster/topology/keyspace-blocks'

/**
 * This node's next step for a partition whose replicas have changed (see `mover.ts`):
 *
 * - `empty`: the node no longer holds the partition, and deletes it.
 * - `open`: the node joins the partition. It deletes its old data, takes over the repair cutoff of
 *   the other replicas, and then accepts writes.
 * - `enter`: the node holds the partition immediately, because no other replica is left.
 * - `copy`: the node fetches the cells of the other replicas.
 * - `prove`: the node runs a full repair, before another datacenter begins to count for quorums.
 * - `compare`: the node compares its cells with those of the other replicas.
 * - `report`: the node reports that the move is ready for its next stage.
 */
export type PartitionWork = 'empty' | 'open' | 'enter' | 'copy' | 'prove' | 'compare' | 'report'

/** The work for one version of a row: a partition's entry in the cluster map. */
export interface PartitionTask {
  readonly partition: number
  readonly row: Row
  work: PartitionWork
  /** The task was created when this node started, not by a change of the map. */
  readonly isFromStart: boolean
  failures: number
}

export interface LocalPartitions {
  /** Partitions that are closed to writes. */
  readonly closed: Set<number>
  /** Whether this node has emptied and opened the partition: see `RepairState.hasJoined`. */
  hasJoined(partition: number): boolean
  /** The row's version when this node opened the partition: see `RepairState.fillVersionOf`. */
  fillVersionOf(partition: number): number | undefined
}

/** The rows that need work from this node while replicas move. */
export class MovingPartitions {
  view: ClusterView | undefined
  private readonly tasks = new Map<number, PartitionTask>()

  constructor(private readonly local: LocalPartitions) {}

  get size(): number {
    return this.tasks.size
  }

  /** Uses this cluster map from now on. @returns whether there is new work. */
  update(view: ClusterView): boolean {
    const before = this.view
    this.view = view
    // The partitions of a newly founded cluster have never been on other nodes.
    if (before === undefined && view.map.epoch === 1) return false
    let isNew = false
    for (const partition of this.changedPartitions(before, view)) {
      if (before !== undefined && !this.concerns(partition, before, view)) continue
      const row = view.rowOf(partition)
      const work = this.workFor(view.ownIndex, partition, row)
      const { closed } = this.local
      if (work === 'empty' || work === 'open') closed.add(partition)
      if (work === undefined) this.tasks.delete(partition)
      else {
        const isFromStart = before === undefined
        this.tasks.set(partition, { partition, row, work, isFromStart, failures: 0 })
      }
      isNew ||= work !== undefined
    }
    return isNew
  }

  /**
   * The partitions whose rows have changed. A keyspace that was created or purged needs no move,
   * because `BlockKeeper` empties its partitions. So the partitions of such a keyspace are left
   * out, unless they are moving or have unfinished work.
   */
  private changedPartitions(before: ClusterView | undefined, now: ClusterView): number[] {
    const { versions } = now.map
    const known = before?.map.versions
    const size = now.table.partitionCount
    const { closed } = this.local
    const changed: number[] = []
    for (let first = 0; first < Math.max(versions.length, known?.length ?? 0); first += size) {
      const id = keyspaceAt(now.map, first / size)?.id
      const wasId = before === undefined ? id : keyspaceAt(before.map, first / size)?.id
      const isKept = first === 0 || (id !== undefined && id === wasId)
      // A created or purged keyspace is skipped only if nothing moves at all: this node may have
      // missed the maps in which a new keyspace's rows began to move.
      if (!isKept && closed.size + this.tasks.size + now.map.rows.size === 0) continue
      if (before !== undefined && hasSameVersions(before.map, now.map, first, size)) continue
      for (let partition = first; partition < first + size; partition += 1) {
        if (known?.[partition] === versions[partition]) continue
        const hasWork =
          isKept ||
          closed.has(partition) ||
          this.tasks.has(partition) ||
          now.map.rows.has(partition)
        if (hasWork) changed.push(partition)
      }
    }
    return changed
  }

  /** Whether the task still has to be done. It is obsolete once its row has changed. */
  isCurrent(task: PartitionTask): boolean {
    return this.tasks.get(task.partition) === task
  }

  /** Up to `max` tasks whose next step is `work`, sorted by partition. */
  waiting(work: PartitionWork, max = Number.POSITIVE_INFINITY): PartitionTask[] {
    const found: PartitionTask[] = []
    for (const task of this.tasks.values()) {
      if (task.work !== work) continue
      found.push(task)
      if (found.length >= max) break
    }
    return found.sort((a, b) => a.partition - b.partition)
  }

  end(task: PartitionTask): void {
    if (this.isCurrent(task)) this.tasks.delete(task.partition)
  }

  /**
   * Whether this node is a replica of the partition in either map. After a start there is no
   * earlier map, so `update` skips this test and checks every partition.
   */
  private concerns(partition: number, before: ClusterView, now: ClusterView): boolean {
    if (this.local.closed.has(partition)) return true
    const own = now.ownIndex
    return [before, now].some((view) => view.rowOf(partition).targets.includes(own))
  }

  private workFor(own: number, partition: number, row: Row): PartitionWork | undefined {
    const { holders, move } = row
    if (move !== undefined && move.joiner === own) {
      const { local } = this
      if (move.stage === 'copying') {
        // A partition that was opened under this version of the row is not emptied again: a report
        // from before a restart may already have made this node a holder.
        const isOpen =
          local.fillVersionOf(partition) === row.version && !local.closed.has(partition)
        return isOpen ? 'copy' : 'open'
      }
      // The partition was opened in the copying stage, and must not be emptied again, unless
      // opening it was interrupted.
      return local.hasJoined(partition) && !local.closed.has(partition) ? 'compare' : 'open'
    }
    if (!holders.includes(own)) return 'empty'
    // This node is a holder, but the partition is closed: emptying it may be under way.
    if (this.local.closed.has(partition)) return 'enter'
    if (move === undefined || move.joiner >= 0 || move.leaver === own) return undefined
    if (move.stage === 'joining') return 'compare'
    return move.leaver < 0 ? 'prove' : 'report'
  }
}

/** Whether this node is the one that carries out a row's move: see `workerOf`. */
export function leadsMove(view: ClusterView, row: Row): boolean {
  return workerOf(row, (seat) => view.isLive(seat), row.sites?.of) === view.ownIndex
}

/**
 * Whether a replica of one of these partitions is down. Then the move must not wait until this node
 * is less busy.
 */
export function isUrgent(view: ClusterView, tasks: readonly PartitionTask[]): boolean {
  return tasks.some(({ row }) => row.holders.some((seat) => !view.isLive(seat)))
}
