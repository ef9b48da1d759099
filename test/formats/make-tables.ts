import { BATCH_TABLE_NUMBER, type CqlConnection, loadClient, tablePrefix } from '@cassiopeia/cql'
import {
  afterPrefix,
  COLOCATED_KEY_PREFIX,
  cellKey,
  cellSize,
  cellValue,
  keyspaceNumber,
  parseAddress,
  ROOT_USER,
} from '@cassiopeia/protocol'
import { Visit } from '@cassiopeia/storage'
import { connectClient } from '../../packages/kv/test/node/support'
import { type Node, startCluster } from '../../packages/server/src'
import { filesOf } from './frozen'

/** Makes the fixture `tables-1`: the data directory of a node with CQL tables, after a crash. */

export const NODE = Object.freeze({
  secret: 'the secret of the fixtures',
  partitionBits: 10,
  segmentBytes: 4_096,
})
export const PASSWORD = 'the password of ann'
export const GRANTS = [
  { kind: 'read-table', prefix: 'kinds', keyspace: 'shop' },
  { kind: 'write-table', prefix: 'hits', keyspace: 'shop' },
  { kind: 'schema', prefix: '' },
] as const

/** The rows of the first partition key are flushed. Those of the second are in the commit log. */
export const FLUSHED = 1
export const LOGGED = 2

const UUID_1 = 'ffffffff-0000-1000-8000-000000000000'
const UUID_2 = '00000000-0001-1000-8000-000000000000'
const UUID_3 = '00000000-0001-1000-9000-000000000000'

/** Literals of each type that a key can have, in ascending order. */
export const SORTED: readonly (readonly [type: string, ...literals: string[]])[] = [
  ['ascii', "''", "'A'", "'a'", "'ab'"],
  ['text', "'z'", "'é'", "'😀'"],
  ['blob', '0x', '0x00', '0x0001', '0x01', '0xff'],
  ['boolean', 'false', 'true'],
  ['inet', "'::1'", "'192.0.2.1'"],
  ['uuid', UUID_1, UUID_2, '00000000-0000-4000-8000-000000000000'],
  ['timeuuid', UUID_1, UUID_2, UUID_3],
  ['tinyint', '-128', '0', '127'],
  ['smallint', '-32768', '-1', '256'],
  ['int', 'blobAsInt(0x)', '-2147483648', '0', '2147483647'],
  ['bigint', '-9223372036854775808', '-256', '9223372036854775807'],
  ['varint', `-${'9'.repeat(90)}`, '-1', '128', '9'.repeat(90)],
  ['float', '-Infinity', '-0.0', '0.0', '1.5', 'NaN'],
  ['double', '-1e300', '-0.0', '5e-324', 'Infinity', 'NaN'],
  ['decimal', '-12.50', '0.00', '0.001', '1.10', '1e40'],
  ['timestamp', '-1', "'2001-02-03T04:05:06.007Z'"],
  ['date', "'1969-12-31'", "'2001-02-03'"],
  ['time', "'00:00:00'", "'23:59:59.999999999'"],
  ['frozen<list<int>>', '[]', '[1]', '[1, 2]', '[2]'],
  ['frozen<set<text>>', "{'b', 'a'}", "{'b'}"],
  ['frozen<map<text, decimal>>', "{'a': 1.0}", "{'a': 2, 'b': 0}"],
  ['tuple<int, text>', "(null, 'a')", '(1, null)', "(1, 'a')"],
  ['frozen<address>', "{city: 'Bonn'}", "{city: 'Ulm', zip: 89073}"],
  ['vector<float, 2>', '[-1, 2]', '[0.5, 0]'],
  ['vector<text, 2>', "['a', 'b']", "['ab', '']"],
]

const SCHEMA = [
  "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
  'USE shop',
  'CREATE TYPE address (city text, zip int)',
  ...SORTED.map(
    ([type], i) => `CREATE TABLE sorted_${i} (p int, up ${type}, down ${type}, v ${type}, n int,
      PRIMARY KEY (p, up, down)) WITH CLUSTERING ORDER BY (up ASC, down DESC)`,
  ),
  `CREATE TABLE kinds (p int, c int, d int, s int static, a text, b text, span duration,
    l list<int>, e set<int>, m map<text, int>, u address, gone int, PRIMARY KEY (p, c, d))
    WITH comment = 'each kind of cell' AND compaction = {'class': 'LeveledCompactionStrategy'}`,
  'CREATE INDEX by_key ON kinds (keys(m))',
  'CREATE TABLE hits (p int PRIMARY KEY, n counter)',
  'CREATE TABLE batched (p int PRIMARY KEY, v text)',
  'CREATE TABLE "default".pairs (p int, q text, v text, PRIMARY KEY ((p, q)))',
]

/** Statements whose cells depend on neither the clock nor chance. All of these cells are dated. */
export function repeatableWrites(p: number): string[] {
  const at = 'USING TIMESTAMP 1000'
  const row = `WHERE p = ${p} AND c = 1 AND d = 1`
  return [
    ...SORTED.map(([, ...literals], i) => {
      const insert = `INSERT INTO sorted_${i} (p, up, down, v, n) VALUES`
      const rows = literals.map((v, n) => `${insert} (${p}, ${v}, ${v}, ${v}, ${n})`)
      return `BEGIN UNLOGGED BATCH ${at} ${rows.join(';')} APPLY BATCH`
    }),
    `INSERT INTO "default".pairs (p, q, v) VALUES (${p}, 'q', '${'long '.repeat(40)}') ${at}`,
    `DELETE FROM kinds USING TIMESTAMP -5 WHERE p = ${p}`,
    `INSERT INTO kinds (p, c, d, a, b, span, e)
      VALUES (${p}, 1, 1, 'dated', null, 1mo2d3ns, {1}) ${at}`,
    `UPDATE kinds ${at} SET e = e + {2}, m['k'] = 1, u.city = 'Ulm' ${row}`,
    `DELETE l, m['other'] FROM kinds ${at} ${row}`,
    `UPDATE kinds ${at} SET s = 1 WHERE p = ${p}`,
    `DELETE FROM kinds ${at} WHERE p = ${p} AND c = 2 AND d = 1`,
    `DELETE FROM kinds ${at} WHERE p = ${p} AND c = 3 AND d > 1 AND d <= 5`,
    `DELETE FROM kinds ${at} WHERE p = ${p} AND c >= 100`,
  ]
}

function otherWrites(p: number): string[] {
  const insert = (c: number, d: number, a: string) =>
    `INSERT INTO kinds (p, c, d, a, gone) VALUES (${p}, ${c}, ${d}, '${a}', 0)`
  const row = `WHERE p = ${p} AND c = 4 AND d = 1`
  return [
    `${insert(2, 1, 'below a dated delete')} USING TIMESTAMP 999`,
    `${insert(3, 5, 'below a dated range')} USING TIMESTAMP 999`,
    `${insert(3, 6, 'beside a dated range')} USING TIMESTAMP 999`,
    insert(4, 1, 'recent'),
    `UPDATE kinds SET l = [2], e = {1, 2}, u = {zip: 1} ${row}`,
    `UPDATE kinds SET l = [1] + l, e = e - {1} ${row}`,
    `UPDATE kinds SET l = l + [3], b = null ${row}`,
    `UPDATE kinds SET s = 2 WHERE p = ${p}`,
    `${insert(5, 1, 'expires')} USING TTL 86400`,
    `${insert(6, 1, 'by a condition')} IF NOT EXISTS`,
    insert(7, 1, 'below a delete'),
    `DELETE FROM kinds WHERE p = ${p} AND c = 7 AND d = 1`,
    insert(8, 1, 'below a range'),
    `DELETE FROM kinds WHERE p = ${p} AND c > 7 AND c < 10`,
    `UPDATE hits SET n = n + 7 WHERE p = ${p}`,
    `UPDATE hits SET n = n - 2 WHERE p = ${p}`,
  ]
}

/** The node crashes when it has stored the record of this batch, and none of its rows. */
const BATCH = `BEGIN BATCH INSERT INTO batched (p, v) VALUES (1, 'one');
  INSERT INTO batched (p, v) VALUES (2, 'two') APPLY BATCH`

/** Returns the values of all rows but those of `BATCH`, as hexadecimal texts. */
export async function readRows(cql: CqlConnection): Promise<Record<string, unknown>> {
  const selects = [
    ...[...SORTED.map((_, i) => `sorted_${i}`), 'hits', '"default".pairs'].map(
      (t) => `* FROM ${t}`,
    ),
    'p, c, d, s, a, b, span, l, e, m, u, writetime(a) FROM kinds',
  ]
  const found: Record<string, unknown> = {}
  for (const select of selects) {
    const result = await cql.query(`SELECT ${select}`)
    if (result.kind !== 'rows') throw new Error(`${select} has returned no rows`)
    found[select] = result.rows.map((row) => row.map((value) => value?.toString('hex') ?? null))
  }
  return found
}

/** Returns all colocated cells of a node, with tombstones. */
export async function cellsOf(node: Node): Promise<Buffer[]> {
  const { store, view } = node.coordinator.shared
  const count = 2 ** NODE.partitionBits
  const partitions = [0, ...view!.map.keyspaces!.map(({ id }) => keyspaceNumber(id))].flatMap(
    (number) => Array.from({ length: count }, (_, i) => number * count + i),
  )
  const range = { lower: COLOCATED_KEY_PREFIX, upper: afterPrefix(COLOCATED_KEY_PREFIX) }
  const cells: Buffer[] = []
  await store.scanRange({ partitions, ...range }, (cell, at) => {
    cells.push(Buffer.from(cell.subarray(at, at + cellSize(cell, at))))
    return Visit.next
  })
  return cells
}

/** Runs statements, and returns the keys and values that they have stored, as hexadecimal texts. */
export async function storedBy(node: Node, cql: CqlConnection, statements: readonly string[]) {
  const before = new Set((await cellsOf(node)).map((cell) => cell.toString('hex')))
  for (const statement of statements) await cql.query(statement)
  return (await cellsOf(node))
    .filter((cell) => !before.has(cell.toString('hex')))
    .map((cell) => `${cellKey(cell, 0).toString('hex')} ${cellValue(cell, 0).toString('hex')}`)
}

export async function makeTables() {
  const node = { ...NODE, repairIntervalMs: 20_000, repairLagMs: 6_000 }
  const cluster = await startCluster({ simulated: true, nodes: 1, seed: 'formats', node })
  const address = parseAddress(cluster.contactPoints[0]!)
  const login = { username: ROOT_USER, password: NODE.secret }
  const cql = await cluster.run(
    loadClient().CqlConnection.open(cluster.clientPorts('cql'), address, login),
  )
  const run = (statements: readonly string[]) =>
    cluster.run(async () => {
      for (const statement of statements) await cql.query(statement)
    })
  await run(SCHEMA)
  const client = await connectClient(cluster, { secret: NODE.secret })
  await cluster.run(client.access.addUser('ann', { password: PASSWORD, grants: GRANTS }))

  // The sweep writes the first cell again without its value, and gives the third a tombstone.
  await run([
    `INSERT INTO "default".pairs (p, q, v) VALUES (0, 'swept', 'hidden')`,
    `UPDATE "default".pairs SET v = 'hides' WHERE p = 0 AND q = 'swept'`,
    `INSERT INTO "default".pairs (p, q, v) VALUES (0, 'gone', 'hidden')`,
    `DELETE FROM "default".pairs WHERE p = 0 AND q = 'gone'`,
  ])
  await cluster.advance(90_000)

  const written = await cluster.run(storedBy(cluster.node(0), cql, repeatableWrites(FLUSHED)))
  await run(otherWrites(FLUSHED))
  // These keys end the segment of the commit log that has the rows, so that the flush removes it.
  for (let i = 0; i < 50; i += 1) await cluster.run(client.set(`key-${i}`, 'value '.repeat(30)))
  await cluster.run(cluster.node(0).coordinator.shared.store.flush())
  await run([...repeatableWrites(LOGGED), ...otherWrites(LOGGED), 'ALTER TABLE kinds DROP gone'])
  const rows = await cluster.run(readRows(cql))

  const machine = cluster.machine(0)
  const record = tablePrefix({
    keyspaceId: cluster.node(0).coordinator.shared.view!.map.keyspaces![0]!.id,
    number: BATCH_TABLE_NUMBER,
  })
  const hasRecord = (path: string) =>
    path.includes('/commit-log/') && machine.disk.peek(path).includes(record)
  const batch = cql.query(BATCH)
  await cluster.simulation.runUntil(() => machine.disk.paths().some(hasRecord))
  const fixture = { files: filesOf(machine), nowMs: cluster.simulation.nowMs, rows, written }
  await cluster.run(batch)
  cql.close()
  await cluster.run(client.disconnect())
  await cluster.close()
  return fixture
}
