import { partitionOf } from '@cassiopeia/placement'
import {
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  COLOCATED_TABLE_AT,
  cellKey,
  colocatedKey,
  inKeyspace,
  keyHash,
  keyspaceId,
  tokenOfPartition,
  unpackCells,
} from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { Visit } from '@cassiopeia/storage'
import { heed } from '../../../../test/advice/heed'
import { insideOf } from '../../../../test/inside'
import { takeCut } from '../../../backup/src'
import { openLeftovers } from '../../../server/src/layers/leftovers-layer'
import { renamedKey } from '../../../server/src/services/stored/rename-leftover'
import { PartitionCells, unstampedCell } from '../replication/coordinator/partition-cells'
import { storeOf } from '../replication/streaming/contents'
import { collect, connectClient, failure, withCluster } from './support'

/**
 * Releases up to 0.3.0 hashed every key, also those that now name a keyspace or a partition. These
 * tests begin after the migration. `test/formats/clusters` has those of the migration itself.
 */

const BITS = 10
const FIRST_ID = keyspaceId({ count: 1, number: 1 })
const KEYS = [
  inKeyspace(FIRST_ID, Buffer.from('old')),
  colocatedKey(tokenOfPartition(7, BITS), Buffer.from('old')),
  colocatedKey(tokenOfPartition(7, BITS), Buffer.from('old'), FIRST_ID),
]
const hashOf = (key: Buffer) => keyHash(key, 0, key.length)
const HASHED = KEYS.map((key) => [partitionOf(hashOf(key), BITS)])
const NODE = { partitionBits: BITS, repairLagMs: 100, antiEntropy: false }
/** A node that has not just migrated searches a minute after its start. */
const SEARCHED_MS = 65_000

/** Stores the first keys in the partitions of their hashes. Null deletes a key. */
async function storeLeftovers(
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
  await cluster.run(store.flush())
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

test('reserved keys: copied by repair: stay in their partitions, and out of scans', async () => {
  await withCluster({ nodes: 3, seed: 1, node: NODE }, async (cluster) => {
    await storeLeftovers(cluster)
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
    await cluster.run(cluster.restart(1))
    await cluster.advance(5_000)
    for (const index of [0, 1, 2]) expect(await partitionsAt(cluster, index)).toEqual(HASHED)
    expect(await cluster.run(collect(first.keys()))).toEqual(['new'])
    await cluster.run(client.disconnect())
  })
})

test('reserved keys: a backup: leaves them out, because it would sort them into keyspaces', async () => {
  await withCluster({ nodes: 1, seed: 1, node: NODE }, async (cluster) => {
    await storeLeftovers(cluster)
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

const RENAMING = { renameReservedKeys: true }
const VALUE = Buffer.from('value')

function problemsOf(cluster: SimulatedCluster, index: number) {
  const { problems = [] } = insideOf(cluster.node(index)).reports.status()
  return problems.filter(({ kind }) => kind === 'reserved-keys')
}

test('reserved keys: no keyspace is created until they are renamed', async () => {
  await withCluster({ nodes: 3, seed: 1, node: NODE }, async (cluster) => {
    await storeLeftovers(cluster)
    await cluster.advance(SEARCHED_MS)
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
      message: expect.stringContaining(`keys with a reserved prefix: ${address}`),
    })
    const byCql =
      "CREATE KEYSPACE first WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"
    await expect(cluster.run(client.cql.execute(byCql))).rejects.toThrow('reserved prefix')

    const [taken, ...free] = KEYS.map(renamedKey) as [Buffer, Buffer, Buffer]
    await cluster.run(client.set(taken, 'another'))
    heed('Restart it with --rename-reserved-keys.', problemsOf(cluster, 1)[0]!.advice)
    await cluster.run(cluster.restart(0, RENAMING))
    await cluster.advance(15_000)
    for (const key of free) expect(await cluster.run(client.get(key))).toEqual(VALUE)
    expect(await cluster.run(client.get(taken))).toBe('another')
    expect(problemsOf(cluster, 1)[0]!.advice).toMatch(/its new name has another value$/)

    await cluster.run(client.del(taken))
    await cluster.advance(15_000)
    expect(await cluster.run(client.get(taken))).toEqual(VALUE)
    expect(problemsOf(cluster, 1)).toEqual([])
    await cluster.run(client.keyspaces.create('first'))
    await cluster.run(client.disconnect())
  })
})

test('reserved keys: a replica has a newer cell: it is renamed, or stays deleted', async () => {
  await withCluster({ nodes: 3, seed: 1, node: NODE }, async (cluster) => {
    await storeLeftovers(cluster)
    await storeLeftovers(cluster, 2, ['newer', null])
    cluster.kill(2)
    await cluster.run(cluster.restart(0, RENAMING))
    await cluster.advance(15_000)
    const client = await connectClient(cluster)
    const getAll = () => cluster.run(Promise.all(KEYS.map((key) => client.get(renamedKey(key)))))
    expect(await getAll()).toEqual([undefined, undefined, undefined])
    await cluster.run(cluster.restart(2))
    await cluster.advance(25_000)
    expect(await getAll()).toEqual([Buffer.from('newer'), undefined, VALUE])
    await cluster.run(client.disconnect())
  })
})

test('reserved keys: a keyspace exists already: they alone are reported and renamed', async () => {
  await withCluster({ nodes: 1, seed: 1, node: NODE }, async (cluster) => {
    await storeLeftovers(cluster)
    const client = await connectClient(cluster)
    await cluster.run(client.keyspaces.create('first'))
    // This key has the same bytes as the first leftover.
    await cluster.run(client.keyspace('first').set('old', 'of the keyspace'))
    // The search skips an element and a batch record, and must still find the leftover after them.
    const [partition] = HASHED[2] as [number]
    const element = new PartitionCells(partition, BITS).cell(cluster.node(0), 'element', 'value')
    const sink = { onWritten: () => {}, onWriteFailed: () => {} }
    const record = Buffer.from(element)
    record.writeUInt32BE(0xffff_ffff, CELL_HEADER_BYTES + COLOCATED_TABLE_AT)
    for (const cell of [element, record]) {
      storeOf(cluster, 0).write(cell, 0, partition, hashOf(cellKey(cell, 0)), sink, 0)
    }
    await cluster.run(cluster.restart(0))
    await cluster.advance(SEARCHED_MS)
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

test('reserved keys: one looks like an element, and its node restarts first: it is renamed', () =>
  withCluster({ nodes: 1, seed: 1, node: NODE }, async (cluster) => {
    const candidates = Array.from({ length: 20 << BITS }, (_, number) =>
      colocatedKey(tokenOfPartition(7, BITS), Buffer.from(`old${number}`)),
    )
    const key = candidates.find((each) => partitionOf(hashOf(each), BITS) === 7)!
    const { store, stamper, ports } = cluster.node(0).coordinator.shared
    const cell = unstampedCell(key, 'value')
    await cluster.advance(2_000)
    expect(stamper.stamp(cell, CELL_STAMP_AT, ports.clock.wallMs())).toBe(true)
    store.write(cell, 0, 7, hashOf(key), { onWritten: () => {}, onWriteFailed: () => {} }, 0)
    await cluster.run(store.flush())
    // The start before the migration, which saw the store at level 0.
    const old = {
      featureLevel: 0,
      stats: () => store.stats(),
      scanRange: store.scanRange.bind(store),
    }
    const settings = { partitionBits: BITS, dataDirectory: '/data' }
    await cluster.run(
      openLeftovers({ store: old, ports: cluster.machine(0).ports, settings } as never),
    )

    await cluster.run(cluster.restart(0))
    await cluster.advance(25_000)
    const client = await connectClient(cluster)
    expect(await cluster.run(collect(client.keys({ keyEncoding: 'buffer' })))).toEqual([
      renamedKey(key),
    ])
    expect(problemsOf(cluster, 0)).toEqual([])
  }))
