import { CqlLevel, loadClient, schemaOf } from '@cassiopeia/cql'
import { keyspaceNumber } from '@cassiopeia/protocol'
import { Ajv2020 } from 'ajv/dist/2020'
import { deepTest } from '../../../../test/tiers'
import { withCluster } from '../../../kv/test/node/support'
import { TestCollector, TRACES } from '../../../kv/test/services/traces/support'
import { ask } from '../../../server/test/protocols/http/http-client'
import {
  basic,
  type Headers,
  jsonOf,
  PASSWORD,
  ROOT,
  SECRET,
} from '../../../server/test/protocols/http/users-support'
import { measureTable } from '../../src/sizes/measure-table'
import { codeNameOf, failureOf, TableWorld, withTables } from './cluster'

const { objectsOf } = loadClient()
const TABLE = 'CREATE TABLE t (k int PRIMARY KEY, v text)'

async function insertRows({ cluster, session }: TableWorld, count: number): Promise<void> {
  const insert = (k: number) => `INSERT INTO t (k, v) VALUES (${k}, '${'v'.repeat(100)}');`
  const inserts = Array.from({ length: count }, (_, k) => insert(k))
  await cluster.run(session.run(`BEGIN UNLOGGED BATCH ${inserts.join('')} APPLY BATCH`))
}

test('tables by HTTP: pages, partition keys and long values; a user sees what is granted', () => {
  const carts = `CREATE TABLE "Carts" (user text, shop int, item int, note text,
    tags map<text, frozen<list<int>>>, PRIMARY KEY ((user, shop), item))`
  const options = {
    nodes: 1,
    schema: [TABLE, carts, 'CREATE INDEX by_v ON t (v)'],
    node: { secret: SECRET },
  }
  return withTables(options, async (world, cluster) => {
    const get = (path: string, headers: Headers = ROOT) => ask(cluster, 'GET', path, { headers })
    const post = (path: string, body: object) =>
      ask(cluster, 'POST', path, { headers: ROOT, body: JSON.stringify(body) })
    const namesFor = async (headers: Headers) =>
      jsonOf(await get('/v1/tables', headers)).tables.map(({ name }: { name: string }) => name)
    const insert = 'INSERT INTO "Carts" (user, shop, item, note, tags) VALUES'
    await world.run(`${insert} ('ann', 7, 1, 'a${'🙂'.repeat(1_000)}', {'it''s': [1, 2]})`)
    await world.run(`${insert} ('ann', 7, 2, '', {'a': [${Array(400).fill(1)}]})`)
    await world.run(`${insert} ('bob', 7, 1, null, null)`)

    const rows = '/v1/tables/Carts/rows?keyspace=ks'
    const ann = `${rows}&limit=1&partition=${encodeURIComponent('["ann", "7"]')}`
    const first = JSON.parse(`${Buffer.from((await get(ann)).body, 'latin1')}`)
    const note = { text: `a${'🙂'.repeat(249)}`, bytes: 4_001 }
    expect(first.rows).toEqual([['ann', '7', '1', note, "{'it''s': [1, 2]}"]])
    const tags = { text: `{'a': [${'1, '.repeat(400)}`.slice(0, 500), bytes: 3_217 }
    expect(jsonOf(await get(`${ann}&after=${first.next}`)).rows).toEqual([
      ['ann', '7', '2', '', tags],
    ])
    const all = jsonOf(await get(rows))
    expect([all.rows.length, all.next]).toEqual([3, undefined])
    for (const wrong of ['partition=[1]', 'partition=null', 'partition=%7B', 'after=AAAA']) {
      expect([wrong, (await get(`${rows}&${wrong}`)).status]).toEqual([wrong, 400])
    }
    expect((await get('/v1/tables/Carts/rows')).status).toBe(404)

    const list = jsonOf(await get('/v1/tables?sizes'))
    expect(list.tables).toMatchObject([
      { name: 'Carts', partitions: 2, definition: expect.stringMatching(/^CREATE TABLE ks."C/) },
      { name: 't', partitions: 0, bytes: 0, indexes: [{ name: 'by_v', isBuilt: true }] },
    ])
    const { paths } = jsonOf(await get('/v1/openapi.json'))
    const ajv = new Ajv2020({ strict: false })
    for (const [path, answer] of Object.entries({ '': list, '/{table}/rows': all })) {
      const { schema } = paths[`/v1/tables${path}`].get.responses[200].content['application/json']
      expect(ajv.validate(schema, answer) || ajv.errorsText()).toBe(true)
    }

    const grants = [{ kind: 'read-table', prefix: 't', keyspace: 'ks' }]
    await post('/v1/users', { name: 'ryan', password: PASSWORD, grants })
    expect(await namesFor(basic('ryan'))).toEqual(['t'])
    const statusOf = async (table: string) =>
      (await get(`/v1/tables/${table}/rows?keyspace=ks`, basic('ryan'))).status
    expect([await statusOf('t'), await statusOf('Carts'), await statusOf('x')]).toEqual([
      200, 403, 403,
    ])
    const ryan = await world.connect(0, { username: 'ryan', password: PASSWORD })
    const estimates = await cluster.run(ryan.query('SELECT table_name FROM system.size_estimates'))
    expect(objectsOf(estimates)).toEqual([{ table_name: 't' }])

    const login = await post('/v1/session', { secret: SECRET })
    expect(jsonOf(login).readsTables).toBe(true)
    const Cookie = login.headers['set-cookie']!.split(';')[0]!
    expect(await namesFor({ Cookie })).toEqual(['Carts', 't'])
  })
})

test('tables: three nodes: sizes, ranges, spans of replicas, and a stop under load', () => {
  const replication = "{'class': 'SimpleStrategy', 'replication_factor': 2}"
  const options = { replication, schema: [TABLE], node: { traces: TRACES } }
  return withTables(options, async (world, cluster) => {
    const collector = new TestCollector(cluster)
    await insertRows(world, 30)
    const where = "WHERE keyspace_name = 'ks' AND table_name = 't'"
    const estimate = { partitions_count: 30n, range_start: `${-(2n ** 63n)}` }
    const [row] = await world.run(`SELECT * FROM system.size_estimates ${where}`)
    expect(row).toMatchObject(estimate)
    expect(Number(row!.mean_partition_size) / 100).toBeCloseTo(1.5, 0)
    const local = `SELECT * FROM system.table_estimates ${where} AND range_type = 'local_primary'`
    expect(await world.run(local)).toMatchObject([estimate])

    const driver = await world.connect()
    const [described] = objectsOf(await cluster.run(driver.query('DESCRIBE CLUSTER')))
    const ranges = described!.range_ownership as Map<string, string[]>
    expect(ranges.has(`${2n ** 63n - 1n}`)).toBe(true)
    expect(new Set([...ranges.values()].map(({ length }) => length))).toEqual(new Set([2]))
    expect(new Set([...ranges.values()].flat())).toEqual(new Set(cluster.contactPoints))

    const parent = Buffer.from(`00-${'1'.repeat(32)}-${'2'.repeat(16)}-01`)
    const traced = { payload: new Map([['traceparent', parent]]), level: CqlLevel.ALL }
    await cluster.run(driver.query('INSERT INTO t (k) VALUES (1)', [], traced))
    await cluster.run(driver.query('SELECT * FROM t WHERE k = 1', [], traced))
    await cluster.advance(6_000)
    const childrenOf = (id: string) => collector.spans.filter((each) => each.parentSpanId === id)
    const atReplicas = childrenOf('2'.repeat(16)).map(({ spanId }) => [
      ...new Set(childrenOf(childrenOf(spanId)[0]?.spanId ?? '').map(({ name }) => name)),
    ])
    expect(atReplicas).toEqual([['replica write'], ['replica read']])

    // A packet that is 20 ms late would make the connection seem silent, and the stop close it.
    cluster.simulation.setLink({ tailProbability: 0 })
    // Like the driver for Node.js, these callers go on until one of their statements fails.
    const write = async (k: number): Promise<void> => {
      for (;;) await driver.query(`INSERT INTO t (k) VALUES (${k})`, [], { level: CqlLevel.ONE })
    }
    const failures = Promise.all([1, 2, 3].map((k) => failureOf(write(k))))
    const [errors] = await cluster.run(Promise.all([failures, cluster.node(0).close()]))
    expect(errors.map(codeNameOf)).toEqual(Array(3).fill('unavailable'))
  })
})

deepTest('tables: a table above the sample: the estimate is near its size', () =>
  withTables({ nodes: 1, seed: 1, schema: [TABLE] }, async (world, cluster) => {
    await insertRows(world, 5_000)
    const { store, view } = cluster.node(0).coordinator.shared
    const table = schemaOf(view!.map).tables[0]!
    const id = table.keyspaceId
    const partitions = Array.from({ length: 1_024 }, (_, at) => keyspaceNumber(id) * 1_024 + at)
    const parts = { store, random: cluster.machine(0).ports.random, partitionBits: 10 }
    const exact = await cluster.run(measureTable(table, partitions, parts))
    expect(exact.cqlPartitions).toBe(5_000)
    const near = await cluster.run(measureTable(table, partitions, { ...parts, sampleBytes: 1e5 }))
    expect(near.bytes).not.toBe(exact.bytes)
    expect(Math.abs(near.bytes / exact.bytes - 1)).toBeLessThan(0.15)
  }),
)

test('CQL: the first election is slow: a change is refused before drivers give up', () =>
  withCluster(
    { seed: 1, node: { partitionBits: 10, gossipIntervalMs: 1_000 } },
    async (cluster) => {
      const world = new TableWorld(cluster)
      const create = 'CREATE TABLE "default".t (k int PRIMARY KEY)'
      const refusal = await world.failure(create)
      expect([codeNameOf(refusal), refusal.message]).toEqual([
        'unavailable',
        expect.stringContaining('electing a leader'),
      ])
      await cluster.advance(10_000)
      await world.run(create)
      world.close()
    },
  ))

deepTest('CQL: datacenters: UNAVAILABLE counts the live replicas of its level', () => {
  const replication = "{'class': 'NetworkTopologyStrategy', 'east': 2, 'west': 2}"
  const options = {
    replication,
    schema: [TABLE],
    datacenters: { east: 2, west: 2 },
    node: { home: 'east' },
  }
  return withTables(options, async (world, cluster) => {
    const [up, down] = cluster.nodesIn('west')
    const driver = await world.connect(up)
    cluster.pause(down!)
    await cluster.advance(20_000)
    const countsAt = async (level: CqlLevel) => {
      const deleting = driver.query('DELETE FROM t WHERE k = 1', [], { level })
      return (await failureOf(cluster.run(deleting))).details
    }
    expect(await countsAt(CqlLevel.ALL)).toMatchObject({ required: 4, received: 3 })
    expect(await countsAt(CqlLevel.LOCAL_QUORUM)).toMatchObject({ required: 2, received: 1 })
  })
})
