import { readFile, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { CassioClient, SqlView } from '@cassiopeia/client'
import { readSqliteBinary } from '@cassiopeia/env'
import type { SqlEngine, Sqlite } from '@cassiopeia/sql'
import { CASSIO } from '../integration/processes'
import { Cleanup, until } from '../integration/world'
import { deepTest } from '../tiers'
import { exchangeProgram, releasedClient, startMixedCluster } from './mixed-cluster'
import type { Released } from './released'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const OLD = 'CREATE TABLE t (id TEXT PRIMARY KEY, v ANY, n INTEGER DEFAULT 1) STRICT;'
const WIDER = OLD.replace('v ANY', "v ANY, w TEXT DEFAULT 'w'")
const ORDINARY = `${WIDER.replace('DEFAULT 1', 'DEFAULT 2')} CREATE TABLE u (id BIGINT PRIMARY KEY)`

/**
 * Lets an unpacked release run SQL. Its bundle has the code, but lacks SQLite and the module of the
 * node's thread, and exports only the SDK.
 * @returns its `sqlite`.
 */
async function addSql({ program }: Released): Promise<Sqlite> {
  const root = join(dirname(program), '..')
  await symlink(join(__dirname, '../../node_modules'), join(root, 'node_modules'), 'junction')
  const text = await readFile(join(root, 'bundle', 'cassio.js'), 'utf8')
  const path = join(root, 'bundle', 'sql-thread.js')
  await writeFile(path, `${text}\ninit_sql_thread();module.exports={SqlEngine,runSqlView}`)
  const Engine = require(path).SqlEngine as typeof SqlEngine
  return { open: (store, ports, options) => new Engine(store, readSqliteBinary(), ports, options) }
}

function failureOf(view: SqlView): string | undefined {
  try {
    view.query('SELECT 1')
    return undefined
  } catch (error) {
    return (error as Error).message
  }
}

deepTest(
  'processes: SQL from f8d857f6: new schemas wait for all nodes, and stop its own views',
  async () => {
    const plan = {
      release: 'f8d857f6',
      nodes: 2,
      rf: 2,
      flags: ['--partition-bits', '10'],
    } as const
    const mixed = await startMixedCluster(cleanup, 2, plan)
    const { cluster, released } = mixed
    const [first, second] = cluster.nodes
    const sqlite = await addSql(released)
    const old = (await releasedClient(mixed, cleanup)) as CassioClient
    await old.sql.applySchema(OLD)
    await old.sql.write("INSERT INTO t VALUES ('a/1', 1.5, 7)")
    await old.set('sql/t/lacking', { id: 'lacking' })
    const view = await old.sql.view(sqlite)

    await exchangeProgram(cluster, first!, CASSIO)
    const put = (sql: string) =>
      fetch(`http://${first!.address}/v1/schema`, { method: 'PUT', body: sql })
    expect(await (await put(ORDINARY)).text()).toMatch(/feature level 1 .* runs an earlier/)
    expect((await put(WIDER)).status).toBe(200)
    const body = "INSERT INTO t (id, v) VALUES ('real', 2.0)"
    await fetch(`http://${first!.address}/v1/transactions`, { method: 'POST', body })
    const all = 'SELECT * FROM t ORDER BY id'
    const rows = [
      { id: 'a/1', v: 1.5, w: 'w', n: 7 },
      { id: 'lacking', v: null, w: 'w', n: 1 },
      { id: 'real', v: 2, w: 'w', n: 1 },
    ]
    await until('the released view has the row', () => view.query(all).length === 3)
    expect(view.query(all)).toEqual(rows)

    await exchangeProgram(cluster, second!, CASSIO)
    const events = old.sql.subscribe('SELECT * FROM t')
    await events.next()
    await until('the level has risen', async () => (await put(ORDINARY)).status === 200)
    await until('the released view has failed', () =>
      /needs Cassiopeia 0.3.0/.test(`${failureOf(view)}`),
    )
    await expect(view.write("INSERT INTO t (id) VALUES ('b')")).rejects.toThrow(
      'upgrade this program',
    )
    await expect(old.sql.view(sqlite)).rejects.toThrow('upgrade this program')

    // Through a node, the released SDK has all that is new.
    const { seen } = await old.sql.applySchema(ORDINARY.replace('v ANY', 'v ANY, x INT'))
    expect(await old.sql.query(all, [], { after: seen })).toMatchObject(rows)
    expect((await events.next()).value).toMatchObject({ columns: ['id', 'v', 'x', 'w', 'n'] })
    await old.sql.write("INSERT INTO u VALUES ('5')")
    expect(await old.sql.query('SELECT id FROM u')).toEqual([{ id: 5 }])
  },
)
