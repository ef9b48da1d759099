/**
 * Recall and processor time of `ORDER BY … ANN OF` on one node, beside Cassandra. First make the
 * embeddings with `sh bench/queries/embeddings/make.sh`.
 *
 *   npm run bench -- vectors [--count 100000] [--dimensions 384] [--similarity cosine]
 *     [--systems cassio,cassandra] [--checked 200] [--rounds 3] [--seconds 15] [--windows-max 40]
 *     [--small] [--out bench/results/vectors] [--json]
 *
 * Recall is the share of the ten nearest rows that the first --checked queries return. No query is
 * among the rows. Vectors beyond 100,000 or 384 dimensions are derived; the report says how.
 */
const { availableParallelism, tmpdir } = require('node:os')
const { CqlLevel } = require('../../packages/cql')
const { forEachNumber } = require('../common/cql-nodes')
const { describeMachine } = require('../common/machine')
const { number, spreadText, table } = require('../common/markdown')
const { fail, machineLine, printReport, readFlags } = require('../common/report')
const { spreadOf } = require('../common/spread')
const { residentBytes } = require('../requests/compare/usage')
const { loadVectors, trueNeighbours } = require('./embeddings/data')
const { KEYSPACE, SERVER_FLAGS, withTableServers } = require('./tables/servers')
const { callFor, fairRatioOf, takeTurns, warmUpServer, warmthParagraph } = require('./tables/turns')

/**
 * @typedef {object} Server
 * @property {'cassio' | 'cassandra'} name
 * @property {number[]} pids
 * @property {(definition: string) => Promise<void>} createTable
 * @property {(text: string, values: Buffer[], level?: number) => Promise<{ rows: Buffer[][] }>} execute
 */
/**
 * @typedef {object} System
 * @property {Server['name']} name
 * @property {number} insertMicros
 * @property {import('../common/warm-up').Warmth} warmth
 * @property {number[]} recalls For each filter.
 * @property {number[][]} micros For each filter and round.
 */
/** @typedef {{ name: string, where: string, band?: number }} Filter */

const { nodes: _, ...ONE_NODE_FLAGS } = SERVER_FLAGS
/** @typedef {import('../common/types').Flags<keyof typeof ONE_NODE_FLAGS | 'count' | 'dimensions' | 'similarity' | 'checked'>} Flags */

const flags = /** @type {Flags} */ (
  readFlags({
    ...ONE_NODE_FLAGS,
    count: { type: 'string', default: '100000' },
    dimensions: { type: 'string', default: '384' },
    similarity: { type: 'string', default: 'cosine' },
    checked: { type: 'string', default: '200' },
    small: { type: 'boolean', default: false },
  })
)
const SMALL = { count: 2_000, checked: 20, rounds: 1, seconds: 0.2, 'windows-max': 0 }
if (flags.small) Object.assign(flags, SMALL, { systems: 'cassio' })

const LIMIT = 10
const IN_FLIGHT = 4
const HEAP = '4G'
/** With more writers than cores, Cassandra's graph runs out of pooled objects, and inserts fail. */
const SETTINGS = { cassandra: { concurrent_writes: Math.max(2, availableParallelism()) } }
const TABLE = `${KEYSPACE}.vectors`
const NAMES = { cassio: 'Cassiopeia', cassandra: 'Cassandra' }
/** Of each 1,000 rows, this many are in the bands 0, 1, 2 and so on. */
const BANDS = [500, 100, 10, 1, 389].flatMap((rows, band) => Array(rows).fill(band))
/** @param {number} row */
const bandOf = (row) => BANDS[row % BANDS.length]
/** @type {Filter[]} */
const FILTERS = [
  { name: 'none', where: '' },
  ...[50, 10, 1, 0.1].map((share, band) => {
    return { name: `\`=\`, ${share} % of the rows`, where: `WHERE band = ${band}`, band }
  }),
  { name: 'a range, 10 %', where: 'WHERE band > 0 AND band < 2', band: 1 },
]

const { similarity } = flags
const [count, dimensions] = [Number(flags.count), Number(flags.dimensions)]
const data = loadVectors({ count, dimensions, similarity, isSmall: flags.small })
/** @param {Float32Array | Int32Array} numbers */
const bytesOf = (numbers) => Buffer.from(new Uint8Array(numbers.buffer)).swap32()
const queries = data.queries.map(bytesOf)

/**
 * Returns the processor time for an insert.
 * @param {Server} server
 */
async function fill(server) {
  await server.createTable(`vectors (id int PRIMARY KEY, band int, v vector<float, ${dimensions}>)`)
  const options = `WITH OPTIONS = {'similarity_function': '${similarity}'}`
  await server.execute(`CREATE INDEX ON ${TABLE} (v) USING 'sai' ${options}`, [])
  await server.execute(`CREATE INDEX ON ${TABLE} (band) USING 'sai'`, [])
  const text = `INSERT INTO ${TABLE} (id, band, v) VALUES (?, ?, ?)`
  /** @param {number} row */
  const insert = (row) => {
    const values = [Int32Array.of(row), Int32Array.of(bandOf(row)), data.vectorOf(row)]
    return server.execute(text, values.map(bytesOf))
  }
  const turn = () => forEachNumber(0, count, 32, insert).then(() => ({ count }))
  const [{ micros }] = await takeTurns([{ pids: server.pids, turn }], { rounds: 1, seconds: 0 })
  console.error(`${server.name} is filled: ${number(micros[0])} µs for an insert`)
  return micros[0]
}

/**
 * @param {Server} server
 * @param {Filter} filter
 * @param {number} n
 */
function search(server, { where }, n) {
  const text = `SELECT id FROM ${TABLE} ${where} ORDER BY v ANN OF ? LIMIT ${LIMIT}`
  return server.execute(text, [queries[n % queries.length]], CqlLevel.ONE)
}

/**
 * @param {Server} server
 * @param {Filter} filter
 * @param {Set<number>[]} truths
 */
async function recallOf(server, filter, truths) {
  let sum = 0
  for (const [n, truth] of truths.entries()) {
    const { rows } = await search(server, filter, n)
    sum += rows.filter(([id]) => truth.has(id.readInt32BE(0))).length / truth.size
  }
  return sum / truths.length
}

/**
 * @param {Server[]} servers
 * @param {Set<number>[][]} truths
 */
async function measure(servers, truths) {
  /** @type {System[]} */
  const systems = []
  const loads = servers.map((server) => {
    let next = 0
    return FILTERS.map((filter) => ({
      pids: server.pids,
      /** @param {number} seconds */
      turn: (seconds) => callFor(seconds, IN_FLIGHT, () => search(server, filter, next++)),
    }))
  })
  for (const [at, server] of servers.entries()) {
    const insertMicros = await fill(server)
    const warmth = await warmUpServer(server, loads[at], flags)
    systems.push({ name: server.name, insertMicros, warmth, recalls: [], micros: [] })
  }
  for (const [nth, filter] of FILTERS.entries()) {
    const turns = loads.map((each) => each[nth])
    for (const [at, { micros }] of (await takeTurns(turns, flags)).entries()) {
      systems[at].micros.push(micros)
      systems[at].recalls.push(await recallOf(servers[at], filter, truths[nth]))
    }
  }
  return systems.map((each, at) => ({ ...each, residentBytes: residentBytes(servers[at].pids) }))
}

/**
 * @param {ReturnType<typeof describeMachine>} machine
 * @param {(System & { residentBytes: number })[]} systems
 */
function markdownOf(machine, systems) {
  const [ours, other] = Object.keys(NAMES).map((name) => systems.find((one) => one.name === name))
  /** @param {number} at */
  const ratio = (at) => fairRatioOf(ours?.micros[at], other?.micros[at], other?.warmth, flags)
  const searches = table(
    [
      'filter',
      ...systems.flatMap(({ name }) => [NAMES[name], 'recall']),
      ...(other ? ['ratio'] : []),
    ],
    FILTERS.map(({ name }, at) => [
      name,
      ...systems.flatMap(({ micros, recalls }) => [
        spreadText(spreadOf(micros[at]), 'µs'),
        recalls[at].toFixed(3),
      ]),
      ...(other ? [spreadText(ratio(at))] : []),
    ]),
  )
  const costs = table(
    ['', 'an insert, without a warm-up', 'resident memory at the end, with caches'],
    systems.map((each) => [
      each === other ? `Cassandra, with a heap of ${HEAP}` : NAMES[each.name],
      `${number(each.insertMicros)} µs`,
      `${number(each.residentBytes / 2 ** 20)} MiB`,
    ]),
  )
  return `# Vector search among ${count.toLocaleString('en')} vectors of ${dimensions} dimensions

One node's processor time for the ${LIMIT} nearest rows by \`${similarity}\`: the median of ${flags.rounds} turns of ${flags.seconds} s. The recall is that of ${flags.checked} queries.
${data.origin} The filtered column has an index too.
\`npm run bench -- vectors --count ${count} --dimensions ${dimensions} --similarity ${similarity} --systems ${flags.systems}\` repeats it.

${machineLine(machine)}

${warmthParagraph(other?.warmth, flags)}${searches}

${costs}
`
}

async function main() {
  const machine = describeMachine(tmpdir())
  const tests = FILTERS.map(
    ({ band }) =>
      (/** @type {number} */ row) =>
        band === undefined || bandOf(row) === band,
  )
  const checked = data.queries.slice(0, Number(flags.checked))
  const truths = trueNeighbours({
    ...data,
    queries: checked,
    count,
    similarity,
    tests,
    limit: LIMIT,
  })
  const systems = await withTableServers(
    { ...flags, heap: HEAP },
    1,
    SETTINGS,
    (/** @type {Server[]} */ all) => measure(all, truths),
  )
  printReport(flags, markdownOf(machine, systems), { machine, count, dimensions, systems })
}

main().catch(fail)
