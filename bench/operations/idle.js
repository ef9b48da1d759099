/**
 * What a node costs while it gets no requests: processor time, wake-ups and memory, alone and in a
 * cluster of three, beside the one executable and `redis-server` where they are there. It needs
 * Linux.
 *
 *   npm run bench -- idle [--small] [--seconds 60] [--settle 90] [--nodes 1,3] [--file dist/cassio]
 *     [--json] [-- FLAGS OF THE NODES]
 *
 * All of them idle at the same time, so that they share the machine's noise.
 */
const { spawn } = require('node:child_process')
const { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { createInterface } = require('node:readline')
const { setTimeout: pause } = require('node:timers/promises')
const { parseArgs } = require('node:util')
const { describeMachine } = require('../common/machine')
const { number, spreadText, table } = require('../common/markdown')
const { freePorts, stop } = require('../common/processes')
const { spreadOf } = require('../common/spread')
const { cpuMicros, residentBytes } = require('../requests/compare/usage')
const redis = require('../peers/redis')

const { values, positionals: flags } = parseArgs({
  allowPositionals: true,
  options: {
    small: { type: 'boolean', default: false },
    seconds: { type: 'string' },
    settle: { type: 'string' },
    nodes: { type: 'string', default: '1,3' },
    file: { type: 'string', default: resolve(__dirname, '../../dist/cassio') },
    json: { type: 'boolean', default: false },
  },
})
const seconds = Number(values.seconds ?? (values.small ? 1 : 60))
const settleSeconds = Number(values.settle ?? (values.small ? 0 : 90))

/** Each starts `nodes` processes with their data in `directory`, and is undefined where it is missing. */
const SYSTEMS = {
  cassio: cassioOf([process.execPath, resolve(__dirname, '../../packages/cli/bin/cassio.js')]),
  'cassio, one file': existsSync(values.file) ? cassioOf([resolve(values.file)]) : undefined,
  'redis-server': (nodes, directory) => redis.start({ nodes, directory }),
}

async function main() {
  if ((await redis.unavailable()) !== undefined) delete SYSTEMS['redis-server']
  const directory = mkdtempSync(join(tmpdir(), 'cassio-bench-'))
  const running = []
  try {
    for (const nodes of values.nodes.split(',').map(Number)) {
      for (const [name, start] of Object.entries(SYSTEMS)) {
        if (start === undefined) continue
        const own = join(directory, `${running.length}`)
        mkdirSync(own)
        running.push({ name, nodes, ...(await start(nodes, own)) })
      }
    }
    const results = await measure(running)
    report({ machine: describeMachine(directory), seconds, results })
  } finally {
    await Promise.all(running.map((each) => each.stop()))
    rmSync(directory, { recursive: true, force: true })
  }
}

async function measure(running) {
  // The first comparisons of replicas, and V8's compiler, are no idling.
  await pause(settleSeconds * 1_000)
  const before = running.map(({ pids }) => pids.map(countersOf))
  const startedMs = performance.now()
  await pause(seconds * 1_000)
  const elapsed = (performance.now() - startedMs) / 1_000
  return running.map(({ name, nodes, pids }, i) => {
    const after = pids.map(countersOf)
    const rates = (key) => after.map((each, j) => (each[key] - before[i][j][key]) / elapsed)
    return {
      name,
      nodes,
      percentOfCore: rates('cpuMicros').map((micros) => micros / 10_000),
      wakeUpsPerSecond: rates('wakeUps'),
      residentMib: pids.map((pid) => residentBytes([pid]) / 2 ** 20),
    }
  })
}

function cassioOf([program, ...first]) {
  return async (nodes, directory) => {
    const ports = await freePorts(nodes)
    const members = ports.map((port) => `127.0.0.1:${port}`).join(',')
    const children = ports.map((port) => {
      const own = ['--listen', `127.0.0.1:${port}`, '--members', members]
      const args = [...first, 'node', ...own, '--data', join(directory, `${port}`), ...flags]
      return spawn(program, args, { stdio: ['ignore', 'pipe', 'ignore'] })
    })
    const stopAll = () => Promise.all(children.map((child) => stop(child)))
    try {
      await Promise.all(children.map(untilFormed))
    } catch (error) {
      await stopAll()
      throw error
    }
    return { pids: children.map(({ pid }) => pid), stop: stopAll }
  }
}

async function untilFormed(child) {
  for await (const line of createInterface(child.stdout)) {
    if (JSON.parse(line).type === 'formed') return
  }
  throw new Error(`a node has ended with code ${child.exitCode}; see it with: cassio node`)
}

function countersOf(pid) {
  return { cpuMicros: cpuMicros([pid]), wakeUps: wakeUps(pid) }
}

/** Times that threads of the process have waited for something, and gone on. */
function wakeUps(pid) {
  return readdirSync(`/proc/${pid}/task`).reduce((sum, thread) => {
    const status = readFileSync(`/proc/${pid}/task/${thread}/status`, 'utf8')
    return sum + Number(/^voluntary_ctxt_switches:\s+(\d+)$/m.exec(status)[1])
  }, 0)
}

function report(figures) {
  if (values.json) {
    console.log(JSON.stringify(figures))
    return
  }
  const { machine, results } = figures
  const rows = results.map((each) => [
    `${each.name}, ${each.nodes === 1 ? 'alone' : `one of ${each.nodes}`}`,
    spreadText(spreadOf(each.percentOfCore), '%'),
    number(spreadOf(each.wakeUpsPerSecond).median),
    `${number(spreadOf(each.residentMib).median)} MiB`,
  ])
  console.log(`${seconds} s, Node ${machine.node}, ${machine.cpu}, ${machine.commit}\n`)
  console.log(table(['an idle node', 'of a core', 'wake-ups a second', 'resident'], rows))
}

main().catch((error) => {
  console.error(error.message)
  process.exitCode = 1
})
