/**
 * What scans through the SDK cost, against three real processes on loopback, each with a copy of
 * everything: keys alone and with values, in the order of partitions and of keys; the first page; a
 * prefix that no key has. Each is measured while keys lie in memory (as many as a memtable holds)
 * and once all are in tables.
 *
 *   npm run bench -- scan [--keys 10000,100000,1000000] [--rounds 3] [--small] [--json]
 *     [--out bench/results/scan]
 *
 * A figure is the median of the rounds, with the spread behind it: the first search for a prefix
 * after a flush, which reads the tables, is the slowest there. A scan that misses a key, or gives
 * one twice, fails the run.
 */
const { spawn } = require('node:child_process')
const { mkdtempSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { parseArgs } = require('node:util')
const { CassioClient } = require('../../packages/client')
const { storedKey, texts } = require('../common/keys')
const { describeMachine } = require('../common/machine')
const { spreadText, table } = require('../common/markdown')
const { freePorts, stop } = require('../common/processes')
const { spreadOf } = require('../common/spread')
const { writeResults } = require('../common/write-results')

const { values } = parseArgs({
  options: {
    keys: { type: 'string', default: '10000,100000,1000000' },
    rounds: { type: 'string', default: '3' },
    small: { type: 'boolean', default: false },
    json: { type: 'boolean', default: false },
    out: { type: 'string' },
  },
})
const NODES = 3
const IN_FLIGHT = 256
const VALUE = 'v'.repeat(100)
/** Scans of few keys are over before V8 has compiled what they run: so many keys are walked first. */
const WARM_UP_KEYS = values.small ? 0 : 100_000
const counts = values.small ? [500] : values.keys.split(',').map(Number)
const rounds = values.small ? 1 : Number(values.rounds)
const launcher = resolve(__dirname, '../../packages/cli/bin/cassio.js')

/** Each gives a rate, in keys a second, or a time, in milliseconds. */
const FIGURES = [
  { name: 'keys()', unit: '/s', run: (client, count) => rate(client.keys(), count) },
  { name: 'scan()', unit: '/s', run: (client, count) => rate(client.scan(), count) },
  {
    name: "keys({ order: 'key' })",
    unit: '/s',
    run: (client, count) => rate(client.keys({ order: 'key' }), count),
  },
  { name: 'first key of keys()', unit: 'ms', run: (client) => first(client.keys()) },
  {
    name: "first key of keys({ order: 'key' })",
    unit: 'ms',
    run: (client) => first(client.keys({ order: 'key' })),
  },
  // Below all keys, among them, and above them.
  ...['a', 'key:0000000000100x', 'z'].map((prefix) => ({
    name: `absent prefix '${prefix}'`,
    unit: 'ms',
    run: (client) => first(client.keys({ prefix }), true),
  })),
]

async function main() {
  const machine = describeMachine(tmpdir())
  const results = []
  for (const count of counts) results.push(...(await measure(count)))
  const report = { machine, nodes: NODES, valueBytes: VALUE.length, rounds, results }
  if (values.json) console.log(JSON.stringify(report))
  else console.log(render(report))
  if (values.out === undefined) return
  writeResults(resolve(values.out), `# Scans\n\n${render(report)}\n`, JSON.stringify(report))
}

async function measure(count) {
  const directory = mkdtempSync(join(tmpdir(), 'cassio-bench-'))
  const members = (await freePorts(NODES)).map((port) => `127.0.0.1:${port}`)
  const children = members.map((listen, i) =>
    spawn(
      process.execPath,
      [
        ...[launcher, 'node', '--listen', listen, '--members', members.join(',')],
        ...['--data', join(directory, String(i)), '--sync', 'none', '--log-level', 'error'],
        ...['--anti-entropy', 'false'],
      ],
      { stdio: ['ignore', 'ignore', 'inherit'] },
    ),
  )
  const client = new CassioClient({
    contactPoints: members,
    connectTimeoutMs: 60_000,
    timeoutMs: 60_000,
  })
  try {
    await client.connect()
    await write(client, texts(count, storedKey))
    const inMemory = await measureAll(client, count)
    // Replicas write all that they hold to tables before they compare it.
    await client.repair()
    const inTables = await measureAll(client, count)
    return [
      { keys: count, where: 'as written', figures: inMemory },
      { keys: count, where: 'in tables', figures: inTables },
    ]
  } finally {
    await client.disconnect()
    await Promise.all(children.map((child) => stop(child)))
    rmSync(directory, { recursive: true, force: true })
  }
}

async function measureAll(client, count) {
  for (let walked = count; walked < WARM_UP_KEYS; walked += count) {
    for (const { unit, run } of FIGURES) if (unit === '/s') await run(client, count)
  }
  const figures = {}
  for (const { name, run } of FIGURES) {
    const measured = []
    for (let round = 0; round < rounds; round += 1) measured.push(await run(client, count))
    figures[name] = measured
  }
  return figures
}

async function rate(source, count) {
  const startedMs = performance.now()
  let seen = 0
  for await (const _ of source) seen += 1
  if (seen !== count) throw new Error(`the scan gave ${seen} of ${count} keys`)
  return (count / (performance.now() - startedMs)) * 1_000
}

async function first(source, isAbsent = false) {
  const startedMs = performance.now()
  const { done } = await source.next()
  const elapsedMs = performance.now() - startedMs
  if (done !== isAbsent) throw new Error(isAbsent ? 'a key was found' : 'no key was found')
  await source.return()
  return elapsedMs
}

async function write(client, keys) {
  let next = 0
  const caller = async () => {
    while (next < keys.length) {
      const key = keys[next]
      next += 1
      await client.set(key, VALUE)
    }
  }
  await Promise.all(Array.from({ length: IN_FLIGHT }, caller))
}

function render({ machine, results }) {
  const { cpu, cores, system, node, load, at, commit } = machine
  const head = `${cores} x ${cpu}, ${system}, Node ${node}; load ${load} at the start; ${at}, ${commit}`
  const settings = `${NODES} nodes, a copy on each, values of ${VALUE.length} bytes, QUORUM; median of ${rounds} rounds (least to most)`
  const columns = results.map(({ keys, where }) => `${keys.toLocaleString('en')} keys, ${where}`)
  const rows = FIGURES.map(({ name, unit }) => [
    name,
    ...results.map(({ figures }) => spreadText(spreadOf(figures[name]), unit)),
  ])
  return `${head}\n\n${settings}\n\n${table(['figure', ...columns], rows)}`
}

main().catch((error) => {
  console.error(error)
  process.exitCode = 1
})
