import { cellKey, isColocatedKey, isTombstone } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { Visit } from '@cassiopeia/storage'
import { RespClient } from '../../../../redis/test/resp-client'

/** Every collection is large, and the steps of a removal follow each other within seconds. */
export const QUICK = Object.freeze({
  smallCollectionBytesMax: 0,
  partitionBits: 10,
  repairIntervalMs: 4_000,
  repairLagMs: 1_000,
  clockAheadMaxMs: 2_000,
})

export type Ask = (...words: readonly (string | number | Buffer)[]) => Promise<unknown>

/** Connects to a node. The function lets time pass until the answer is there; errors are texts. */
export async function askerOf(cluster: SimulatedCluster, node = 0): Promise<Ask> {
  const client = await RespClient.dial(cluster, node)
  return async (...words) => {
    const answer = await cluster.run(client.ask(...words))
    return answer instanceof Error ? answer.message : answer
  }
}

export function numbered(count: number, from = 0): string[] {
  return Array.from({ length: count }, (_, i) => `item ${from + i}`)
}

/** Returns the colocated keys that have a value in a node's store. */
export async function colocatedKeysOf(cluster: SimulatedCluster, node: number): Promise<Buffer[]> {
  const { store, view } = cluster.node(node).coordinator.shared
  const keys: Buffer[] = []
  const partitions = Array.from(view!.map.versions, (_, partition) => partition)
  await cluster.run(
    store.scanRange({ partitions }, (cell, at) => {
      const key = cellKey(cell, at)
      if (isColocatedKey(key) && !isTombstone(cell, at)) keys.push(Buffer.from(key))
      return Visit.next
    }),
  )
  return keys
}

/** Lets time pass until each running node has this many colocated keys, or for `limitMs`. */
export async function expectCells(cluster: SimulatedCluster, count: number, limitMs = 60_000) {
  const nodes = cluster.contactPoints.map((_, i) => i).filter((i) => cluster.isRunning(i))
  const found: number[] = []
  for (let ms = 0; ms <= limitMs; ms += 1_000) {
    for (const [i, node] of nodes.entries())
      found[i] = (await colocatedKeysOf(cluster, node)).length
    if (found.every((each) => each === count)) break
    await cluster.advance(1_000)
  }
  expect(found).toEqual(nodes.map(() => count))
}

export function counted(
  cluster: SimulatedCluster,
  name: 'generationsEnded' | 'generationsRemoved' | 'elementsRemoved',
): number {
  const nodes = cluster.contactPoints.map((_, i) => i).filter((i) => cluster.isRunning(i))
  return nodes.reduce((sum, node) => sum + cluster.node(node).counters[name], 0)
}
