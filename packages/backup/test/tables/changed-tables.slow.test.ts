/** Restores of one table, against changes of its types and against other restores. */
import { CqlLevel } from '@cassiopeia/cql'
import { chooseSeed } from '../../../../test/seed'
import { TableRestores } from '../../../tables/src/restore/table-restores'
import { TableWorld } from '../../../tables/test/cql/cluster'
import { SECRET, Site } from '../restore/world'

const TABLE = { keyspace: 'shop', table: 't' }

afterEach(() => jest.restoreAllMocks())

type Run = (...statements: string[]) => Promise<Record<string, unknown>[]>

async function withShop(body: (site: Site, run: Run) => Promise<void>): Promise<void> {
  const node = { secret: SECRET, repairLagMs: 100, partitionBits: 10 }
  const site = await Site.start(`${chooseSeed()}`, { nodes: 1, node })
  const cql = new TableWorld(site.cluster, { password: SECRET })
  try {
    await site.run(site.client.keyspaces.create('shop'))
    await body(site, async (...statements) => {
      let rows: Record<string, unknown>[] = []
      for (const text of statements) rows = await cql.run(text, [], { level: CqlLevel.QUORUM })
      return rows
    })
  } finally {
    cql.close()
    await site.cluster.close()
  }
}

test('tables: the type of a partition key has got a field: no row is out of reach', () =>
  withShop(async (site, run) => {
    await run(
      'CREATE TYPE shop.id (a int)',
      'CREATE TABLE shop.t (k frozen<id> PRIMARY KEY, v int)',
      'INSERT INTO shop.t (k, v) VALUES ({a: 1}, 7)',
    )
    await site.backUp()
    await run('DROP TABLE shop.t', 'ALTER TYPE shop.id ADD b int')

    const refusal = await site.restore(TABLE).then(
      () => undefined,
      (error: Error) => error.message,
    )

    if (refusal !== undefined) expect(refusal).toContain('The type shop.id has')
    else expect(await run('SELECT v FROM shop.t WHERE k = {a: 1}')).toEqual([{ v: 7 }])
  }))

test('tables: two restores of one table begin together: it gets the rows of one point', () =>
  withShop(async (site, run) => {
    await run('CREATE TABLE shop.t (k int PRIMARY KEY)', 'INSERT INTO shop.t (k) VALUES (1)')
    const first = await site.backUp()
    await site.cluster.advance(5_000)
    await run('TRUNCATE shop.t', 'INSERT INTO shop.t (k) VALUES (2)')
    const second = await site.backUp()
    await run('TRUNCATE shop.t')
    // Each run has read the schema before the other one begins its filling.
    const { answer } = TableRestores.prototype
    const waiting: (() => void)[] = []
    jest.spyOn(TableRestores.prototype, 'answer').mockImplementation(async function (
      this: TableRestores,
      ...all
    ) {
      if ((all[0] as { action: string }).action === 'begin') {
        await new Promise<void>((resolve) => {
          if (waiting.push(resolve) >= 2) for (const goOn of waiting) goOn()
        })
      }
      return answer.apply(this, all)
    })

    await site.run(() =>
      Promise.allSettled([
        site.begin({ atMs: first.point.takenAtMs }).result,
        site.begin({ ...TABLE, atMs: second.point.takenAtMs }).result,
      ]),
    )

    expect(await run('SELECT k FROM shop.t')).toHaveLength(1)
  }))

test('tables: a table has a view: it returns too, under another name if its own is taken', () =>
  withShop(async (site, run) => {
    await run(
      'CREATE TABLE shop.t (k int PRIMARY KEY, v int)',
      `CREATE MATERIALIZED VIEW shop.m AS SELECT * FROM shop.t
        WHERE k > 0 AND v IS NOT NULL PRIMARY KEY (v, k)`,
      'UPDATE shop.t SET v = 7 WHERE k IN (0, 1)',
    )
    await site.backUp()
    await run('UPDATE shop.t SET v = 8 WHERE k IN (1, 2)')
    await site.restore(TABLE)
    expect(await run('SELECT * FROM shop.m')).toEqual([{ v: 7, k: 1 }])

    await run('DROP MATERIALIZED VIEW shop.m', 'DROP TABLE shop.t')
    await run('CREATE TABLE shop.m (k int PRIMARY KEY)')
    await site.restore(TABLE)
    const [view] = await run('SELECT view_name FROM system_schema.views')
    expect(await run(`SELECT * FROM shop.${view!.view_name}`)).toEqual([{ v: 7, k: 1 }])
  }))
