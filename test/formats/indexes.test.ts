/** The postings and the catalogue of indexes, as feature level 8 writes them. */
import {
  cellKey,
  cellValue,
  FIRST_LOCAL_PARTITION,
  isTombstone,
  LOCAL_SLOTS,
} from '@cassiopeia/protocol'
import type { SimulatedCluster } from '../../packages/server/src'
import { Catalogue } from '../../packages/tables/src/indexes/catalogue'
import { type TableWorld, withTables } from '../../packages/tables/test/cql/cluster'
import { filesOf, frozen, putFiles } from './frozen'

const OPTIONS = { nodes: 1, seed: 'formats', node: { segmentBytes: 4_096 } }
/** This text makes both a term and a row's key too long for a posting. */
const LONG = 'x'.repeat(300)
/** The target of each index, and a condition that only the row 1 meets. */
const INDEXES = {
  p: 'p = 1',
  c: "c = 'c1'",
  s: 's = 1',
  n: 'n < -0.5 AND n > -1.5',
  v: `v = '${LONG}1'`,
  l: 'l CONTAINS 1',
  'KEYS(m)': "m CONTAINS KEY 'k1'",
  'ENTRIES(m)': "m['k1'] = 1",
  'FULL(f)': 'f = {1}',
}

/** Short vectors are stored as floats, and long ones as bytes. */
const DIMENSIONS = [3, 130]

const vectorOf = (k: number, length: number) => `[${Array.from({ length }, (_, i) => (i + k) % 5)}]`
const storeOf = (cluster: SimulatedCluster) => cluster.node(0).coordinator.shared.store

/** Leaves postings in a table and in the commit log. */
async function fill(world: TableWorld): Promise<void> {
  const { cluster } = world
  await world.run(`CREATE TABLE t (k int, p int, c text, s int static, n double, v text,
    l list<int>, m map<text, int>, f frozen<set<int>>, PRIMARY KEY ((k, p), c))
    WITH CLUSTERING ORDER BY (c DESC)`)
  for (const [i, target] of Object.keys(INDEXES).entries()) {
    await world.run(`CREATE INDEX i${i} ON t (${target}) USING 'sai'`)
  }
  await world.run(
    'CREATE TABLE u (k int PRIMARY KEY, v int, v3 vector<float, 3>, v130 vector<float, 130>)',
  )
  for (const length of DIMENSIONS) await world.run(`CREATE INDEX ON u (v${length}) USING 'sai'`)
  await world.run(`CREATE MATERIALIZED VIEW by_v AS SELECT k, v FROM u
    WHERE v IS NOT NULL AND k IS NOT NULL PRIMARY KEY (v, k)`)
  await cluster.advance(2_000)
  for (const k of [1, 2]) {
    // The long list gets the wildcard.
    const [c, list] = k === 1 ? ['c1', [1]] : [LONG, Array(1_025).fill(2)]
    await world.run(`INSERT INTO t (k, p, c, s, n, v, l, m, f)
      VALUES (${k}, ${k}, '${c}', ${k}, -${k}, '${LONG}${k}', [${list}], {'k${k}': ${k}}, {${k}})`)
    const vectors = DIMENSIONS.map((length) => vectorOf(k, length))
    await world.run(`INSERT INTO u (k, v, v3, v130) VALUES (${k}, ${k}, ${vectors})`)
    if (k === 1) await cluster.run(storeOf(cluster).flush())
  }
}

async function localCells(cluster: SimulatedCluster): Promise<string[]> {
  const cells: string[] = []
  const last = FIRST_LOCAL_PARTITION + LOCAL_SLOTS - 1
  const scan = storeOf(cluster).scan(FIRST_LOCAL_PARTITION, last, undefined, (cell, at) => {
    const text = `${cellKey(cell, at).toString('hex')} ${cellValue(cell, at).toString('latin1')}`
    if (!isTombstone(cell, at)) cells.push(text)
    return true
  })
  await cluster.run(scan)
  return cells
}

afterEach(() => jest.restoreAllMocks())

test('formats: indexes: are written as they were, and serve without a new build', () =>
  withTables(OPTIONS, async (world, cluster) => {
    await fill(world)
    const written = await localCells(cluster)
    cluster.kill(0)
    const files = await frozen('indexes-1', async () => filesOf(cluster.machine(0)))
    await cluster.advance(60_000)
    cluster.machine(0).disk.wipe()
    putFiles(cluster.machine(0), files)
    const builds = jest.spyOn(Catalogue.prototype, 'markBuilt')
    await cluster.run(cluster.restart(0))
    await cluster.advance(3_000)

    expect(await localCells(cluster)).toEqual(written)
    expect(builds).not.toHaveBeenCalled()
    const conditions = Object.values(INDEXES)
    expect(await world.run('SELECT * FROM system."IndexInfo"')).toHaveLength(
      conditions.length + DIMENSIONS.length,
    )
    for (const where of conditions) {
      expect([where, await world.run(`SELECT k FROM t WHERE ${where}`)]).toEqual([
        where,
        [{ k: 1 }],
      ])
    }
    expect(await world.run('SELECT k FROM t WHERE l CONTAINS 2')).toEqual([{ k: 2 }])
    expect(await world.run('SELECT k FROM by_v WHERE v = 2')).toEqual([{ k: 2 }])
    for (const length of DIMENSIONS) {
      const nearest = `SELECT k FROM u ORDER BY v${length} ANN OF ${vectorOf(1, length)} LIMIT 1`
      expect(await world.run(nearest)).toEqual([{ k: 1 }])
    }
  }))
