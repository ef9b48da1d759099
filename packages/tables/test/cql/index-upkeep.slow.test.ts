/** What operators see of indexes, and how a node keeps its local partitions to itself. */
import { CassioClient } from '@cassiopeia/client'
import { partitionOfKey } from '@cassiopeia/placement'
import {
  FIRST_LOCAL_PARTITION,
  localKeyPrefix,
  ReplicaOutcome,
  WriteMode,
} from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { heed } from '../../../../test/advice/heed'
import { partsOf } from '../../../kv/test/replication/transactions/internals'
import type { StoreEngine } from '../../../storage/src/engine/store-engine'
import { isLocalTable } from '../../../storage/src/table/table-info'
import { makeCell } from '../../../storage/test/support'
import { Catalogue } from '../../src/indexes/catalogue'
import { type TableWorld, withTables } from './cluster'

const TABLE = ['CREATE TABLE t (k int PRIMARY KEY, v int)', 'INSERT INTO t (k, v) VALUES (1, 7)']
const INDEX = 'CREATE INDEX by_v ON t (v)'
const INDEXED = { nodes: 1, schema: [...TABLE, INDEX] }

afterEach(() => jest.restoreAllMocks())

const statusOf = (cluster: SimulatedCluster) => cluster.run(cluster.node(0).reports.statusOfAll())

/** Starts node 0, which must build its index again, and then have no problem. */
async function expectRebuild(world: TableWorld): Promise<void> {
  const { cluster } = world
  const marks = jest.spyOn(Catalogue.prototype, 'markBuilt')
  await cluster.run(cluster.restart(0))
  await cluster.advance(5_000)
  expect(marks).toHaveBeenCalledTimes(1)
  expect(await statusOf(cluster)).toMatchObject({ indexes: [{ isBuilt: true }], problems: [] })
  expect(await world.run('SELECT k FROM t WHERE v = 7')).toEqual([{ k: 1 }])
}

test('indexes: status and IndexInfo follow a build, which fails at first', () =>
  withTables({ schema: TABLE }, async (world, cluster) => {
    const listed = () => world.run(`SELECT * FROM system."IndexInfo" WHERE table_name = 'ks'`)
    expect(await statusOf(cluster)).not.toHaveProperty('indexes')
    jest.spyOn(Catalogue.prototype, 'markBuilt').mockRejectedValue(new Error('no space'))
    await world.run(INDEX)
    await cluster.advance(3_000)
    expect(await statusOf(cluster)).toMatchObject({ indexes: [{ isBuilt: false }], problems: [] })
    expect(await listed()).toEqual([])
    await cluster.advance(12_000)
    const problem = { kind: 'index-build', message: 'the index ks.by_v cannot be built: no space' }
    const { problems } = await statusOf(cluster)
    expect(problems).toMatchObject([problem, problem, problem])

    heed('Remove the cause; the node keeps trying.', problems![0]!.advice)
    jest.restoreAllMocks()
    await cluster.advance(6_000)
    const built = { keyspace: 'ks', table: 't', name: 'by_v', isBuilt: true, progress: 1 }
    const whole = await statusOf(cluster)
    expect(whole).toMatchObject({ indexes: [{ ...built, membersMissing: 0 }], problems: [] })
    expect(await listed()).toEqual([{ table_name: 'ks', index_name: 'by_v', value: null }])
    cluster.kill(2)
    const [rest] = (await statusOf(cluster)).indexes!
    expect(rest).toMatchObject({ ...built, membersMissing: 1 })
    expect(rest!.bytes).toBeLessThan(whole.indexes![0]!.bytes)
  }))

test.each([false, true])(
  'indexes: the only node has a bad table of postings (gone: %s)',
  (isGone) =>
    withTables(INDEXED, async (world, cluster) => {
      const store = () => partsOf(cluster, 0).store as StoreEngine
      await cluster.advance(1_000)
      await cluster.run(store().compact())
      const { tables } = store().parts
      const path = tables.pathOf(tables.state.tables.find(isLocalTable)!.info.number)
      cluster.kill(0)
      if (isGone) cluster.machine(0).disk.unlink(path)
      else cluster.machine(0).disk.flipBit(path, 800)
      await expectRebuild(world)
      expect(await cluster.run(store().damagedLocalPartitions())).toEqual([])
    }),
)

test('indexes: a node accepts damage: it builds them again', () =>
  withTables(INDEXED, async (world, cluster) => {
    await cluster.advance(1_000)
    cluster.kill(0)
    cluster.machine(0).disk.put('/data/accept-damage', Buffer.alloc(0))
    await expectRebuild(world)
  }))

test('indexes: a node has lost its replicas: it drops its postings before it serves', () =>
  withTables({ ...INDEXED, nodes: 2 }, async (_, cluster) => {
    await cluster.advance(3_000)
    cluster.kill(1)
    cluster.machine(1).disk.unlink('/data/promises')
    const reads = jest.spyOn(Catalogue.prototype, 'read')
    await cluster.run(cluster.restart(1))
    expect(reads).not.toHaveBeenCalled()
  }))

test('local keys: clients and peers cannot use them, and the count of keys omits them', () =>
  withTables({ nodes: 1, schema: TABLE }, async (world, cluster) => {
    const { keys } = cluster.node(0).reports.load()
    await world.run(INDEX)
    await cluster.advance(1_000)
    expect(cluster.node(0).reports.load().keys).toBe(keys)

    const key = Buffer.concat([localKeyPrefix(0), Buffer.of(0, 1, 0)])
    const { contactPoints } = cluster
    const client = new CassioClient({ contactPoints, ports: cluster.clientPorts() })
    await cluster.run(async () => {
      await client.connect()
      for (const call of [() => client.get(key), () => client.set(key, 1), () => client.del(key)]) {
        await expect(call()).rejects.toMatchObject({ code: 'CASSIO_NO_KEYSPACE' })
      }
      await client.disconnect()
    })
    expect(partitionOfKey(key, 20)).toBe(FIRST_LOCAL_PARTITION)
    expect(cluster.node(0).context.view.rowOf(FIRST_LOCAL_PARTITION).readReplicas).toEqual([])
    const [cell, sink] = [makeCell({ key, ms: 1 }), { onWritten() {}, onWriteFailed() {} }]
    const { local } = partsOf(cluster, 0)
    const outcome = local.write(WriteMode.repair, cell, 0, FIRST_LOCAL_PARTITION, 0, sink, 0)
    expect(outcome).toBe(ReplicaOutcome.invalid)
  }))
