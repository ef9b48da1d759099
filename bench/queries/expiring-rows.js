/**
 * Disk use over time, while CQL rows with a time to live are written at a steady rate.
 *
 *   npm run bench -- expiring-rows [--minutes 60] [--rate 2000] [--value-bytes 200]
 *     [--ttl-seconds 60] [--gc-grace-seconds 0] [--nodes 1] [--repair-interval-ms MS]
 *     [--out bench/results/expiring-rows] [--json]
 *
 * Each row is a CQL partition of its own, with a random value. The figures are those of the first
 * node. Disk use is sampled 120 times, and follows the comparisons of repair like a saw. So the
 * report has the lowest and highest use in each twelfth of the run.
 */
const { randomBytes } = require('node:crypto')
const { tmpdir } = require('node:os')
const { setTimeout: sleep } = require('node:timers/promises')
const { CQL_FLAGS, forEachNumber, withCqlNodes } = require('../common/cql-nodes')
const { describeMachine } = require('../common/machine')
const { table } = require('../common/markdown')
const { fail, machineLine, printReport, readFlags } = require('../common/report')

const flags = readFlags({
  ...CQL_FLAGS,
  minutes: { type: 'string', default: '60' },
  rate: { type: 'string', default: '2000' },
  'value-bytes': { type: 'string', default: '200' },
  'ttl-seconds': { type: 'string', default: '60' },
})

const PERIODS = 12
const SAMPLES = 10
const SAMPLE_MS = (Number(flags.minutes) * 60_000) / PERIODS / SAMPLES
const STEP_MS = 20
const IN_FLIGHT = 128
const TTL = Number(flags['ttl-seconds'])
const INSERT = `INSERT INTO events (id, body) VALUES (?, ?) USING TTL ${TTL}`

async function measure([node], execute) {
  const grace = `gc_grace_seconds = ${Number(flags['gc-grace-seconds'])}`
  await execute(`CREATE TABLE events (id int PRIMARY KEY, body blob) WITH ${grace}`)
  const insert = (id) => execute(INSERT, [id, randomBytes(Number(flags['value-bytes']))])
  const startMs = performance.now()
  const elapsedMs = () => performance.now() - startMs
  const periods = []
  let written = 0
  for (let period = 0; period < PERIODS; period += 1) {
    const sizes = []
    const before = { ms: elapsedMs(), cpuMicros: node.usage().cpuMicros }
    for (let sample = 1; sample <= SAMPLES; sample += 1) {
      while (elapsedMs() < (period * SAMPLES + sample) * SAMPLE_MS) {
        const due = Math.floor((elapsedMs() * Number(flags.rate)) / 1_000)
        const to = Math.min(due, written + Number(flags.rate))
        await forEachNumber(written, to, IN_FLIGHT, insert)
        written = to
        await sleep(STEP_MS)
      }
      sizes.push(node.files().reduce((sum, { bytes }) => sum + bytes, 0))
    }
    const [removed] = await node.metrics('sweep_cells_total\\{action="removed"\\}')
    periods.push({
      minute: elapsedMs() / 60_000,
      written,
      removed,
      lowestBytes: Math.min(...sizes),
      highestBytes: Math.max(...sizes),
      cores: (node.usage().cpuMicros - before.cpuMicros) / 1_000 / (elapsedMs() - before.ms),
    })
  }
  return periods
}

function markdownOf(machine, periods) {
  const megabytes = (bytes) => `${(bytes / 1e6).toFixed(1)} MB`
  const rows = periods.map(({ minute, written, removed, lowestBytes, highestBytes, cores }) => [
    minute.toFixed(1),
    written.toLocaleString('en'),
    removed.toLocaleString('en'),
    megabytes(lowestBytes),
    megabytes(highestBytes),
    cores.toFixed(2),
  ])
  const heads = ['minute', 'rows written', 'cells swept', 'lowest use', 'highest use', 'cores']
  return `# Expiring rows

${flags.rate} rows a second of ${flags['value-bytes']} bytes, with a time to live of ${TTL} s
and \`gc_grace_seconds = ${flags['gc-grace-seconds']}\`. Nodes: ${flags.nodes}.
Interval of repair: ${flags['repair-interval-ms'] ?? 'the default'}.
\`npm run bench -- expiring-rows\` repeats it.

${machineLine(machine)}

${table(heads, rows)}
`
}

async function main() {
  const machine = describeMachine(tmpdir())
  const periods = await withCqlNodes(flags, measure)
  printReport(flags, markdownOf(machine, periods), { machine, periods })
}

main().catch(fail)
