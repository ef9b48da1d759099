import { tablesSpan } from '@cassiopeia/cql'
import { isTombstone, keyspaceNumber } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { Visit } from '@cassiopeia/storage'
import { deepTest } from '../../../../test/tiers'
import { KEYSPACE, withTables } from './cluster'

async function liveCells(cluster: SimulatedCluster, index: number): Promise<number> {
  const { view, store } = cluster.node(index).coordinator.shared
  const { keyspaces, partitionBits } = view!.map
  const { id } = keyspaces!.find(({ name }) => name === KEYSPACE)!
  const length = 2 ** partitionBits
  const partitions = Array.from({ length }, (_, at) => keyspaceNumber(id) * length + at)
  let cells = 0
  const scan = store.scanRange({ partitions, ...tablesSpan(id) }, (cell, at) => {
    if (!isTombstone(cell, at)) cells += 1
    return Visit.next
  })
  await cluster.run(scan)
  return cells
}

deepTest(
  'sweep: a node fails while it removes a dropped table: the others do the rest',
  async () => {
    const node = { repairIntervalMs: 20_000, repairLagMs: 6_000 }
    const schema = ['CREATE TABLE t (p int PRIMARY KEY)']
    await withTables({ seed: 1, nodes: 3, node, schema }, async (world, cluster) => {
      for (let p = 0; p < 30; p += 1) await world.run('INSERT INTO t (p) VALUES (?)', [p])
      await cluster.advance(40_000)
      // During an earlier restart, the others have passed over the partitions of node 2.
      cluster.kill(2)
      await cluster.advance(30_000)
      await cluster.run(cluster.restart(2))
      await cluster.advance(20_000)
      // A large table would keep node 2 busy for longer than the others need.
      const { store } = cluster.node(2).coordinator.shared
      jest.spyOn(store, 'scanRange').mockRejectedValue(new Error('not yet'))
      await world.run('DROP TABLE t')
      await cluster.advance(30_000)
      cluster.kill(2)
      await cluster.advance(120_000)
      expect([await liveCells(cluster, 0), await liveCells(cluster, 1)]).toEqual([0, 0])
    })
  },
)

test('dead tables: a keyspace is dropped: its description with ids creates it again', () => {
  const schema = [
    'CREATE TABLE t (k int, c int, PRIMARY KEY (k, c))',
    'CREATE MATERIALIZED VIEW m AS SELECT * FROM t WHERE k > 0 AND c > 0 PRIMARY KEY (c, k)',
  ]
  return withTables({ nodes: 1, schema }, async (world) => {
    const describe = () => world.run('DESCRIBE KEYSPACE ks WITH INTERNALS')
    const rows = await describe()
    await world.run('DROP KEYSPACE ks')
    for (const row of rows) await world.run(row.create_statement as string)
    expect(await describe()).toEqual(rows)
  })
})
