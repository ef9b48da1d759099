/**
 * Keys a second of `cassio import`, `import --verify` and `export`, on three nodes of one machine,
 * and the size of the file.
 *
 *   npm run bench -- transfer [--small] [--keys 1000000] [--rounds 3] [--only import]
 *     [--out bench/results/transfer] [--json]
 *
 * Each round has a cluster of its own. The commands run as users run them, their start included.
 */
const { spawn } = require('node:child_process')
const { once } = require('node:events')
const { createWriteStream, mkdtempSync, rmSync, statSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { finished } = require('node:stream/promises')
const { parseArgs } = require('node:util')
const { CassioClient, StoredValue } = require('../../packages/client')
const { formatEntry, LineSum } = require('../../packages/transfer/dist/formats/lines')
const { storedKey, Values } = require('../common/keys')
const { childrenCpuMicros, cpuMicros: cpuMicrosOf } = require('../common/cpu-time')
const { describeMachine } = require('../common/machine')
const { spreadText, table } = require('../common/markdown')
const { freePorts, stop } = require('../common/processes')
const { spreadOf } = require('../common/spread')
const { writeResults } = require('../common/write-results')

const { values } = parseArgs({
  options: {
    small: { type: 'boolean', default: false },
    keys: { type: 'string' },
    rounds: { type: 'string' },
    only: { type: 'string', default: 'import,export' },
    out: { type: 'string' },
    json: { type: 'boolean', default: false },
  },
})
const keys = Number(values.keys ?? (values.small ? 2_000 : 1_000_000))
const rounds = Number(values.rounds ?? (values.small ? 1 : 3))
const nodes = 3
const launcher = resolve(__dirname, '../../packages/cli/bin/cassio.js')

/** What is measured, in order, as arguments of `cassio`. */
const ALL_STEPS = {
  import: ['import', 'source.jsonl'],
  'import --verify': ['import', 'source.jsonl', '--verify'],
  export: ['export', 'copy.jsonl'],
  'export, gzip': ['export', 'copy.jsonl.gz'],
}

const STEPS = Object.fromEntries(
  Object.entries(ALL_STEPS).filter(([, [verb]]) => values.only.split(',').includes(verb)),
)

async function main() {
  const directory = mkdtempSync(join(tmpdir(), 'cassio-bench-'))
  try {
    await writeSource(join(directory, 'source.jsonl'))
    const figures = () => Object.fromEntries(Object.keys(STEPS).map((name) => [name, []]))
    const seconds = figures()
    const cpuMicros = { command: figures(), nodes: figures() }
    for (let round = 0; round < rounds; round += 1) await measure(directory, seconds, cpuMicros)
    const bytes = (name) => statSync(join(directory, name)).size / keys
    report({
      machine: describeMachine(directory),
      keys,
      seconds,
      cpuMicros,
      bytesPerKey: bytes('source.jsonl'),
    })
  } finally {
    rmSync(directory, { recursive: true, force: true })
  }
}

/** An export with texts of 100 characters, which no compression makes much smaller. */
async function writeSource(path) {
  const pool = new Values(75)
  const file = createWriteStream(path)
  const sum = new LineSum()
  const write = async (text, count) => {
    const block = Buffer.from(text)
    sum.add(block, count)
    if (!file.write(block)) await once(file, 'drain')
  }
  const header = { format: 'cassiopeia-export', version: 1, exportedAt: '', clusterId: '' }
  await write(`${JSON.stringify({ ...header, stamps: false })}\n`, 0)
  for (let i = 0; i < keys; i += 1) {
    const value = new StoredValue('text', Buffer.from(pool.at(i).toString('base64')))
    await write(formatEntry({ key: Buffer.from(storedKey(i)), value }, false), 1)
  }
  file.end(`${JSON.stringify(sum.end())}\n`)
  await finished(file)
}

async function measure(directory, seconds, cpuMicros) {
  const ports = await freePorts(nodes)
  const members = ports.map((port) => `127.0.0.1:${port}`).join(',')
  const children = ports.map((port, i) => {
    const data = join(directory, `node-${i}`)
    const flags = ['--listen', `127.0.0.1:${port}`, '--members', members, '--data', data]
    return spawn(process.execPath, [launcher, 'node', ...flags, '--log-level', 'error'], {
      stdio: ['ignore', 'ignore', 'inherit'],
    })
  })
  try {
    const client = new CassioClient({
      contactPoints: members.split(','),
      connectTimeoutMs: 60_000,
      timeoutMs: 60_000,
    })
    await client.connect()
    await client.get('first')
    await client.disconnect()
    for (const [name, [verb, file, ...flags]] of Object.entries(STEPS)) {
      const nodesCpu = () => children.reduce((sum, { pid }) => sum + cpuMicrosOf(pid), 0)
      const [nodesFrom, commandFrom] = [nodesCpu(), childrenCpuMicros()]
      const startedMs = performance.now()
      await cassio([verb, join(directory, file), ...flags, '--contact', members, '--json'])
      seconds[name].push((performance.now() - startedMs) / 1_000)
      cpuMicros.command[name].push((childrenCpuMicros() - commandFrom) / keys)
      cpuMicros.nodes[name].push((nodesCpu() - nodesFrom) / keys)
    }
  } finally {
    await Promise.all(children.map((child) => stop(child)))
    for (const i of ports.keys()) rmSync(join(directory, `node-${i}`), { recursive: true })
  }
}

async function cassio(args) {
  const child = spawn(process.execPath, [launcher, ...args], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  let output = ''
  child.stdout.setEncoding('utf8').on('data', (text) => {
    output += text
  })
  const [code] = await once(child, 'close')
  const totals = JSON.parse(output)
  const count = totals.imported ?? totals.compared ?? totals.exported
  if (code !== 0 || count !== keys) throw new Error(`cassio ${args[0]} gave ${code}: ${output}`)
}

function report({ machine, seconds, cpuMicros, bytesPerKey }) {
  const json = `${JSON.stringify({ machine, keys, seconds, cpuMicros, bytesPerKey }, undefined, 2)}\n`
  if (values.json) {
    process.stdout.write(json)
    return
  }
  const rows = Object.entries(seconds).map(([name, each]) => [
    name,
    spreadText(spreadOf(each.map((one) => keys / one)), '/s'),
    spreadText(spreadOf(each), 's'),
    spreadText(spreadOf(cpuMicros.command[name]), 'µs'),
    spreadText(spreadOf(cpuMicros.nodes[name]), 'µs'),
  ])
  const { cpu, cores, memoryGib, node, fileSystem, commit, at } = machine
  const markdown = `# Export and import

${keys.toLocaleString('en')} keys of 18 bytes with texts of 100 characters, on three nodes with default settings that
share the machine with the command. ${rounds === 1 ? 'One round.' : `Median of ${rounds} rounds, with the spread.`} \`npm run bench:transfer\` repeats it.

${cpu}, ${cores} cores, ${memoryGib} GiB, ${fileSystem}, Node ${node}, ${commit}, ${at}

${table(['command', 'keys', 'time', 'CPU of the command', 'CPU of the nodes'], rows)}

CPU time is for each key, and what a busy machine spoils least. The machine's load was ${machine.load} when the run
ended: processes that wanted a core. A key takes ${Math.round(bytesPerKey)} bytes in the file.
`
  console.log(markdown)
  if (values.out !== undefined) writeResults(resolve(values.out), markdown, json)
}

main().catch((error) => {
  console.error(error)
  process.exitCode = 1
})
