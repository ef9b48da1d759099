import { ConsistencyLevel, quorum } from '@cassiopeia/protocol'
import { type ClusterView, quorumOf, type Row } from '../topology/cluster-view'

/** How many partitions of the cluster can serve requests, as one node sees it. */
export interface PartitionStates {
  /** All replicas are live. */
  readonly whole: number
  /** Some replicas are not live, but a quorum is. With datacenters, that is the home's. */
  readonly degraded: number
  /** No quorum is live. */
  readonly unavailable: number
}

/**
 * Caches the states of partitions as long as the same nodes are live. In a large cluster almost
 * every partition has different replicas. Counting 65,536 of them takes about 20 ms, in which the
 * node serves no requests.
 */
export class PartitionWatch {
  private states: PartitionStates | undefined
  private byDatacenter: ReadonlyMap<string, PartitionStates> | undefined
  private view: ClusterView | undefined
  private live = ''

  statesOf(view: ClusterView): PartitionStates {
    this.forgetIfChanged(view)
    this.states ??= partitionStates(view)
    return this.states
  }

  /**
   * The states of the partitions for which each datacenter counts, by its own replicas alone. Empty
   * in a cluster without datacenters.
   */
  statesByDatacenter(view: ClusterView): ReadonlyMap<string, PartitionStates> {
    this.forgetIfChanged(view)
    this.byDatacenter ??= view.hasDatacenters ? datacenterStates(view) : new Map()
    return this.byDatacenter
  }

  private forgetIfChanged(view: ClusterView): void {
    const live = view.everyone.filter((seat) => view.isLive(seat)).join()
    if (this.view === view && this.live === live) return
    this.states = undefined
    this.byDatacenter = undefined
    this.view = view
    this.live = live
  }
}

function partitionStates(view: ClusterView): PartitionStates {
  const states = { whole: 0, degraded: 0, unavailable: 0 }
  for (const [row, partitions] of countRows(view)) {
    const live = view.liveAmong(row.readReplicas)
    const isServed = quorumOf(row, ConsistencyLevel.QUORUM).present.isMet(live)
    const isWhole = row.readReplicas.every((seat) => view.isLive(seat))
    states[isWhole ? 'whole' : isServed ? 'degraded' : 'unavailable'] += partitions
  }
  return states
}

function datacenterStates(view: ClusterView): ReadonlyMap<string, PartitionStates> {
  const all = new Map<string, Record<keyof PartitionStates, number>>()
  for (const [row, partitions] of countRows(view)) {
    for (const { datacenter, factor } of row.scheme ?? []) {
      const seats = row.holders.filter((seat) => view.datacenterOf(seat) === datacenter)
      const live = seats.filter((seat) => view.isLive(seat)).length
      const states = all.get(datacenter) ?? { whole: 0, degraded: 0, unavailable: 0 }
      const isServed = live >= quorum(factor)
      states[!isServed ? 'unavailable' : live < seats.length ? 'degraded' : 'whole'] += partitions
      all.set(datacenter, states)
    }
  }
  return all
}

/** How many partitions share each row. Those that no keyspace uses are left out. */
function countRows(view: ClusterView): ReadonlyMap<Row, number> {
  const counts = new Map<Row, number>()
  const size = view.table.partitionCount
  for (const numbers of view.blockGroups) {
    const first = numbers[0]! * size
    for (let partition = first; partition < first + size; partition += 1) {
      const row = view.rowOf(partition)
      counts.set(row, (counts.get(row) ?? 0) + numbers.length)
    }
  }
  return counts
}
