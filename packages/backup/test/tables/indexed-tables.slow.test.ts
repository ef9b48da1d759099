/** Restores of tables that have indexes and views. */
import { chooseSeed } from '../../../../test/seed'
import { deepTest } from '../../../../test/tiers'
import { TableWorld } from '../../../tables/test/cql/cluster'
import { INDEXES, IndexedRows, TABLE, TUNING, VIEW } from '../../../tables/test/cql/indexed-rows'
import { Site } from '../restore/world'

async function withRows(
  nodes: number,
  body: (site: Site, world: TableWorld, rows: IndexedRows) => Promise<void>,
): Promise<void> {
  await using site = await Site.start(`${chooseSeed()}`, { nodes, tuning: TUNING })
  const world = new TableWorld(site.cluster)
  try {
    await site.run(site.client.keyspaces.create('ks'))
    for (const text of ['USE ks', TABLE, ...INDEXES]) await world.run(text)
    const rows = new IndexedRows(world)
    await site.run(rows.fill())
    await body(site, world, rows)
  } finally {
    world.close()
  }
}

test('restore, indexes: their names have moved to another table: they return', () =>
  withRows(1, async (site, world) => {
    const described = () => world.run('DESCRIBE KEYSPACE ks')
    await world.run('CREATE TABLE u (k int PRIMARY KEY, a int)')
    const saved = await described()
    await site.backUp()
    await world.run('DROP INDEX by_a')
    await world.run('DROP MATERIALIZED VIEW m')
    await world.run('CREATE INDEX by_a ON u (a)')
    await world.run(VIEW.replace('FROM t', 'FROM u'))
    await site.restore({ keyspace: 'ks' })
    expect(await described()).toEqual(saved)
  }))

test('restore, indexes: values and vectors have changed: the first queries find the saved ones', () =>
  withRows(1, async (site, world, rows) => {
    await site.backUp()
    await world.run('UPDATE t SET a = 0, b = 9, e = [0, 1] WHERE k IN (0, 1, 99)')
    await site.cluster.advance(2_000)
    await site.restore({ keyspace: 'ks' })
    await site.run(rows.check())
  }))

deepTest('restore, indexes: they are in use while a node joins: no query fails', () =>
  withRows(3, async (site, _, rows) => {
    await site.backUp()
    jest.spyOn(rows, 'change').mockResolvedValue()
    await site.run(() => {
      const work = Promise.all([site.cluster.add(), site.begin({ keyspace: 'ks' }).result])
      return rows.during(work, 10)
    })
  }),
)

deepTest('restore, indexes: a node misses a restore under another name: it builds them', () =>
  withRows(3, async (site, world, rows) => {
    const { cluster } = site
    await site.backUp()
    cluster.kill(2)
    await cluster.advance(5_000)
    await site.restore({ keyspace: 'ks', as: 'copy' })
    await site.run(cluster.restart(2))
    await cluster.advance(30_000)
    cluster.kill(0)
    rows.session = world.newSession([2], { keyspace: 'copy' })
    await site.run(rows.check())
  }),
)
