/**
 * Materialized views, beside tables with the same rows and beside Cassandra. The deep test starts
 * Cassandra, and with `MAKE_FIXTURES=1` it renews the recording of that server's answers.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { brotliCompressSync, brotliDecompressSync } from 'node:zlib'
import { type CqlConnection, CqlLevel, isSortKeyExact, loadClient } from '@cassiopeia/cql'
import { nodePorts } from '@cassiopeia/env'
import { parseAddress } from '@cassiopeia/protocol'
import { startCluster } from '@cassiopeia/server'
import { withTables } from '../../packages/tables/test/cql/cluster'
import { CassandraRun, planImport } from '../../packages/transfer/src/cassandra'
import { Cleanup } from '../integration/world'
import { seeds, testSeeds } from '../seed'
import { byTier, deepTest } from '../tiers'
import { names } from './cql-random/draw-table'
import { CREATE_TYPES, KEYSPACE } from './cql-random/draw-values'
import { type DrawnView, drawView } from './cql-random/draw-view'
import { answerOf, record, replay } from './cql-random/run'
import { createKeyspace, remoteServer } from './cql-random/servers'
import { VIEW_STATEMENTS } from './cql-random/view-statements'

const { hasCassandra, startCassandra } = require('../deep/cql/servers')

const RECORDING = join(__dirname, 'cql-random/view-answers.json.br')
const SETUP = [createKeyspace(KEYSPACE), `USE ${KEYSPACE}`, ...CREATE_TYPES]

const cleanup = new Cleanup()
afterEach(() => cleanup.run(), 120_000)

/** Returns each statement with its rows, its event, or its error's code. */
async function transcript(cql: CqlConnection, texts: readonly string[]): Promise<unknown[]> {
  const lines = []
  for (const text of texts) {
    const answer = await cql.query(text).then(
      (result) => result.change ?? loadClient().objectsOf(result),
      (error) => error.code,
    )
    lines.push([text, answer])
  }
  return JSON.parse(JSON.stringify(lines))
}

/** Whether two rows of the table, or two spellings of one, may compete for a key of the view. */
function hasLooseKeys({ table }: DrawnView): boolean {
  return [...table.partitionKey, ...table.clustering].some(({ type }) => !isSortKeyExact(type))
}

/** Copies the rows that the view should have into the table `twin`. */
async function fillTwin(cql: CqlConnection, { table, view, filter }: DrawnView): Promise<boolean> {
  const columns = names(view.columns)
  const where = filter ? `WHERE ${filter} ALLOW FILTERING` : ''
  const { rows } = await cql.query(`SELECT ${columns} FROM ${table.name} ${where}`)
  await cql.query(view.create[0]!)
  for (const row of rows) {
    if (row.slice(0, view.columns.length - view.regulars.length).includes(null)) continue
    // Only a view can have an empty partition key.
    if (view.partitionKey.length === 1 && row[0]!.length === 0) return false
    await cql.query(`INSERT INTO twin (${columns}) VALUES (${row.map(() => '?')})`, row)
  }
  return true
}

async function compareWithTwin(cql: CqlConnection, drawn: DrawnView): Promise<void> {
  const server = remoteServer(cql)
  const [table, view] = drawn.definitions
  await cql.query(table.text)
  for (const [at, step] of drawn.writes.entries()) {
    if (at === drawn.writes.length >> 1) await cql.query(view.text)
    await answerOf(server, step)
  }
  const hasTwin = await fillTwin(cql, drawn)
  for (const step of hasTwin ? drawn.selects : []) {
    if (/writetime|ttl/i.test(step.text)) continue
    const text = step.text.replace(`FROM ${drawn.view.name}`, 'FROM twin')
    const { message: _, ...expected } = await answerOf(server, { ...step, text })
    expect([view, step, await answerOf(server, step)]).toMatchObject([view, step, expected])
  }
  await cql.query('DROP TABLE twin')
}

testSeeds('views: random statements: answer as a table with the same rows does', 1, (seed) =>
  withTables({ seed, schema: SETUP }, async (world, cluster) => {
    const cql = await world.connect()
    for (let at = 0; at < byTier(6, 40); at += 1) {
      const drawn = drawView(100 * seed + at, 50)
      if (!hasLooseKeys(drawn)) await cluster.run(compareWithTwin(cql, drawn))
    }
  }),
)

test("views: changes of the schema: get Cassandra's recorded answers", () =>
  withTables({ nodes: 1, schema: SETUP }, async (world, cluster) => {
    const answers = await cluster.run(transcript(await world.connect(), VIEW_STATEMENTS))
    expect(answers).toEqual(JSON.parse(String(brotliDecompressSync(readFileSync(RECORDING)))))
  }))

const IMPORTED = [
  createKeyspace('shop'),
  'CREATE TABLE shop.t (k int, c int, "V" text, e vector<float, 2>, PRIMARY KEY (k, c))',
  `CREATE INDEX ON shop.t ("V") USING 'sai' WITH OPTIONS = {'case_sensitive': 'false'}`,
  "CREATE INDEX ON shop.t (e) USING 'sai' WITH OPTIONS = {'similarity_function': 'EUCLIDEAN'}",
  `CREATE MATERIALIZED VIEW shop.v AS SELECT "V", k, c FROM shop.t
    WHERE "V" IS NOT NULL AND k IS NOT NULL AND c > 1 PRIMARY KEY ("V", c, k)
    WITH CLUSTERING ORDER BY (c DESC, k ASC) AND comment = 'by name'`,
  ...[1, 2, 3].map((n) => `INSERT INTO shop.t (k, c, "V", e) VALUES (0, ${n}, 'Ann', [${n}, 1])`),
]
const AFTER_IMPORT = [
  'DESCRIBE KEYSPACE shop',
  'SELECT * FROM shop.v',
  `SELECT c FROM shop.t WHERE "V" = 'ANN'`,
  'SELECT c FROM shop.t ORDER BY e ANN OF [2.2, 1] LIMIT 2',
]

async function connected(contact: string): Promise<CqlConnection> {
  const address = parseAddress(contact)
  const cql = await loadClient().CqlConnection.open(nodePorts(), address, { timeoutMs: 60_000 })
  cleanup.add(() => cql.close())
  for (const name of [KEYSPACE, 'shop']) await cql.query(`DROP KEYSPACE IF EXISTS ${name}`)
  for (const text of SETUP) await cql.query(text)
  return cql
}

async function importShop(from: string, to: string): Promise<void> {
  const ports = nodePorts()
  const sideAt = (contact: string) => {
    const session = new (loadClient().CqlSession)(ports, [parseAddress(contact)])
    cleanup.add(() => session.close())
    return { session, level: CqlLevel.LOCAL_QUORUM }
  }
  const [source, target] = [sideAt(from), sideAt(to)]
  const plan = await planImport(source.session, target.session, { keyspace: 'shop' })
  expect(plan.gaps).toEqual([])
  const { signal } = new AbortController()
  const options = { ports, source, target, signal, concurrency: 2, onFinding: async () => {} }
  const run = new CassandraRun(plan, { ...options, goal: 'import' })
  await run.createSchema()
  expect(await run.run()).toBe(true)
}

deepTest(
  'views: beside Cassandra: statements get the same answers, and the import brings views along',
  async () => {
    if (!(await hasCassandra())) return
    const directory = await cleanup.directory()
    const settings = { materialized_views_enabled: true }
    const cassandra = await startCassandra(directory, { settings })
    cleanup.add(() => cassandra.stop())
    const cluster = await startCluster({ nodes: 1 })
    cleanup.add(() => cluster.close())
    const theirs = await connected(cassandra.addresses[0])
    const ours = await connected(cluster.contactPoints[0]!)
    for (const text of IMPORTED) await theirs.query(text)

    const answers = await transcript(theirs, VIEW_STATEMENTS)
    if (process.env.MAKE_FIXTURES) {
      writeFileSync(RECORDING, brotliCompressSync(JSON.stringify(answers)))
    }
    const ourAnswers = await transcript(ours, VIEW_STATEMENTS)

    await importShop(cassandra.addresses[0], cluster.contactPoints[0]!)
    answers.push(...(await transcript(theirs, AFTER_IMPORT)))
    ourAnswers.push(...(await transcript(ours, AFTER_IMPORT)))

    const differences = []
    for (const drawn of seeds(40).map((seed) => drawView(seed, 60))) {
      // Cassandra reverses an `IN` on a partition key that descends in the table.
      const isReversed = drawn.view.partitionKey.some(({ isDescending }) => isDescending)
      if (isReversed || hasLooseKeys(drawn)) continue
      const drop = { kind: 'define', text: `DROP MATERIALIZED VIEW ${drawn.view.name}` } as const
      const steps = [...drawn.definitions, ...drawn.writes, ...drawn.selects, drop]
      const recorded = await record(remoteServer(theirs), steps)
      differences.push(...(await replay(remoteServer(ours), recorded)).slice(0, 1))
    }
    expect([ourAnswers, differences]).toEqual([answers, []])
  },
  600_000,
)
