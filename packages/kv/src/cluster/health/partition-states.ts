import { ConsistencyLevel, quorum } from '@cassiopeia/protocol'
import { describeKeyShares } from '../members/plan/key-shares'
import { type ClusterView, quorumOf, type Row } from '../topology/cluster-view'

/** How many partitions of the cluster can serve requests, as one node sees it. */
export interface PartitionStates {
  /** All replicas are live. */
  readonly whole: number
  /** Some replicas are down, but a quorum is live (in the home datacenters, if there are any). */
  readonly degraded: number
  /** No quorum is live. */
  readonly unavailable: number
}

interface PartitionCount {
  readonly states: PartitionStates
  readonly unavailableKeys: string
}

/**
 * Caches the states of partitions as long as the same nodes are live, because counting is slow. In
 * a large cluster almost every partition has a replica set of its own. Counting 65,536 partitions
 * then takes about 20 ms, in which the node serves no requests.
 */
export class PartitionWatch {
  private count: PartitionCount | undefined
  private byDatacenter: ReadonlyMap<string, PartitionStates> | undefined
  private view: ClusterView | undefined
  private live = ''

  statesOf(view: ClusterView): PartitionStates {
    return this.countOf(view).states
  }

  /** Describes the keys in the unavailable partitions; empty if there are none. */
  unavailableKeysOf(view: ClusterView): string {
    return this.countOf(view).unavailableKeys
  }

  /**
   * For each datacenter, the states of its partitions, counting only its own replicas. Empty in a
   * cluster without datacenters.
   */
  statesByDatacenter(view: ClusterView): ReadonlyMap<string, PartitionStates> {
    this.forgetIfChanged(view)
    this.byDatacenter ??= view.hasDatacenters ? datacenterStates(view) : new Map()
    return this.byDatacenter
  }

  private countOf(view: ClusterView): PartitionCount {
    this.forgetIfChanged(view)
    this.count ??= countPartitions(view)
    return this.count
  }

  private forgetIfChanged(view: ClusterView): void {
    const live = view.everyone.filter((seat) => view.isLive(seat)).join()
    if (this.view === view && this.live === live) return
    this.count = undefined
    this.byDatacenter = undefined
    this.view = view
    this.live = live
  }
}

function countPartitions(view: ClusterView): PartitionCount {
  const states = { whole: 0, degraded: 0, unavailable: 0 }
  const shares = new Map<number, number>()
  for (const [row, partitions, keyspaces] of countRows(view)) {
    const live = view.liveAmong(row.readReplicas)
    const isServed = quorumOf(row, ConsistencyLevel.QUORUM).present.isMet(live)
    const isWhole = row.readReplicas.every((seat) => view.isLive(seat))
    states[isWhole ? 'whole' : isServed ? 'degraded' : 'unavailable'] +=
      partitions * keyspaces.length
    if (isWhole || isServed) continue
    for (const number of keyspaces) shares.set(number, (shares.get(number) ?? 0) + partitions)
  }
  return { states, unavailableKeys: shares.size === 0 ? '' : describeKeyShares(view.map, shares) }
}

function datacenterStates(view: ClusterView): ReadonlyMap<string, PartitionStates> {
  const all = new Map<string, Record<keyof PartitionStates, number>>()
  for (const [row, count, keyspaces] of countRows(view)) {
    const partitions = count * keyspaces.length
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

/** Yields each distinct replica set (`Row`), its partitions per keyspace, and those keyspaces. */
function* countRows(
  view: ClusterView,
): Iterable<[row: Row, partitions: number, keyspaces: readonly number[]]> {
  const size = view.table.partitionCount
  for (const numbers of view.blockGroups) {
    const counts = new Map<Row, number>()
    const first = numbers[0]! * size
    for (let partition = first; partition < first + size; partition += 1) {
      const row = view.rowOf(partition)
      counts.set(row, (counts.get(row) ?? 0) + 1)
    }
    for (const [row, partitions] of counts) yield [row, partitions, numbers]
  }
}
