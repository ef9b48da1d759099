/**
 * Exports rows with a column of every type from three nodes, and imports them into another table.
 *
 *   node test/deep/cql/table-round-trip.js [--rows 200000] [--formats csv,jsonl] [--nulls 0]
 *
 * --nulls makes this further share of the values null, which shortens a long run.
 *
 * During each command a node is killed. Then the command itself is killed, and resumed. A row's
 * bytes are a function of its number, so the check shares no conversion with the commands.
 */
const assert = require('node:assert/strict')
const { existsSync, readFileSync } = require('node:fs')
const { join } = require('node:path')
const { parseArgs } = require('node:util')
const { loadClient } = require('@cassiopeia/cql')
const { RetryPolicy, processClock } = require('@cassiopeia/env')
const { TYPES, createTables, insertLiterals } = require('./every-type')
const { startProgram } = require('./programs')
const { CASSIO, startNodes, until, withServer } = require('./servers')
const { runSuite } = require('./suite')

const { values: options } = parseArgs({
  options: {
    rows: { type: 'string', default: '200000' },
    nulls: { type: 'string', default: '0' },
    formats: { type: 'string', default: 'csv,jsonl' },
  },
})
const [ROWS, FORMATS] = [Number(options.rows), options.formats.split(',')]
const NULL_PERCENT = Number(options.nulls) * 100
const ROWS_PER_PARTITION = 50
const COMMAND_MS_MAX = 4 * 3_600_000
const NAMES = ['k', 'c', 's', ...TYPES.map(({ name }) => name)]
/** Half of the values of these types are random bytes. */
const RANDOM_SIZES = { int: 4, bigint: 8, float: 4, double: 8, timestamp: 8, date: 4, uuid: 16 }

function int(number) {
  const bytes = Buffer.allocUnsafe(4)
  bytes.writeInt32BE(number)
  return bytes
}

function rowOf(n, samples) {
  let state = Math.imul(n, 0x9e3779b1)
  const next = () => {
    state = Math.imul(state ^ (state >>> 15), 0x2c1b3c6d) + 1
    return state >>> 12
  }
  const k = Math.floor(n / ROWS_PER_PARTITION)
  const values = TYPES.map(({ type }, at) => {
    if (next() % 100 < NULL_PERCENT) return null
    const size = RANDOM_SIZES[type]
    if (!size || next() % 2 === 0) return samples[next() % (samples.length + 1)]?.[at] ?? null
    const bytes = Buffer.allocUnsafe(size)
    // Without this bit of the exponent, no float is one of the many NaNs.
    for (let i = 0; i < size; i++) bytes[i] = next() & (i === 0 ? 0xfe : 0xff)
    return bytes
  })
  return [int(k), int(n), int(-k), ...values]
}

async function load(session, samples) {
  const text = `INSERT INTO source (${NAMES}) VALUES (${NAMES.map(() => '?')})`
  const retries = new RetryPolicy(processClock, loadClient().mayPass)
  let n = 0
  const work = async () => {
    while (n < ROWS) {
      const length = Math.min(ROWS_PER_PARTITION, ROWS - n)
      const items = Array.from({ length }, () => ({ text, values: rowOf(n++, samples) }))
      await retries.run(() => session.batch('unlogged', items))
    }
  }
  await Promise.all([work(), work(), work(), work()])
}

async function verify(session, table, samples) {
  const isSeen = new Uint8Array(ROWS)
  const paging = { pageSize: 1_000, isIdempotent: true }
  for await (const { rows } of session.pages(`SELECT ${NAMES} FROM ${table}`, [], paging)) {
    for (const row of rows) {
      const n = row[1].readInt32BE()
      assert.equal(isSeen[n]++, 0)
      for (const [at, value] of rowOf(n, samples).entries()) {
        const isSame = value === null ? row[at] === null : row[at]?.equals(value)
        if (!isSame) assert.fail(`row ${n} has ${row[at]?.toString('hex')} in ${NAMES[at]}`)
      }
    }
  }
  assert.equal(isSeen.indexOf(0), -1)
}

/** Runs a command through both kills, and returns the totals of its second run. */
async function disturbed(server, node, args, statePath) {
  const all = [CASSIO, ...args, '--json', '--resume', '--contact', server.addresses.join()]
  const start = () => startProgram(process.execPath, all, { timeoutMs: COMMAND_MS_MAX })
  const first = start()
  const saved = () => {
    const state = existsSync(statePath) ? JSON.parse(readFileSync(statePath, 'utf8')) : { done: 0 }
    return state.done ?? state.mark.keys
  }
  const passes = async (rows) => {
    await until(`${rows} rows`, () => first.exitCode !== null || saved() > rows, COMMAND_MS_MAX)
    if (first.exitCode !== null) assert.fail(`it ended early: ${(await first.finished).output}`)
  }
  await passes(ROWS / 1000)
  await server.kill(node)
  await passes(Math.max(saved(), ROWS / 5))
  first.kill('SIGKILL')
  await first.finished
  const { code, stdout, output } = await start().finished
  assert.equal(code, 0, output)
  const totals = JSON.parse(stdout)
  assert.ok(totals.skipped > 0)
  return totals
}

async function step(title, run) {
  const startMs = performance.now()
  await run()
  console.log(`passed: ${title}: ${((performance.now() - startMs) / 1000).toFixed(1)} s`)
}

runSuite('table-round-trip', [], (directory) =>
  withServer(startNodes(directory, { nodes: 3 }), async (server) => {
    const session = await createTables(server, TYPES, ['samples', 'source', ...FORMATS])
    await insertLiterals(session, 'samples', TYPES, ({ common, rare }) => [...common, ...rare])
    const { rows: samples } = await session.query(`SELECT ${NAMES.slice(3)} FROM samples`)
    await step(`load of ${ROWS} rows`, () => load(session, samples))
    for (const format of FORMATS) {
      const file = join(directory, `rows.${format}`)
      if (format !== FORMATS[0]) await server.restart(2)
      await step(`export as ${format}`, async () => {
        const args = ['export', file, '--table', 'files.source']
        assert.equal((await disturbed(server, 1, args, `${file}.part.json`)).exported, ROWS)
      })
      await server.restart(1)
      await step('import', async () => {
        const args = ['import', file, '--table', `files.${format}`]
        const { imported, skipped } = await disturbed(server, 2, args, `${file}.import.json`)
        assert.equal(imported + skipped, ROWS)
      })
      await step('comparison of all bytes', () => verify(session, format, samples))
    }
  }),
)
