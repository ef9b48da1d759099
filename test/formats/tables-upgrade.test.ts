import { type CqlConnection, CqlLevel, loadClient } from '@cassiopeia/cql'
import { FEATURE_LEVEL_MAX } from '@cassiopeia/protocol'
import { CASSIO } from '../integration/processes'
import { Cleanup, until } from '../integration/world'
import { deepTest } from '../tiers'
import { connectCql, exchangeProgram, startMixedCluster } from './mixed-cluster'
import { RELEASE_LEVELS } from './released'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const numbers = (count: number) => Array.from({ length: count }, (_, i) => i)
/** Several CQL partitions, so that both old and new nodes lead conditions. */
const KEYS = numbers(8)
/** Each turn updates another subset of these. Feature level 8 splits such writes. */
const COLUMNS = ['a', 'b', 'c', 'd', 'e']
const columnsOf = (turn: number) => COLUMNS.filter((_, bit) => ((turn + 1) >> bit) & 1)

const SCHEMA = [
  "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
  'CREATE TABLE ks.turns (k int PRIMARY KEY, turn int)',
  'CREATE TABLE ks.hits (k int PRIMARY KEY, n counter)',
  'CREATE TABLE ks.queue (k int, turn int, PRIMARY KEY (k, turn))',
  `CREATE TABLE ks.items (k int PRIMARY KEY, ${COLUMNS.map((name) => `${name} int`)},
    l list<int>, s set<int>, m map<text, int>, replaced set<int>)`,
  // 0.5.0 accepts indexes, but stores no postings.
  'CREATE INDEX ON ks.turns (turn)',
  "CREATE INDEX ON ks.queue (turn) USING 'sai'",
  'CREATE INDEX ON ks.items (s)',
]

async function write(cql: CqlConnection, turn: number): Promise<void> {
  const changeKey = async (k: number) => {
    const previous = turn === 0 ? null : turn - 1
    const condition = `UPDATE ks.turns SET turn = ${turn} WHERE k = ${k} IF turn = ${previous}`
    for (const answer of [{ '[applied]': true }, { '[applied]': false, turn }]) {
      expect(loadClient().objectsOf(await cql.query(condition))).toEqual([answer])
    }
    await cql.query(`UPDATE ks.hits SET n = n + 1 WHERE k = ${k}`)
  }
  await Promise.all(KEYS.map(changeKey))
  const inserts = KEYS.map((k) => `INSERT INTO ks.queue (k, turn) VALUES (${k}, ${turn});`)
  await cql.query(`BEGIN BATCH ${inserts.join(' ')}
    DELETE FROM ks.queue WHERE k IN (${KEYS}) AND turn < ${turn - 1} APPLY BATCH`)
  const update = (changes: string) => cql.query(`UPDATE ks.items SET ${changes} WHERE k = 0`)
  for (const each of numbers(turn + 1)) {
    await update(`${columnsOf(each).map((name) => `${name} = ${turn}`)}, replaced = {${each}}`)
  }
  await update(`l = l + [${turn}], s = s + {${turn}}, m['last'] = ${turn}`)
  await update(`s = s - {${turn - 1}}`)
}

async function expectTurn(cql: CqlConnection, turn: number): Promise<void> {
  const read = async (table: string, level: CqlLevel) => {
    const keys = level === CqlLevel.SERIAL ? turn % KEYS.length : KEYS
    const result = await cql.query(`SELECT JSON * FROM ks.${table} WHERE k IN (${keys})`, [], {
      level,
    })
    return loadClient()
      .objectsOf(result)
      .map((row) => JSON.parse(row['[json]'] as string))
  }
  const turns = numbers(turn + 1)
  const written = turns.flatMap(columnsOf)
  const values = COLUMNS.map((name) => [name, written.includes(name) ? turn : null])
  const collections = { l: turns, s: [turn], m: { last: turn }, replaced: [turn] }
  expect(await read('turns', CqlLevel.SERIAL)).toMatchObject([{ turn }])
  for (const level of [CqlLevel.ONE, CqlLevel.ALL]) {
    expect(await read('turns', level)).toEqual(KEYS.map((k) => ({ k, turn })))
    expect(await read('hits', level)).toEqual(KEYS.map((k) => ({ k, n: turn + 1 })))
    expect(await read('queue', level)).toEqual(
      KEYS.flatMap((k) => turns.slice(-2).map((each) => ({ k, turn: each }))),
    )
    expect(await read('items', level)).toEqual([
      { k: 0, ...Object.fromEntries(values), ...collections },
    ])
    const keysOf = async (where: string) => {
      const result = await cql.query(`SELECT k FROM ks.${where}`, [], { level })
      return loadClient()
        .objectsOf(result)
        .map(({ k }) => k)
        .sort()
    }
    expect(await keysOf(`turns WHERE turn = ${turn}`)).toEqual(KEYS)
    expect(await keysOf(`turns WHERE turn = ${turn - 1}`)).toEqual([])
    expect(await keysOf(`queue WHERE turn >= ${turn}`)).toEqual(KEYS)
    expect(await keysOf(`items WHERE s CONTAINS ${turn}`)).toEqual([0])
  }
}

deepTest(
  'processes: tables and indexes of 0.5.0: work through all nodes at each step of an upgrade',
  async () => {
    const plan = {
      release: '0267ff93',
      nodes: 3,
      rf: 3,
      flags: ['--partition-bits', '10'],
    } as const
    const { cluster } = await startMixedCluster(cleanup, plan.nodes, plan)
    const client = await cluster.client()
    const untilLevel = async (level: number) => {
      for (const address of cluster.addresses) {
        const hasLevel = async () => (await client.status(address)).featureLevel === level
        await until(`${address} has feature level ${level}`, hasLevel)
      }
    }
    let turn = 0
    const useAllNodes = async () => {
      const all = await Promise.all(cluster.nodes.map((node) => connectCql(node, cleanup)))
      for (const writer of all) {
        await writer.query(`CREATE TABLE ks.new_${turn} (k int PRIMARY KEY)`)
        await write(writer, turn)
        for (const reader of all) {
          await reader.query(`SELECT * FROM ks.new_${turn} WHERE k = 0`)
          await expectTurn(reader, turn)
        }
        turn += 1
      }
      for (const cql of all) cql.close()
    }

    await untilLevel(RELEASE_LEVELS[plan.release])
    const first = await connectCql(cluster.nodes[0]!, cleanup)
    for (const statement of SCHEMA) await first.query(statement)
    await first.query('INSERT INTO ks.items (k, s) VALUES (99, {-7})')
    first.close()
    await useAllNodes()
    for (const node of cluster.nodes) {
      await exchangeProgram(cluster, node, CASSIO)
      await useAllNodes()
    }
    await untilLevel(FEATURE_LEVEL_MAX)
    await until('all nodes have built the indexes', async () => {
      const { indexes = [] } = await client.status()
      return indexes.filter((each) => each.isBuilt && each.membersMissing === 0).length === 3
    })
    const last = await connectCql(cluster.nodes[0]!, cleanup)
    const old = await last.query('SELECT k FROM ks.items WHERE s CONTAINS -7')
    expect(loadClient().objectsOf(old)).toEqual([{ k: 99 }])
    await useAllNodes()
  },
)
