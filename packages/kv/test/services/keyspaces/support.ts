import type { CassioClient } from '@cassiopeia/client'
import { cellKey, inKeyspace } from '@cassiopeia/protocol'
import { startCluster } from '@cassiopeia/server'
import type { ClusterOptions } from '../../../../server/src/testing/cluster-options'
import type { SimulatedCluster } from '../../../../server/src/testing/simulated-cluster'
import { connectClient } from '../../node/support'

export const BLOCK = 1_024

export interface World {
  readonly cluster: SimulatedCluster
  readonly client: CassioClient
  run<T>(work: Promise<T> | (() => Promise<T>)): Promise<T>
  /** @returns a function that gives the keys of the new keyspace as they are stored. */
  create(
    name: string,
    options?: Parameters<CassioClient['keyspaces']['create']>[1],
  ): Promise<(key: string | Buffer) => Buffer>
  /** The keys that a node's store has in the block with this number. */
  stored(node: number, number: number): Promise<Buffer[]>
  close(): Promise<void>
}

export async function startWorld(nodes = 3, node: ClusterOptions['node'] = {}): Promise<World> {
  const options = { partitionBits: 10, ...node }
  const cluster = await startCluster({ simulated: true, nodes, node: options })
  const client = await connectClient(cluster)
  const run: World['run'] = (work) => cluster.run(work)
  return {
    cluster,
    client,
    run,
    async create(name, settings) {
      const { keyspace } = await run(client.keyspaces.create(name, settings))
      return (key) => inKeyspace(keyspace!.id, Buffer.from(key))
    },
    async stored(index, number) {
      const { store } = cluster.node(index).coordinator.shared
      const keys: Buffer[] = []
      const visit = (cell: Buffer, at: number) => keys.push(Buffer.from(cellKey(cell, at))) > 0
      await run(store.scan(number * BLOCK, (number + 1) * BLOCK - 1, undefined, visit))
      return keys
    },
    async close() {
      await run(client.disconnect())
      await cluster.close()
      expect(cluster.fatalErrors).toEqual([])
    },
  }
}
