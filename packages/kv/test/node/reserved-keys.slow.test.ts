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
import type { SimulatedCluster } from '@cassiopeia/server'
import { Visit } from '@cassiopeia/storage'
import { heed } from '../../../../test/advice/heed'
import { insideOf } from '../../../../test/inside'
import { takeCut } from '../../../backup/src'
import { renamedKey } from '../../../server/src/services/compat/rename-leftover'
import { LevelRaiser } from '../../src/cluster/members/feature-level-raiser'
import { PartitionCells, unstampedCell } from '../replication/coordinator/partition-cells'
import { storeOf } from '../replication/streaming/contents'
import { collect, connectClient, failure, withCluster } from './support'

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

/** Puts the first keys into the commit log of a node, as a release does. Null deletes a key. */
async function writeAsRelease(
  cluster: SimulatedCluster,
  index = 0,
  values: readonly (string | null)[] = KEYS.map(() => 'value'),
): Promise<void> {
  const { store, stamper, ports } = cluster.node(index).coordinator.shared
  const sink = { onWritten: () => {}, onWriteFailed: () => {} }
  await cluster.advance(2_000)
  values.forEach((value, i) => {
    const key = KEYS[i]!
    const cell = unstampedCell(key, value)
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

async function upgrade(cluster: SimulatedCluster): Promise<void> {
  for (const index of cluster.contactPoints.keys())
    await cluster.run(cluster.restart(index, LATEST))
  await cluster.advance(10_000)
}

/** Raises the level as 0.4.0 does, which looks for no keys. */
async function raiseLevel(cluster: SimulatedCluster): Promise<void> {
  const check = jest.spyOn(LevelRaiser.prototype, 'check').mockResolvedValue(null)
  await upgrade(cluster)
  check.mockRestore()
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

const RENAMING = { ...LATEST, renameReservedKeys: true }
const VALUE = Buffer.from('value')

function problemsOf(cluster: SimulatedCluster, index: number) {
  const { problems = [] } = insideOf(cluster.node(index)).reports.status()
  return problems.filter(({ kind }) => kind === 'reserved-keys')
}

test('reserved keys: an upgrade: they hold the level back until they are renamed', async () => {
  const node = { ...HELD, antiEntropy: false }
  await withCluster({ nodes: 3, seed: 1, node }, async (cluster) => {
    await writeAsRelease(cluster)
    await upgrade(cluster)
    // No member has stored a level, so each can go back.
    expect([0, 1, 2].map((index) => storeOf(cluster, index).featureLevel)).toEqual([0, 0, 0])
    const [address] = cluster.contactPoints
    expect(problemsOf(cluster, 1)).toMatchObject([
      {
        node: address,
        message: expect.stringMatching(/3 keys .* \\xff\\x00cassiopeia-k.*old$/),
        advice: expect.stringContaining('--rename-reserved-keys'),
      },
    ])
    const client = await connectClient(cluster)
    expect(await cluster.run(failure(client.keyspaces.create('first')))).toMatchObject({
      code: 'CASSIO_REFUSED',
      message: expect.stringContaining(`${address} holds keys with a reserved prefix`),
    })

    const [taken, ...free] = KEYS.map(renamedKey) as [Buffer, Buffer, Buffer]
    await cluster.run(client.set(taken, 'another'))
    heed('Restart it with --rename-reserved-keys.', problemsOf(cluster, 1)[0]!.advice)
    await cluster.run(cluster.restart(0, RENAMING))
    await cluster.advance(15_000)
    for (const key of free) expect(await cluster.run(client.get(key))).toEqual(VALUE)
    expect(await cluster.run(client.get(taken))).toBe('another')
    expect(problemsOf(cluster, 1)[0]!.advice).toMatch(/its new name has another value$/)
    expect(cluster.node(1).featureLevel).toBe(0)

    await cluster.run(client.del(taken))
    await cluster.advance(15_000)
    expect(await cluster.run(client.get(taken))).toEqual(VALUE)
    expect(problemsOf(cluster, 1)).toEqual([])
    expect(cluster.node(1).featureLevel).toBe(FEATURE_LEVEL_MAX)
    await cluster.run(client.disconnect())
  })
})

test('reserved keys: a replica has a newer cell: it is renamed, or stays deleted', async () => {
  const node = { ...HELD, antiEntropy: false }
  await withCluster({ nodes: 3, seed: 1, node }, async (cluster) => {
    await writeAsRelease(cluster)
    await writeAsRelease(cluster, 2, ['newer', null])
    await upgrade(cluster)
    cluster.kill(2)
    await cluster.run(cluster.restart(0, RENAMING))
    await cluster.advance(15_000)
    const client = await connectClient(cluster)
    const getAll = () => cluster.run(Promise.all(KEYS.map((key) => client.get(renamedKey(key)))))
    expect(await getAll()).toEqual([undefined, undefined, undefined])
    await cluster.run(cluster.restart(2, LATEST))
    await cluster.advance(25_000)
    expect(await getAll()).toEqual([Buffer.from('newer'), undefined, VALUE])
    expect(cluster.node(1).featureLevel).toBe(FEATURE_LEVEL_MAX)
    await cluster.run(client.disconnect())
  })
})

test('reserved keys: 0.4.0 has raised the level: they alone are reported and renamed', async () => {
  await withCluster({ nodes: 1, seed: 1, node: HELD }, async (cluster) => {
    await writeAsRelease(cluster)
    await raiseLevel(cluster)
    const client = await connectClient(cluster)
    await cluster.run(client.keyspaces.create('first'))
    // This key has the same bytes as the first leftover.
    await cluster.run(client.keyspace('first').set('old', 'of the keyspace'))
    // The search skips this element, and must still find the leftover that follows it.
    const [partition] = HASHED[2] as [number]
    const element = new PartitionCells(partition, BITS).cell(cluster.node(0), 'element', 'value')
    const sink = { onWritten: () => {}, onWriteFailed: () => {} }
    storeOf(cluster, 0).write(element, 0, partition, hashOf(cellKey(element, 0)), sink, 0)
    await cluster.run(cluster.restart(0, LATEST))
    await cluster.advance(62_000)
    expect(problemsOf(cluster, 0)[0]!.message).toMatch(/^it holds 3 keys/)

    await cluster.run(cluster.restart(0, RENAMING))
    await cluster.advance(25_000)
    expect(problemsOf(cluster, 0)).toEqual([])
    const keys = await cluster.run(collect(client.keys({ keyEncoding: 'buffer' })))
    expect(keys.sort(Buffer.compare)).toEqual(KEYS.map(renamedKey).sort(Buffer.compare))
    await cluster.run(storeOf(cluster, 0).compact())
    expect(await cluster.run(client.keyspace('first').get('old'))).toBe('of the keyspace')
    await cluster.run(client.disconnect())
  })
})
