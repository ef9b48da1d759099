import { partitionOf } from '@cassiopeia/placement'
import {
  CELL_STAMP_AT,
  cellKey,
  colocatedKey,
  FEATURE_LEVEL_MAX,
  inKeyspace,
  keyHash,
  keyspaceId,
  ReplicaOutcome,
  tokenOfPartition,
  unpackCells,
  WriteMode,
} from '@cassiopeia/protocol'
import { Visit } from '@cassiopeia/storage'
import { takeCut } from '../../../backup/src'
import type { SimulatedCluster } from '../../src'
import { PartitionCells, unstampedCell } from '../replication/coordinator/partition-cells'
import { collect, connectClient, withCluster } from './support'

/** Releases hash every key, also those that now name a keyspace or a partition. */

const BITS = 10
const FIRST_ID = keyspaceId({ count: 1, number: 1 })
const KEYS = [
  inKeyspace(FIRST_ID, Buffer.from('old')),
  colocatedKey(tokenOfPartition(7, BITS), Buffer.from('old')),
  colocatedKey(tokenOfPartition(7, BITS), Buffer.from('old'), FIRST_ID),
]
const hashOf = (key: Buffer) => keyHash(key, 0, key.length)
const HASHED = KEYS.map((key) => [partitionOf(hashOf(key), BITS)])
const HELD = { partitionBits: BITS, repairLagMs: 100, featureLevelMax: 0 }
const LATEST = { featureLevelMax: FEATURE_LEVEL_MAX }

/** Puts the keys into the commit log of the first node, as a release does. */
async function writeAsRelease(cluster: SimulatedCluster): Promise<void> {
  const { store, stamper, ports } = cluster.node(0).coordinator.shared
  const sink = { onWritten: () => {}, onWriteFailed: () => {} }
  await cluster.advance(2_000)
  KEYS.forEach((key, i) => {
    const cell = unstampedCell(key, 'value')
    expect(stamper.stamp(cell, CELL_STAMP_AT, ports.clock.wallMs())).toBe(true)
    store.write(cell, 0, HASHED[i]![0]!, hashOf(key), sink, 0)
  })
  await cluster.run(store.sync())
}

/** Returns the partitions in which a node has each of the keys. */
async function partitionsAt(cluster: SimulatedCluster, index: number): Promise<number[][]> {
  const found = KEYS.map((): number[] => [])
  const partitions = Array.from({ length: 2 << BITS }, (_, partition) => partition)
  const { store } = cluster.node(index).coordinator.shared
  await cluster.run(
    store.scanRange({ partitions }, (cell, at, partition) => {
      found[KEYS.findIndex((key) => key.equals(cellKey(cell, at)))]?.push(partition)
      return Visit.next
    }),
  )
  return found
}

async function raiseLevel(cluster: SimulatedCluster): Promise<void> {
  for (const index of cluster.contactPoints.keys())
    await cluster.run(cluster.restart(index, LATEST))
  await cluster.advance(10_000)
  expect(cluster.node(0).featureLevel).toBe(FEATURE_LEVEL_MAX)
}

test('reserved keys: in the log of a release: stay in their partitions at every level', async () => {
  await withCluster({ nodes: 1, seed: 1, node: HELD }, async (cluster) => {
    await writeAsRelease(cluster)
    await cluster.run(cluster.restart(0))
    expect(await partitionsAt(cluster, 0)).toEqual(HASHED)
    await raiseLevel(cluster)
    await cluster.run(cluster.restart(0, LATEST))
    expect(await partitionsAt(cluster, 0)).toEqual(HASHED)
  })
})

test('reserved keys: copied by repair: stay in their partitions, and out of scans', async () => {
  await withCluster(
    { nodes: 3, seed: 1, node: { ...HELD, antiEntropy: false } },
    async (cluster) => {
      await writeAsRelease(cluster)
      await cluster.run(cluster.node(0).coordinator.shared.store.flush())
      await raiseLevel(cluster)
      const client = await connectClient(cluster, { consistency: 'ALL' })
      await cluster.run(client.keyspaces.create('first'))
      expect(client.clusterMap().keyspaces).toMatchObject([{ id: FIRST_ID }])
      const first = client.keyspace('first')
      const watch = first.watch({})
      await cluster.run(watch.started)
      expect(await cluster.run(client.repair())).toMatchObject({ failures: [] })
      await cluster.run(first.set('new', 1))
      expect((await cluster.run(watch.next())).value).toMatchObject({ key: 'new' })
      await cluster.run(watch.return())
      await cluster.run(cluster.restart(1, LATEST))
      await cluster.advance(5_000)
      for (const index of [0, 1, 2]) expect(await partitionsAt(cluster, index)).toEqual(HASHED)
      expect(await cluster.run(collect(first.keys()))).toEqual(['new'])
      await cluster.run(client.disconnect())
    },
  )
})

test('reserved keys: a backup: leaves them out, because it would sort them into keyspaces', async () => {
  await withCluster({ nodes: 1, seed: 1, node: HELD }, async (cluster) => {
    await writeAsRelease(cluster)
    await cluster.run(cluster.node(0).coordinator.shared.store.flush())
    await raiseLevel(cluster)
    const client = await connectClient(cluster)
    await cluster.run(client.keyspaces.create('first'))
    await cluster.run(client.set('plain', 1))
    const cut = await cluster.run(takeCut(client, cluster.clientPorts('backup')))
    const pages = await cluster.run(collect(cut.cells()))
    const cells = pages.flatMap((page) => unpackCells(page.cells))
    expect(cells.map((cell) => `${cellKey(cell, 0)}`)).toEqual(['plain'])
    await cluster.run(cut.close())
    await cluster.run(client.disconnect())
  })
})

test('reserved keys: a write through a release: is not stored in the partition it names', async () => {
  await withCluster({ nodes: 1, seed: 1, node: HELD }, async (cluster) => {
    const node = cluster.node(0)
    const cell = new PartitionCells(7, BITS).cell(node, 'old', 'value')
    const sink = { onWritten: () => {}, onWriteFailed: () => {} }
    const { local } = node.coordinator.shared
    const outcome = local.write(WriteMode.write, cell, 0, 7, hashOf(KEYS[1]!), sink, 0)
    expect(outcome).toBe(ReplicaOutcome.invalid)
  })
})
