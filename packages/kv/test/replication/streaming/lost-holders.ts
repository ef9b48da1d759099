import { partitionOfKey } from '@cassiopeia/placement'
import { CELL_STAMP_AT } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import type { Row } from '../../../src/cluster/topology/cluster-view'

export const PARTITION_BITS = 10

/** A copy of the cell, as a round at this time would propose it. */
export function proposedAt(cell: Buffer, ms: number): Buffer {
  const later = Buffer.from(cell)
  later.writeUIntBE(Math.floor(ms), CELL_STAMP_AT, 6)
  return later
}

export function partitionOf(name: string): number {
  return partitionOfKey(Buffer.from(name), PARTITION_BITS)
}

export function rowOf(cluster: SimulatedCluster, name: string): Row {
  return cluster.node(0).context.view.rowOf(partitionOf(name))
}

export function nodesOf(cluster: SimulatedCluster, seats: readonly number[]): number[] {
  const { view } = cluster.node(0).context
  return seats.map((seat) => cluster.contactPoints.indexOf(view.addressOf(seat)))
}

export function holdersOf(cluster: SimulatedCluster, name: string): number[] {
  return nodesOf(cluster, rowOf(cluster, name).holders)
}
