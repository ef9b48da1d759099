/**
 * A node with little memory under loads that fill its budgets, one after the other and then all
 * together. It fails if the node's resident memory has ever exceeded the total, or the node has ended.
 *
 *   npm run bench -- small-node [--mib 512] [--seconds 8] [--nodes 1] [--cgroup DIRECTORY]
 *     [--only PATTERN] [--repository DIRECTORY] [--small] [--out bench/results/small-node] [--json]
 *
 * It needs Linux. `--cgroup` is a memory cgroup in which it may make others. Each node then runs in
 * one of that size, and has to find its limit; otherwise it gets `--total-memory-bytes`.
 */
const { setTimeout: sleep } = require('node:timers/promises')
const Redis = require('ioredis')
const { CassioClient } = require('../../../packages/client')
const { describeMachine } = require('../../common/machine')
const { table, whole } = require('../../common/markdown')
const { MemoryLimits } = require('../../common/memory-limit')
const { NodeProcess } = require('../../common/node-process')
const { fail, printReport, readFlags } = require('../../common/report')
const { LOADS } = require('./loads')

const flags = readFlags({
  mib: { type: 'string', default: '512' },
  seconds: { type: 'string' },
  nodes: { type: 'string', default: '1' },
  only: { type: 'string', default: '' },
  cgroup: { type: 'string' },
  small: { type: 'boolean', default: false },
})
const MIB = 2 ** 20
const seconds = Number(flags.seconds ?? (flags.small ? 0.3 : 8))

/** The clients of one phase, and what became of their calls. */
class Run {
  isOver = false
  served = 0
  /** How often each kind of error has occurred. */
  errors = {}
  closers = []

  constructor(address) {
    this.address = address
  }

  sdk() {
    const client = new CassioClient({ contactPoints: [this.address] })
    this.closers.push(() => client.disconnect())
    return client.connect().then(() => client)
  }

  redis() {
    const client = new Redis(this.address, { maxRetriesPerRequest: 0 }).on('error', () => {})
    this.closers.push(() => client.disconnect())
    return client
  }

  /** Keeps this many calls in flight until the phase is over. */
  loop(inFlight, client, call) {
    const one = async () => {
      while (!this.isOver) {
        try {
          await call(await client)
          this.served += 1
        } catch (error) {
          const kind = /CASSIO_\w+/.exec(`${error.code} ${error.message}`)?.[0] ?? error.message
          this.errors[kind.slice(0, 40)] = (this.errors[kind.slice(0, 40)] ?? 0) + 1
          await sleep(50)
        }
      }
    }
    return Promise.all(Array.from({ length: inFlight }, one))
  }
}

async function main() {
  const limits = flags.cgroup && new MemoryLimits(flags.cgroup, flags.mib * MIB)
  const total = limits ? [] : ['--total-memory-bytes', `${flags.mib}MiB`]
  const options = { flags: total, repository: flags.repository }
  try {
    await NodeProcess.use(Number(flags.nodes), options, async (nodes, directory) => {
      await Promise.all(nodes.map((node) => node.start(limits ? { through: limits.add() } : {})))
      await measure(nodes, directory)
    })
  } finally {
    if (limits) limits.close()
  }
}

async function measure(nodes, directory) {
  const phases = []
  const chosen = Object.entries(LOADS).filter(([name]) => new RegExp(flags.only).test(name))
  for (const [name, load] of chosen) phases.push(await phase(nodes, name, [load]))
  const all = chosen.map(([, load]) => load)
  if (all.length > 1) phases.push(await phase(nodes, 'all together', all, 2 * seconds))
  report({ machine: describeMachine(directory), phases })
  if (phases.at(-1).peakMib > Number(flags.mib)) throw new Error('a node has exceeded its total')
}

async function phase(nodes, name, loads, duration = seconds) {
  process.stderr.write(`${name}\n`)
  const run = new Run(nodes[0].address)
  const cpuBefore = nodes[0].usage().cpuMicros
  const running = Promise.all(loads.map((load) => load(run)))
  await sleep(duration * 1_000)
  run.isOver = true
  await running
  await Promise.all(run.closers.map((close) => close()))
  if (nodes.some(({ child }) => child.exitCode !== null || child.signalCode !== null)) {
    throw new Error(`a node has ended during: ${name}`)
  }
  const peakMib = Math.max(...nodes.map((node) => node.usage().peakBytes)) / MIB
  const cpuMs = (nodes[0].usage().cpuMicros - cpuBefore) / 1_000
  return { name, served: run.served, errors: run.errors, cpuMs, peakMib }
}

function report(figures) {
  const { machine, phases } = figures
  const rows = phases.map(({ name, served, errors, cpuMs, peakMib }) => {
    const failed = Object.values(errors).reduce((sum, count) => sum + count, 0)
    return [name, whole(served), whole(failed), `${whole(cpuMs)} ms`, `${whole(peakMib)} MiB`]
  })
  const markdown = `# A node with ${flags.mib} MiB

Node ${machine.node}, ${machine.cpu}, ${machine.commit}. Nodes: ${flags.nodes}, limited by ${flags.cgroup ? 'a cgroup' : 'the option'}.
Each load runs for ${seconds} s, and all together for twice that.

${table(['load', 'calls served', 'refused or late', 'processor time', 'most resident memory so far'], rows)}
`
  printReport(flags, markdown, figures)
}

main().catch(fail)
