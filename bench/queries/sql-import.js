/**
 * Imports an SQLite file into three real processes on loopback, and compares every table with what
 * `sqlite3` reads from the file. Then one batched DELETE empties the largest table.
 *
 *   npm run bench -- sql-import [--file shop.db | --rows 200000] [--queries FILE] [--kill] [--json]
 *
 * --queries  a file with one SELECT in each line, whose answers are compared, too.
 * --kill     kills the node that takes the writes when a third of the rows is there.
 *
 * `sql/chinook-queries.sql` has queries for the sample database Chinook. A difference fails
 * the run.
 */
const assert = require('node:assert/strict')
const { execFile, execFileSync, spawn } = require('node:child_process')
const { copyFileSync, mkdtempSync, readFileSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { setTimeout: sleep } = require('node:timers/promises')
const { parseArgs, promisify } = require('node:util')
const { CassioClient } = require('../../packages/client')
const { cpuMicros } = require('../common/cpu-time')
const { freePorts, stop } = require('../common/processes')

const { values } = parseArgs({
  options: {
    file: { type: 'string' },
    rows: { type: 'string', default: '200000' },
    queries: { type: 'string' },
    kill: { type: 'boolean', default: false },
    json: { type: 'boolean', default: false },
  },
})
const launcher = resolve(__dirname, '../../packages/cli/bin/cassio.js')
const PAGE_ROWS = 50_000
const GENERATED = `CREATE TABLE items (id INTEGER PRIMARY KEY, name VARCHAR(40), price REAL);
  INSERT INTO items SELECT value, 'item ' || value, value % 1000 + 0.5
  FROM generate_series(1, ${Number(values.rows)})`

const quoted = (name) => `"${name.replaceAll('"', '""')}"`

async function main() {
  const directory = mkdtempSync(join(tmpdir(), 'cassio-bench-'))
  const file = join(directory, 'source.db')
  if (values.file === undefined) execFileSync('sqlite3', [file, GENERATED])
  else copyFileSync(values.file, file)
  const members = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
  const nodes = members.map((listen, i) => {
    const place = [
      '--listen',
      listen,
      '--members',
      members.join(),
      '--data',
      join(directory, `${i}`),
    ]
    const settings = ['--log-level', 'error', '--sql-bytes-max', '1GiB']
    const stdio = ['ignore', 'ignore', 'inherit']
    return spawn(process.execPath, [launcher, 'node', ...place, ...settings], { stdio })
  })
  const limits = { connectTimeoutMs: 60_000, timeoutMs: 300_000 }
  const client = new CassioClient({ contactPoints: [members[0]], ...limits })
  try {
    await client.connect()
    const report = await measure(client, file, members[0], nodes)
    if (values.json) console.log(JSON.stringify(report))
    else for (const [name, value] of Object.entries(report)) console.log(`${name}: ${value}`)
  } finally {
    await client.disconnect()
    await Promise.all(nodes.map((node) => stop(node)))
    rmSync(directory, { recursive: true, force: true })
  }
}

async function measure(client, file, contact, nodes) {
  const command = [launcher, 'sql', '--import', file, '--json', '--contact', contact]
  const run = async (...flags) =>
    JSON.parse((await promisify(execFile)(process.execPath, [...command, ...flags])).stdout)
  const { tables } = await run('--plan')
  const rows = tables.reduce((sum, table) => sum + table.rows, 0)
  const cpuMs = () => nodes.reduce((sum, { pid }) => sum + cpuMicros(pid), 0) / 1_000
  const cpuBeforeMs = cpuMs()
  const [{ elapsedMs }] = await Promise.all([run(), values.kill && killAt(client, rows / 3, nodes)])
  const nodesCpuMs = values.kill ? undefined : cpuMs() - cpuBeforeMs
  if (values.kill)
    command[command.length - 1] = client
      .clusterMap()
      .members.map((m) => m.address)
      .join()
  const again = await run()
  assert.equal(again.present, rows)

  for (const { name, rows: count } of tables) {
    const columns = answerOf(file, `SELECT name FROM pragma_table_info('${name}')`)
      .flat()
      .map(quoted)
    for (let at = 0; at === 0 || at < count; at += PAGE_ROWS) {
      const page = `SELECT * FROM ${quoted(name)} ORDER BY ${columns} LIMIT ${PAGE_ROWS} OFFSET ${at}`
      const exact = columns.map(
        (c) => `iif(typeof(${c}) = 'real', format('%!.15g', ${c}), quote(${c}))`,
      )
      await compare(client, file, `SELECT ${exact} FROM (${page})`)
    }
  }
  const lines = values.queries === undefined ? [] : readFileSync(values.queries, 'utf8').split('\n')
  const queries = lines.filter((line) => /^(SELECT|WITH)/.test(line))
  for (const query of queries) await compare(client, file, query)

  const largest = tables.reduce((most, table) => (table.rows > most.rows ? table : most))
  const startMs = performance.now()
  const { rowsAffected } = await client.sql.writeInBatches(`DELETE FROM ${quoted(largest.name)}`)
  assert.equal(rowsAffected, largest.rows)
  return {
    equalTables: tables.length,
    equalQueries: queries.length,
    rows,
    importMs: elapsedMs,
    ...(nodesCpuMs !== undefined && { nodesCpuMs }),
    repeatedImportMs: again.elapsedMs,
    deletedRows: rowsAffected,
    deleteMs: Math.round(performance.now() - startMs),
  }
}

async function killAt(client, rows, [first]) {
  const count = async () => (await client.sql.state()).tables.reduce((sum, t) => sum + t.rows, 0)
  while ((await count()) < rows) await sleep(20)
  await stop(first, 'SIGKILL')
}

/** The rows of a query as `sqlite3` prints them. */
function answerOf(file, query) {
  const options = { encoding: 'utf8', maxBuffer: 2 ** 28 }
  const lines = execFileSync('sqlite3', ['-ascii', file, query], options).split('\x1e')
  return lines.slice(0, -1).map((line) => line.split('\x1f'))
}

async function compare(client, file, query) {
  const { rows } = await client.sql.queryValues(query)
  const texts = rows.map((row) => row.map((value) => String(value ?? '')))
  assert.deepEqual(texts, answerOf(file, query), query)
}

main().catch((error) => {
  console.error(error)
  process.exitCode = 1
})
