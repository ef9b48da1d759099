import type { SimulatedCluster } from '@cassiopeia/server'
import { type Internal, insideOf } from '../../../../../test/inside'

export type { Internal }

export function partsOf(cluster: { node(index: number): unknown }, node: number): Internal {
  return insideOf(cluster.node(node) as Internal)
}

/** Returns the node to which the others forward the changes of contended keys of keyspace 0. */
export function meetingNodeIn(cluster: SimulatedCluster): number {
  return cluster.contactPoints.findIndex(
    (_, node) => partsOf(cluster, node).serial.forwarder.meetingNodeFor({ keys: [] }) === undefined,
  )
}

/** Makes a node forward all Redis commands to the meeting node. */
export function forwardAllAt(cluster: SimulatedCluster, node: number): void {
  partsOf(cluster, node).serial.isContended = () => true
}

/** Writes the same under several keys at once, through a node. */
export function writeAll(parts: Internal, keys: readonly string[]): Promise<unknown> {
  const value = { bytes: Buffer.from('new'), kind: 1, expiryMs: 0 }
  const program = (view: Internal) => {
    for (const key of keys) view.change(Buffer.from(key), value)
    return 'done'
  }
  const names = keys.map((key) => Buffer.from(key))
  return parts.transactions.run(program, names, parts.time.refresh() + 5_000)
}
