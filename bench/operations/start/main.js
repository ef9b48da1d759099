/**
 * The command as npm installs it beside the one file: size, time and CPU time to the first answer
 * of a command and of a node, the memory of an idle node, and its first calls beside later ones.
 *
 *   npm run bench -- start [--small] [--rounds 15] [--file dist/cassio] [--only npm,file] [--json]
 *
 * Both take turns in each round, so that they share the machine's noise.
 */
const { spawn } = require('node:child_process')
const { once } = require('node:events')
const { createReadStream, mkdtempSync, readFileSync, rmSync, statSync } = require('node:fs')
const { connect } = require('node:net')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { setTimeout: pause } = require('node:timers/promises')
const { parseArgs } = require('node:util')
const { createGzip } = require('node:zlib')
const { childrenCpuMicros, cpuMicros } = require('../../common/cpu-time')
const { describeMachine } = require('../../common/machine')
const { spreadText, table } = require('../../common/markdown')
const { Load } = require('./load')
const { freePorts, stop } = require('../../common/processes')
const { spreadOf } = require('../../common/spread')

const { values } = parseArgs({
  options: {
    small: { type: 'boolean', default: false },
    rounds: { type: 'string' },
    file: { type: 'string', default: resolve(__dirname, '../../../dist/cassio') },
    only: { type: 'string', default: 'npm,file' },
    json: { type: 'boolean', default: false },
  },
})
const rounds = Number(values.rounds ?? (values.small ? 1 : 15))
const file = resolve(values.file)
/** Then a node's start is over, and it has given back what it needed for that. */
const idleMs = values.small ? 0 : 2_000
/** Half of them set a key, half get it. */
const callsInPart = values.small ? 1_000 : 50_000
/** Of so many parts the first and the last are shown. */
const parts = values.small ? 2 : 6

const COMMANDS = {
  npm: [process.execPath, resolve(__dirname, '../../../packages/cli/bin/cassio.js')],
  file: [file],
}

const FIGURES = {
  commandMs: ['`cassio get`, from start to end', 'ms'],
  commandCpuMs: ['its CPU time', 'ms'],
  nodeMs: ['`cassio node`, from start to the first answer', 'ms'],
  nodeCpuMs: ['its CPU time', 'ms'],
  residentMib: ['resident memory of an idle node', 'MiB'],
  ownMib: ['of that, not pages of the program, which nodes share', 'MiB'],
  firstMs: [`its first ${callsInPart.toLocaleString('en')} calls by Redis' protocol`, 'ms'],
  firstCpuMs: ['their CPU time', 'ms'],
  laterMs: ['as many calls later', 'ms'],
  laterCpuMs: ['their CPU time', 'ms'],
}

async function main() {
  const names = values.only.split(',')
  const results = Object.fromEntries(names.map((name) => [name, []]))
  for (let round = 0; round < rounds; round += 1) {
    for (const name of names) results[name].push(await measure(COMMANDS[name]))
  }
  const sizes = { bytes: statSync(file).size, packedBytes: await packedSize() }
  report({ machine: describeMachine(tmpdir()), rounds, sizes, results })
}

async function measure([program, ...args]) {
  const data = mkdtempSync(join(tmpdir(), 'cassio-bench-'))
  const [port] = await freePorts(1)
  const address = `127.0.0.1:${port}`
  const start = (...more) =>
    spawn(program, [...args, ...more], { stdio: ['ignore', 'pipe', 'inherit'] })
  const own = ['--listen', address, '--members', address, '--found-immediately', '--data', data]
  // Calls would wait for the disk most of the time.
  const flags = [...own, '--log-level', 'error', '--sync', 'periodic']
  const nodeFromMs = performance.now()
  const node = start('node', ...flags)
  try {
    await formed(node)
    await answer(port)
    const nodeMs = performance.now() - nodeFromMs
    const nodeCpuMs = cpuMicros(node.pid) / 1_000

    const [commandFromMs, cpuFromMicros] = [performance.now(), childrenCpuMicros()]
    const command = start('get', 'key', '--contact', address)
    command.stdout.resume()
    await once(command, 'close')
    const commandMs = performance.now() - commandFromMs
    const commandCpuMs = (childrenCpuMicros() - cpuFromMicros) / 1_000

    await pause(idleMs)
    const memory = memoryOf(node.pid)
    return {
      commandMs,
      commandCpuMs,
      nodeMs,
      nodeCpuMs,
      ...memory,
      ...(await firstCalls(node, port)),
    }
  } finally {
    await stop(node)
    rmSync(data, { recursive: true, force: true })
  }
}

/** Resolves when a node has said that its cluster has formed. */
async function formed(node) {
  let said = ''
  for await (const chunk of node.stdout.iterator({ destroyOnReturn: false })) {
    said += chunk
    if (said.includes('"formed"')) return
  }
  throw new Error(`the node has ended: ${said}`)
}

async function answer(port) {
  const socket = connect(port, '127.0.0.1')
  socket.write('GET key\r\n')
  await once(socket, 'data')
  socket.destroy()
}

async function firstCalls({ pid }, port) {
  const load = await Load.open(port)
  const each = []
  for (let part = 0; part < parts; part += 1) {
    const [fromMs, cpuFromMicros] = [performance.now(), cpuMicros(pid)]
    await load.run(callsInPart)
    const cpuMs = (cpuMicros(pid) - cpuFromMicros) / 1_000
    each.push({ ms: performance.now() - fromMs, cpuMs })
  }
  load.close()
  const [first, later] = [each[0], each.at(-1)]
  return {
    ...{ firstMs: first.ms, firstCpuMs: first.cpuMs },
    ...{ laterMs: later.ms, laterCpuMs: later.cpuMs },
  }
}

function memoryOf(pid) {
  try {
    const text = readFileSync(`/proc/${pid}/smaps_rollup`, 'utf8')
    const mib = (name) => Number(new RegExp(`^${name}: +(\\d+) kB`, 'm').exec(text)[1]) / 1_024
    return { residentMib: mib('Rss'), ownMib: mib('Anonymous') }
  } catch {
    return { residentMib: Number.NaN, ownMib: Number.NaN }
  }
}

async function packedSize() {
  let bytes = 0
  for await (const chunk of createReadStream(file).pipe(createGzip())) bytes += chunk.length
  return bytes
}

function report(all) {
  if (values.json) {
    console.log(JSON.stringify(all))
    return
  }
  const { machine, sizes, results } = all
  const rows = Object.entries(FIGURES).map(([figure, [name, unit]]) => [
    name,
    ...Object.values(results).map((each) =>
      spreadText(spreadOf(each.map((one) => one[figure])), unit),
    ),
  ])
  console.log(`${machine.cpu}, ${machine.cores} cores, ${machine.commit}, ${machine.at}, load ${machine.load}
The file has ${mib(sizes.bytes)} MiB, and ${mib(sizes.packedBytes)} MiB packed by gzip. Medians of ${rounds} rounds, with the spread:

${table(['', `npm, Node ${process.version}`, 'one file'], rows)}`)
}

const mib = (bytes) => Math.round(bytes / 2 ** 20)

main().catch((error) => {
  console.error(error)
  process.exitCode = 1
})
