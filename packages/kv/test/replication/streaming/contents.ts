import { partitionOf } from '@cassiopeia/placement'
import { cellKey, cellValue, isTombstone, keyHash } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import type { CellStore } from '@cassiopeia/storage'
import { insideOf } from '../../../../../test/inside'

export function storeOf(cluster: SimulatedCluster, node: number): CellStore {
  return insideOf(cluster.node(node)).store
}

/** What a node itself holds: key to value, null for a tombstone. To be awaited in `cluster.run`. */
export async function contentsOf(
  cluster: SimulatedCluster,
  node: number,
): Promise<Map<string, string | null>> {
  const found = new Map<string, string | null>()
  const scan = storeOf(cluster, node).scan(0, 1_023, undefined, (cell, at) => {
    const value = isTombstone(cell, at) ? null : cellValue(cell, at).toString()
    found.set(cellKey(cell, at).toString(), value)
    return true
  })
  await scan
  return found
}

/** In clusters with 10 partition bits. */
export function partitionOfKey(key: string): number {
  const bytes = Buffer.from(key)
  return partitionOf(keyHash(bytes, 0, bytes.length), 10)
}
