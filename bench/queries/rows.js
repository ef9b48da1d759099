/**
 * The nodes' processor time for a CQL row beside that for a key, and for a conditional write beside
 * Cassandra's.
 *
 *   npm run bench -- rows [--only keys,conditions] [--nodes 1,3] [--systems cassio,cassandra]
 *     [--rounds 3] [--seconds 15] [--windows-max 40] [--keys 10000] [--in-flight 256]
 *     [--paxos v1|v2] [--out bench/results/rows] [--json]
 *
 * A row has a key of 18 bytes and one column of 100, like the SDK's keys and values. All requests
 * use QUORUM. Cassandra warms up until its processor time for a call has stopped falling. If that
 * takes more than --windows-max windows, there are no ratios against Cassandra. Then all loads take
 * turns of --seconds. --paxos is Cassandra's `paxos_variant`.
 */
const { tmpdir } = require('node:os')
const { CassioClient } = require('../../packages/client')
const { CqlErrorCode } = require('../../packages/cql')
const { forEachNumber } = require('../common/cql-nodes')
const { Values, shuffled, storedKey, texts } = require('../common/keys')
const { describeMachine } = require('../common/machine')
const { spreadText, table } = require('../common/markdown')
const { fail, machineLine, printReport, readFlags } = require('../common/report')
const { spreadOf } = require('../common/spread')
const { KEYSPACE, SERVER_FLAGS, withTableServers } = require('./tables/servers')
const {
  callFor,
  fairRatioOf,
  ratioOf,
  takeTurns,
  warmUpServer,
  warmthParagraph,
} = require('./tables/turns')

const flags = readFlags({
  ...SERVER_FLAGS,
  only: { type: 'string', default: 'keys,conditions' },
  keys: { type: 'string', default: '10000' },
  'in-flight': { type: 'string', default: '256' },
  paxos: { type: 'string', default: 'v1' },
})

const KEYS = Number(flags.keys)
const IN_FLIGHT = Number(flags['in-flight'])
const VALUE_BYTES = 100
const values = new Values(VALUE_BYTES)
const keyTexts = texts(KEYS)
const keys = keyTexts.map((text) => Buffer.from(text))
const order = shuffled(KEYS, 1)

const INSERT = `INSERT INTO ${KEYSPACE}.rows (key, value) VALUES (?, ?)`
const SELECT = `SELECT value FROM ${KEYSPACE}.rows WHERE key = ?`
const CLAIM = `INSERT INTO ${KEYSPACE}.claims (key, value) VALUES (?, ?) IF NOT EXISTS`
const UPDATE_IF = `UPDATE ${KEYSPACE}.claims SET value = ? WHERE key = ? IF EXISTS`

/** Each has its name, the requests in flight, and the statement and values of its nth call. */
const CONDITIONS = [
  ['new partitions', 64, CLAIM, (n) => [Buffer.from(`new:${n}`), values.at(n)]],
  ['known partitions', 64, UPDATE_IF, (n) => [values.at(n), keys[order[n % KEYS]]]],
  ['one partition', 16, UPDATE_IF, (n) => [values.at(n), keys[0]]],
  ['one partition', 1, UPDATE_IF, (n) => [values.at(n), keys[1]]],
]

function loadOf({ pids }, inFlight, call) {
  let next = 0
  return { pids, turn: (seconds) => callFor(seconds, inFlight, () => call(next++)) }
}

function checkValue(value) {
  if (value?.length !== VALUE_BYTES) throw new Error('a read has not found its value')
}

async function fill(server, name) {
  await server.createTable(`${name} (key text PRIMARY KEY, value blob)`)
  const insert = `INSERT INTO ${KEYSPACE}.${name} (key, value) VALUES (?, ?)`
  await forEachNumber(0, KEYS, 64, (n) => server.execute(insert, [keys[n], values.at(n)]))
}

async function measureKeys(server) {
  const client = new CassioClient({ contactPoints: server.addresses, timeoutMs: 60_000 })
  await client.connect()
  try {
    await fill(server, 'rows')
    await forEachNumber(0, KEYS, 64, (n) => client.set(storedKey(n), values.at(n)))
    const loads = [
      (n) => server.execute(INSERT, [keys[order[n % KEYS]], values.at(n)]),
      (n) => client.set(keyTexts[order[n % KEYS]], values.at(n)),
      async (n) => checkValue((await server.execute(SELECT, [keys[order[n % KEYS]]])).rows[0]?.[0]),
      async (n) => checkValue(await client.get(keyTexts[order[n % KEYS]])),
    ].map((call) => loadOf(server, IN_FLIGHT, call))
    await warmUpServer(server, loads, flags)
    const [insert, set, select, get] = await takeTurns(loads, flags)
    const nodes = server.hosts.length
    return [
      { nodes, work: 'INSERT beside set', ours: insert, other: set },
      { nodes, work: 'SELECT beside get', ours: select, other: get },
    ]
  } finally {
    await client.disconnect()
  }
}

function conditionLoad(server, [, inFlight, text, valuesOf]) {
  return loadOf(server, inFlight, async (n) => {
    try {
      const [[applied]] = (await server.execute(text, valuesOf(n))).rows
      if (applied[0] !== 1) throw new Error(`${server.name} has not applied: ${text}`)
      return true
    } catch (error) {
      // Cassandra gives up when writers of one partition have outbid each other for a second.
      if (server.name === 'cassandra' && error.code === CqlErrorCode.writeTimeout) return false
      throw error
    }
  })
}

async function measureConditions(servers) {
  const loads = servers.map((server) => CONDITIONS.map((each) => conditionLoad(server, each)))
  let warmth
  for (const [at, server] of servers.entries()) {
    await fill(server, 'claims')
    const own = await warmUpServer(server, loads[at], flags)
    if (server.name === 'cassandra') warmth = own
  }
  const results = []
  for (const [at, [name, inFlight]] of CONDITIONS.entries()) {
    const figures = await takeTurns(
      loads.map((each) => each[at]),
      flags,
    )
    const of = (system) => figures[servers.findIndex((server) => server.name === system)]
    const work = `${name}, ${inFlight} in flight`
    results.push({
      nodes: servers[0].hosts.length,
      work,
      warmth,
      ours: of('cassio'),
      other: of('cassandra'),
    })
  }
  return results
}

function tableOf(results, ours, other, ratio) {
  const text = (side, figure, unit) => spreadText(side && spreadOf(side[figure]), unit)
  const rate = (side) => (side ? Math.round(spreadOf(side.rate).median).toLocaleString('en') : '–')
  return table(
    ['', 'nodes', ours, other, 'ratio', 'a second'],
    results.map((each) => [
      each.work,
      String(each.nodes),
      text(each.ours, 'micros', 'µs'),
      text(each.other, 'micros', 'µs'),
      spreadText(ratio(each.ours?.micros, each.other?.micros, each.warmth, flags)),
      `${rate(each.ours)}; ${rate(each.other)}`,
    ]),
  )
}

function markdownOf(machine, { rows, conditions }) {
  const warmUps = [...new Map(conditions.map(({ nodes, warmth }) => [nodes, warmth]))].map(
    ([nodes, warmth]) =>
      warmth && `${nodes === 1 ? 'One node' : `${nodes} nodes`}: ${warmthParagraph(warmth, flags)}`,
  )
  const sections = [
    `# What a row and a conditional write cost

The processor time of all nodes for one request: the median of ${flags.rounds} turns of ${flags.seconds} s, and their range.
\`npm run bench -- rows\` repeats it. The [method](../README.md#rows-and-ycsb-cql-tables-beside-cassandra) says what differs.

${machineLine(machine)}`,
    rows.length > 0 &&
      `## Rows beside keys

Prepared statements beside the SDK, on ${KEYS.toLocaleString('en')} values of ${VALUE_BYTES} bytes, with ${IN_FLIGHT} requests in flight.

${tableOf(rows, 'a row', 'a key', ratioOf)}`,
    conditions.length > 0 &&
      `## Conditional writes

New partitions get \`INSERT … IF NOT EXISTS\`, and the others \`UPDATE … IF EXISTS\`. Only applied writes count.
Cassandra uses \`paxos_variant: ${flags.paxos}\`.

${warmUps.join('')}${tableOf(conditions, 'Cassiopeia', 'Cassandra', fairRatioOf)}`,
  ]
  return `${sections.filter(Boolean).join('\n\n')}\n`
}

async function main() {
  const machine = describeMachine(tmpdir())
  const only = flags.only.split(',')
  const results = { rows: [], conditions: [] }
  const more = { cassandra: { paxos_variant: flags.paxos } }
  for (const nodes of flags.nodes.split(',').map(Number)) {
    if (only.includes('keys')) {
      const ours = { ...flags, systems: 'cassio' }
      results.rows.push(...(await withTableServers(ours, nodes, more, ([one]) => measureKeys(one))))
    }
    if (only.includes('conditions')) {
      results.conditions.push(...(await withTableServers(flags, nodes, more, measureConditions)))
    }
  }
  printReport(flags, markdownOf(machine, results), { machine, ...results })
}

main().catch(fail)
