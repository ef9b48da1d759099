import {
  decodeClusterMap,
  decodeMapChange,
  encodeClusterMap,
  encodeMapChange,
  keyspaceId,
  schemeOf,
} from '@cassiopeia/protocol'
import { allRows, applyChange } from '../../../kv/src/cluster/topology/map-change'
import { connectClient } from '../../../kv/test/node/support'
import { startCluster } from '../../src'

it('test cluster: founded in two datacenters: has a scheme, latency and cuts', async () => {
  const cluster = await startCluster({
    simulated: true,
    datacenters: { west: 3, east: 2 },
    latencyMs: 40,
    node: { partitionBits: 10, home: 'west' },
  })
  const { map } = cluster.node(0).context.view
  expect(map.scheme).toEqual(schemeOf({ east: 2, west: 3 }, ['west']))
  expect(allRows(map).get(7)!.holders).toHaveLength(5)
  expect(cluster.nodesIn('east')).toEqual([3, 4])
  expect(() => cluster.cutDatacenter('est')).toThrow('datacenters: west, east')

  const client = await connectClient(cluster, { contactPoints: [cluster.contactPoints[0]!] })
  const [sent, startMs] = [cluster.bytesBetween('west', 'east'), cluster.node(0).nowMs()]
  await cluster.run(client.set('key', Buffer.alloc(50_000), { consistency: 'ALL' }))
  expect(cluster.node(0).nowMs() - startMs).toBeGreaterThan(80)
  expect(cluster.bytesBetween('west', 'east') - sent).toBeGreaterThan(50_000)
  cluster.cutDatacenter('east')
  await cluster.run(client.set('key', 1))
  await expect(cluster.run(client.set('key', 2, { consistency: 'ALL' }))).rejects.toThrow()
  cluster.heal()
  await cluster.run(client.disconnect())
  await cluster.close()

  // A new keyspace has its rows immediately. Another factor leaves them as they are.
  const id = keyspaceId({ count: 1, number: 2 })
  const withFactor = (west: number) => [
    { name: 'shop', id, replicationFactor: west, scheme: schemeOf({ west }, ['west']) },
  ]
  const apply = (to: typeof map, change: object) =>
    applyChange(to, decodeMapChange(encodeMapChange({ epoch: to.epoch, ...change }), to))
  const created = apply(map, { keyspaces: withFactor(1), keyspacesCreated: 1 })
  expect([created.versions.length, created.rows.size]).toEqual([3_072, 0])
  expect(allRows(created).size).toBe(2_048)
  const changed = apply(created, { keyspaces: withFactor(2) })
  expect(changed.rows.get(2_048)).toEqual(allRows(created).get(2_048))
  expect(decodeClusterMap(encodeClusterMap(changed))).toEqual(changed)
  expect(apply(changed, { keyspaces: [] })).toMatchObject({
    versions: map.versions,
    rows: map.rows,
  })
})

it('addedLatencyMs: delays the messages between datacenters, and no others', async () => {
  const node = { partitionBits: 10, addedLatencyMs: 200 }
  const cluster = await startCluster({
    simulated: true,
    datacenters: { a: 2, b: 1 },
    node: { ...node, home: 'a' },
  })
  const client = await connectClient(cluster, { contactPoints: [cluster.contactPoints[0]!] })
  const durationAt = async (consistency: 'QUORUM' | 'ALL') => {
    const startMs = cluster.node(0).nowMs()
    await cluster.run(client.set('key', 1, { consistency }))
    return cluster.node(0).nowMs() - startMs
  }
  expect(await durationAt('ALL')).toBeGreaterThan(400)
  expect(await durationAt('QUORUM')).toBeLessThan(200)
  await cluster.run(client.disconnect())
  await cluster.close()
})
