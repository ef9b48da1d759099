/**
 * YCSB's workloads A, B, C and E through CQL, beside Cassandra: rates, processor time and memory.
 *
 *   npm run bench -- ycsb-cql [--go-ycsb PATH] [--only a,b,c,a10,c10,e,e1,eu] [--nodes 1,3]
 *     [--systems cassio,cassandra] [--records 50000] [--threads 64] [--distribution uniform]
 *     [--rounds 3] [--seconds 15] [--windows-max 40] [--memory-mib 1024] [--store-mib 48]
 *     [--out bench/results/ycsb-cql] [--json]
 *
 * `sh test/deep/cql/install.sh ycsb` installs go-ycsb, and bench/peers/install.sh Cassandra.
 * go-ycsb cannot scan Cassandra, so this program sends the statements of workload E itself.
 * Cassandra warms up until its processor time for a call has stopped falling. If that takes more
 * than --windows-max windows, the report has no ratios. Then the systems take turns of --seconds.
 * --memory-mib is our nodes' --total-memory-bytes, and --store-mib their --memory-bytes-max.
 * The workloads a10 and c10 use a table of ten times --store-mib. Workloads run in the order of
 * --only, so C reads the rows that A has updated.
 */
const { existsSync, readFileSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const { folderOf } = require('../../test/deep/cql/programs')
const { describeMachine } = require('../common/machine')
const { number, spreadText, table, whole } = require('../common/markdown')
const { fail, machineLine, printReport, readFlags } = require('../common/report')
const { spreadOf } = require('../common/spread')
const { SERVER_FLAGS, withTableServers } = require('./tables/servers')
const { fairRatioOf, takeTurns, warmUpServer, warmthParagraph } = require('./tables/turns')
const { watched, workTable } = require('./tables/watched-turns')
const { LARGE, WORKLOADS, loadRecords, recordsOf } = require('./tables/workloads')

const flags = readFlags({
  ...SERVER_FLAGS,
  'go-ycsb': { type: 'string' },
  only: { type: 'string', default: Object.keys(WORKLOADS).join(',') },
  records: { type: 'string', default: '50000' },
  threads: { type: 'string', default: '64' },
  distribution: { type: 'string', default: 'uniform' },
  'memory-mib': { type: 'string', default: '1024' },
  'store-mib': { type: 'string', default: '48' },
})

function findProgram() {
  const program = flags['go-ycsb'] ?? join(folderOf('ycsb'), 'go-ycsb')
  if (existsSync(program)) return program
  throw new Error(`${program} does not exist. Run: sh test/deep/cql/install.sh ycsb`)
}

/** Returns the largest resident memory that the processes of one node have had. */
function peakMib({ processes }) {
  const kibOf = (pid) => /^VmHWM:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'latin1'))[1]
  const sumOf = (pids) => pids.reduce((sum, pid) => sum + Number(kibOf(pid)), 0)
  return Math.max(...processes.map(sumOf)) / 1_024
}

async function measure(servers, options) {
  const workloads = flags.only.split(',').map((name) => WORKLOADS[name])
  const loads = servers.map((server) =>
    workloads.map(([, open, ...more]) => ({
      pids: server.pids,
      turn: open(server, options, ...more),
    })),
  )
  let warmth
  for (const [at, server] of servers.entries()) {
    console.error(`${server.name} loads its records`)
    await loadRecords(server, options, workloads)
    const own = await warmUpServer(server, loads[at], flags)
    if (server.name === 'cassandra') warmth = own
  }
  const bySystem = (figures) =>
    Object.fromEntries(servers.map(({ name }, at) => [name, figures[at]]))
  const results = []
  for (const [at, [workload]] of workloads.entries()) {
    console.error(`turns of ${workload}`)
    const own = servers.map((server, i) => watched(server, loads[i][at]))
    const turns = await takeTurns(own, flags)
    const figures = turns.map((each, i) => ({ ...each, work: own[i].work }))
    results.push({ workload, ...bySystem(figures) })
  }
  const mib = bySystem(servers.map(peakMib))
  return { nodes: servers[0].hosts.length, warmth, results, mib }
}

function sectionOf({ nodes, warmth, results, mib }) {
  const rate = (side) => spreadText(side && spreadOf(side.rate))
  const micros = (values) => (values ? number(spreadOf(values).median) : '–')
  const rows = results.map(({ workload, cassio, cassandra }) => [
    workload,
    rate(cassio),
    rate(cassandra),
    spreadText(fairRatioOf(cassio?.rate, cassandra?.rate, warmth, flags)),
    `${micros(cassio?.micros)}; ${micros(cassandra?.micros)} µs`,
    `${micros(cassio?.clientMicros)}; ${micros(cassandra?.clientMicros)} µs`,
  ])
  const memory = (each) => (each ? `${whole(each)} MiB` : '–')
  const share = spreadText(fairRatioOf(mib.cassio && [mib.cassio], [mib.cassandra], warmth, flags))
  rows.push(["a node's peak memory", memory(mib.cassio), memory(mib.cassandra), share, '', ''])
  const times = ["servers' processor time", "client's"]
  return `## ${nodes === 1 ? 'One node' : `${nodes} nodes`}

${warmthParagraph(warmth, flags)}${table(['a second', 'Cassiopeia', 'Cassandra', 'ratio', ...times], rows)}

${workTable(results)}
`
}

function markdownOf(machine, runs) {
  return `# YCSB through CQL, beside Cassandra

${whole(Number(flags.records))} records of 1,000 bytes, ${flags.distribution} keys, ${flags.threads} threads, QUORUM. The median of ${flags.rounds} turns of at least ${flags.seconds} s, and their range.
Our nodes have \`--total-memory-bytes ${flags['memory-mib']}MiB --memory-bytes-max ${flags['store-mib']}MiB\`. Ten times that store's memory is ${whole(recordsOf(LARGE, flags))} records.
The workloads run in the order shown, also during the warm-up. So C follows A, and reads rows that A has updated.
Neither system's page cache is limited, and the machine has ${machine.memoryGib} GiB. A virtual machine may still drop idle files from that cache, so the second table has the bytes that were read from the disk.
It also has our sorted runs before the first turn and after each, the bytes that our store has written for each byte of its log, and the share of the time in which each background job has worked.
\`${['npm run bench -- ycsb-cql', ...process.argv.slice(2)].join(' ')}\` repeats it.
The [method](../README.md#rows-and-ycsb-cql-tables-beside-cassandra) says what differs.

${machineLine(machine)}

${runs.map(sectionOf).join('\n')}`
}

async function main() {
  const machine = describeMachine(tmpdir())
  const options = { ...flags, threads: Number(flags.threads), program: findProgram() }
  const more = {
    cassio: {
      'total-memory-bytes': `${flags['memory-mib']}MiB`,
      'memory-bytes-max': `${flags['store-mib']}MiB`,
    },
  }
  const runs = []
  for (const nodes of flags.nodes.split(',').map(Number)) {
    runs.push(await withTableServers(flags, nodes, more, (servers) => measure(servers, options)))
  }
  printReport(flags, markdownOf(machine, runs), { machine, runs })
}

main().catch(fail)
