import { ConsistencyLevel } from '@cassiopeia/protocol'
import { type ClusterView, quorumOf, type Row } from '../topology/cluster-view'

/** How many partitions of the cluster can serve requests, as one node sees it. */
export interface PartitionStates {
  /** All replicas are live. */
  readonly whole: number
  /** Some replicas are not live, but a quorum is. */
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
  private view: ClusterView | undefined
  private live = ''

  statesOf(view: ClusterView): PartitionStates {
    const live = view.everyone.filter((seat) => view.isLive(seat)).join()
    if (this.states === undefined || this.view !== view || this.live !== live) {
      this.states = partitionStates(view)
      this.view = view
      this.live = live
    }
    return this.states
  }
}

function partitionStates(view: ClusterView): PartitionStates {
  const states = { whole: 0, degraded: 0, unavailable: 0 }
  // Many partitions share a row.
  const known = new Map<Row, keyof PartitionStates>()
  for (let partition = 0; partition < view.map.versions.length; partition += 1) {
    const row = view.rowOf(partition)
    // No keyspace uses this block.
    if (row.holders.length === 0) continue
    let state = known.get(row)
    if (state === undefined) {
      const isServed = quorumOf(row, ConsistencyLevel.QUORUM).present.isMet(
        view.liveAmong(row.readReplicas),
      )
      state = row.readReplicas.every((seat) => view.isLive(seat))
        ? 'whole'
        : isServed
          ? 'degraded'
          : 'unavailable'
      known.set(row, state)
    }
    states[state] += 1
  }
  return states
}
