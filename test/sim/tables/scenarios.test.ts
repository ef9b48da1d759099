import { CqlLevel } from '@cassiopeia/cql'
import { type TableOptions, withTables } from '../../../packages/tables/test/cql/cluster'

const schema = ['CREATE TABLE t (p int, c int, a text, b text, PRIMARY KEY (p, c))']

test('tables: a deleted row is inserted without columns: its values stay deleted', async () => {
  await withTables({ schema, nodes: 1 }, async (world) => {
    await world.run("UPDATE t SET a = 'old' WHERE p = 1 AND c = 1")
    await world.run('DELETE FROM t WHERE p = 1 AND c = 1')
    await world.run('INSERT INTO t (p, c) VALUES (1, 1)')
    expect(await world.run('SELECT c, a FROM t WHERE p = 1')).toEqual([{ c: 1, a: null }])
  })
})

test('tables: a column is dropped and added again: a prepared write reaches it', async () => {
  await withTables({ schema, nodes: 1 }, async (world) => {
    const insert = 'INSERT INTO t (p, c, a) VALUES (1, 1, ?)'
    await world.run(insert, ['old'])
    await world.run('ALTER TABLE t DROP a')
    await world.run('ALTER TABLE t ADD a text')
    await world.run(insert, ['new'])
    expect(await world.run('SELECT a FROM t WHERE p = 1')).toEqual([{ a: 'new' }])
  })
})

test('tables: TRUNCATE while a member is cut off: its later write is not lost', async () => {
  await withTables({ schema, nodes: 3 }, async (world, cluster) => {
    const [near, cutOff] = [await world.connect(0), await world.connect(2)]
    cluster.partition([[0, 1], [2]])
    await cluster.run(Promise.allSettled([near.query('TRUNCATE t')]))
    const insert = 'INSERT INTO t (p, c) VALUES (1, 1)'
    await cluster.run(cutOff.query(insert, [], { level: CqlLevel.ONE }))
    cluster.heal()
    await cluster.advance(5_000)
    expect(await world.run('SELECT c FROM t', [], { level: CqlLevel.ALL })).toEqual([{ c: 1 }])
  })
})

test('tables: two datacenters write one row during a cut: both columns stay', async () => {
  const options: TableOptions = {
    schema,
    datacenters: { east: 1, west: 1 },
    node: { home: 'east' },
    replication: "{'class': 'NetworkTopologyStrategy', 'east': 1, 'west': 1}",
  }
  await withTables(options, async (world, cluster) => {
    const [east, west] = ['east', 'west'].map((name) => world.newSession(cluster.nodesIn(name)))
    const local = { level: CqlLevel.LOCAL_QUORUM }
    await world.run("INSERT INTO t (p, c, a, b) VALUES (1, 1, '', '')", [], { level: CqlLevel.ALL })
    cluster.cutDatacenter('west')
    await cluster.run(east!.run("UPDATE t SET a = 'east' WHERE p = 1 AND c = 1", [], local))
    await cluster.run(west!.run("UPDATE t SET b = 'west' WHERE p = 1 AND c = 1", [], local))
    await cluster.advance(6_000)
    cluster.heal()
    await cluster.advance(15_000)
    for (const session of [east!, west!]) {
      const rows = await cluster.run(session.run('SELECT a, b FROM t WHERE p = 1', [], local))
      expect(rows).toEqual([{ a: 'east', b: 'west' }])
    }
  })
})

test('tables: a batch times out, and hints have room for a part: no part appears', async () => {
  const options: TableOptions = {
    schema,
    nodes: 3,
    node: { hintBytesMax: 16_384 },
    replication: "{'class': 'SimpleStrategy', 'replication_factor': 1}",
  }
  const [partitions, rows] = [8, 40]
  await withTables(options, async (world, cluster) => {
    const connection = await world.connect(0)
    const batchOf = (p: number) => {
      const insert = (c: number) =>
        `INSERT INTO t (p, c, a) VALUES (${p}, ${c}, '${'x'.repeat(999)}')`
      const inserts = Array.from({ length: rows }, (_, c) => insert(c))
      return `BEGIN BATCH ${inserts.join('; ')} APPLY BATCH`
    }
    cluster.partition([[0, 1], [2]])
    const writes = Array.from({ length: partitions }, (_, p) => connection.query(batchOf(p)))
    const outcomes = await cluster.run(Promise.allSettled(writes))
    expect(outcomes.map(({ status }) => status)).toContain('rejected')
    // The mutations that wait behind the cut are lost with their connection.
    cluster.kill(2)
    cluster.heal()
    await cluster.run(cluster.restart(2))
    await cluster.advance(15_000)
    const counts = await world.run('SELECT count(*) AS n FROM t GROUP BY p')
    expect(counts.filter(({ n }) => n !== BigInt(rows))).toEqual([])
  })
})
