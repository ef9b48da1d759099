/**
 * Measures what UNIQUE and AUTOINCREMENT add to an INSERT, against three real processes on
 * loopback: the processor time of all nodes for each row, the time of a write, and the view's
 * memory.
 *
 *   npm run bench -- sql-inserts [--small] [--json] [--out bench/results/sql-inserts]
 *
 * The tables take turns in each round, and a figure is the median of the rounds. The nodes do not
 * sync their writes. A missing row fails the run.
 */
const { spawn } = require('node:child_process')
const { mkdtempSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { parseArgs } = require('node:util')
const { CassioClient } = require('../../packages/client')
const { cpuMicros } = require('../common/cpu-time')
const { describeMachine } = require('../common/machine')
const { number, table, whole } = require('../common/markdown')
const { freePorts, stop } = require('../common/processes')
const { writeResults } = require('../common/write-results')

const { values } = parseArgs({
  options: {
    small: { type: 'boolean', default: false },
    json: { type: 'boolean', default: false },
    out: { type: 'string' },
  },
})
const ROUNDS = values.small ? 1 : 3
const TABLES = {
  plain: 'id INTEGER PRIMARY KEY, email TEXT',
  UNIQUE: 'id INTEGER PRIMARY KEY, email TEXT UNIQUE',
  AUTOINCREMENT: 'id INTEGER PRIMARY KEY AUTOINCREMENT, email TEXT',
}
const LOADS = {
  'one row, one writer': { rows: 1, writers: 1, writes: values.small ? 4 : 400 },
  'one row, 16 writers': { rows: 1, writers: 16, writes: values.small ? 16 : 400 },
  '500 rows, one writer': { rows: 500, writers: 1, writes: values.small ? 1 : 4 },
}
const launcher = resolve(__dirname, '../../packages/cli/bin/cassio.js')

async function main() {
  const machine = describeMachine(tmpdir())
  const directory = mkdtempSync(join(tmpdir(), 'cassio-bench-'))
  const members = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
  const children = members.map((member, i) => {
    const flags = { listen: member, members: members.join(), data: join(directory, `${i}`) }
    const all = Object.entries({ ...flags, sync: 'none', 'log-level': 'error' })
    const words = all.flatMap(([name, value]) => [`--${name}`, value])
    return spawn(process.execPath, [launcher, 'node', ...words], { stdio: ['ignore', 'ignore', 2] })
  })
  const limits = { connectTimeoutMs: 60_000, timeoutMs: 60_000 }
  const client = new CassioClient({ contactPoints: [members[0]], ...limits })
  try {
    await client.connect()
    const cpuOfNodes = () => children.reduce((sum, { pid }) => sum + cpuMicros(pid), 0)
    const report = { machine, ...(await measure(client.sql, cpuOfNodes)) }
    console.log(values.json ? JSON.stringify(report) : render(report))
    if (values.out === undefined) return
    writeResults(
      resolve(values.out),
      `# SQL inserts\n\n${render(report)}\n`,
      JSON.stringify(report),
    )
  } finally {
    await client.disconnect()
    await Promise.all(children.map((child) => stop(child)))
    rmSync(directory, { recursive: true, force: true })
  }
}

async function measure(sql, cpuOfNodes) {
  const names = Object.keys(TABLES)
  await sql.applySchema(names.map((name) => `CREATE TABLE "${name}" (${TABLES[name]});`).join(''))
  const lastIds = Object.fromEntries(names.map((name) => [name, 0]))
  const insert = (name, rows) => {
    const ids = Array.from({ length: rows }, () => ++lastIds[name])
    const text = `INSERT INTO "${name}" VALUES ${ids.map(() => '(?, ?)')}`
    return sql.write([text, ids.flatMap((id) => [id, `user${id}@example.com`])])
  }
  const runs = []
  // Round 0 warms the nodes up.
  for (let round = values.small ? 1 : 0; round <= ROUNDS; round += 1) {
    for (const [load, { rows, writers, writes }] of Object.entries(LOADS)) {
      for (const name of names) {
        const [startMicros, startMs] = [cpuOfNodes(), performance.now()]
        const writer = async () => {
          for (let i = 0; i < writes / writers; i += 1) await insert(name, rows)
        }
        await Promise.all(Array.from({ length: writers }, writer))
        const rowMicros = (cpuOfNodes() - startMicros) / writes / rows
        const writeMs = ((performance.now() - startMs) * writers) / writes
        if (round > 0) runs.push({ load, name, rowMicros, writeMs })
      }
    }
  }
  const rowBytes = {}
  for (const { name, rows, bytes } of (await sql.state()).tables) {
    if (rows !== lastIds[name]) throw new Error(`${name} has ${rows} of ${lastIds[name]} rows`)
    rowBytes[name] = bytes / rows
  }
  return { runs, rowBytes }
}

function render({ machine, runs, rowBytes }) {
  const { cpu, cores, system, node, load, at, commit } = machine
  const names = Object.keys(TABLES)
  const median = (load, name, figure) => {
    const own = runs.filter((run) => run.load === load && run.name === name)
    return own.map((run) => run[figure]).sort((a, b) => a - b)[own.length >> 1]
  }
  const lines = Object.keys(LOADS).flatMap((each) => [
    [
      `${each}: processor for a row`,
      ...names.map((n) => `${whole(median(each, n, 'rowMicros'))} µs`),
    ],
    [`${each}: time of a write`, ...names.map((n) => `${number(median(each, n, 'writeMs'))} ms`)],
  ])
  lines.push(['memory of a row in the view', ...names.map((n) => `${whole(rowBytes[n])} bytes`)])
  return [
    `${cores} x ${cpu}, ${system}, Node ${node}; load ${load} at the start; ${at}, ${commit}`,
    '3 nodes without sync, through the SDK. The caller gives the ids, in rising order.',
    table(['figure', ...names], lines),
  ].join('\n\n')
}

main().catch((error) => {
  console.error(error)
  process.exitCode = 1
})
