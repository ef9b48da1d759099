/**
 * What services and their followers cost: processor time of three nodes and of an agent, while
 * nothing changes and for each change. It needs Linux.
 *
 *   npm run bench -- hosts [--small] [--out PATH] [--json]
 *
 * This process holds the leases of the services, ten in each, and the followers. First these follow
 * the nodes, each with a client of its own; then they follow the agent. The cost of a change is the
 * time spent beyond that of idling.
 */
const { spawn } = require('node:child_process')
const { mkdtempSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { createInterface } = require('node:readline')
const { setTimeout: pause } = require('node:timers/promises')
const { parseArgs } = require('node:util')
const { CassioClient } = require('../../packages/client')
const { describeMachine } = require('../common/machine')
const { table } = require('../common/markdown')
const { freePorts, stop } = require('../common/processes')
const { writeResults } = require('../common/write-results')
const { cpuMicros, residentBytes } = require('../requests/compare/usage')

const { values } = parseArgs({
  options: {
    small: { type: 'boolean', default: false },
    out: { type: 'string' },
    json: { type: 'boolean', default: false },
  },
})
const SIZE = values.small
  ? { services: 20, followers: 3, warmUpMs: 0, settleMs: 0, idleMs: 300, busyMs: 300 }
  : {
      services: 1_000,
      followers: 300,
      warmUpMs: 90_000,
      settleMs: 3_000,
      idleMs: 8_000,
      busyMs: 8_000,
    }
const SERVICES_PER_HOST = 10
const CASSIO = resolve(__dirname, '../../packages/cli/bin/cassio.js')

const children = []
const clients = []

async function main() {
  const directory = mkdtempSync(join(tmpdir(), 'cassio-bench-'))
  try {
    const results = await run(directory)
    report({ machine: describeMachine(directory), ...SIZE, results })
  } finally {
    await Promise.all(children.map((child) => stop(child, 'SIGKILL')))
    rmSync(directory, { recursive: true, force: true })
  }
}

async function run(directory) {
  const contactPoints = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
  const members = contactPoints.join(',')
  const nodes = await Promise.all(
    contactPoints.map((address, i) => {
      const flags = ['--listen', address, '--members', members, '--data', join(directory, `${i}`)]
      return start(['node', ...flags], 'formed')
    }),
  )
  const newClient = () => clients[clients.push(new CassioClient({ contactPoints })) - 1]
  const holder = newClient()
  await holder.connect()
  const instances = await register(holder)
  const agent = await start(
    [
      ...['agent', '--contact', members, '--data', join(directory, 'agent')],
      ...['--listen', '127.0.0.1:0', '--dns', 'off', '--host', 'bench', '--address', '127.0.0.1'],
    ],
    'listening',
  )
  const pids = { nodes: nodes.map(({ pid }) => pid), agent: [agent.pid] }
  // A new cluster first compares all its partitions, which costs more than the services do.
  await pause(SIZE.warmUpMs)
  const results = []
  for (const [name, count, from] of [
    ['the agent alone follows the nodes', 0, undefined],
    [`${SIZE.followers} more follow the nodes`, SIZE.followers, undefined],
    [`${SIZE.followers} follow the agent`, SIZE.followers, agent.listen],
  ]) {
    // One follower of the agent always runs, so that each change is known to have reached it.
    const mirrors = [newClient().mirror('services/', { from: agent.listen })]
    await mirrors[0].ready
    for (let i = 0; i < count; i += 1) {
      mirrors.push(newClient().mirror('services/', { from }))
      if (i % 10 === 9 || i === count - 1) await Promise.all(mirrors.map(({ ready }) => ready))
    }
    results.push({ name, ...(await measure(pids, instances, mirrors)) })
    await Promise.all(clients.splice(1).map((client) => client.disconnect()))
  }
  return results
}

async function register(client) {
  const instances = []
  for (let h = 0; h < SIZE.services / SERVICES_PER_HOST; h += 1) {
    const host = `h${h}`
    const lease = await client.lease(`hosts/${host}`)
    const own = Array.from({ length: SERVICES_PER_HOST }, (_, i) => {
      const name = `app${(h * SERVICES_PER_HOST + i) % 50}`
      const place = { host, address: `10.0.0.${h}`, port: 8_000 + i }
      const record = { id: name, name, ...place, tags: ['v2'], meta: {}, status: 'passing' }
      return { lease, key: `services/${name}/${host}/${name}`, record }
    })
    await lease.setMany(own.map(({ key, record }) => [key, record]))
    instances.push(...own)
  }
  return instances
}

async function measure(pids, instances, mirrors) {
  await pause(SIZE.settleMs)
  const idle = await spent(pids, () => pause(SIZE.idleMs))
  const delays = []
  const busy = await spent(pids, async () => {
    // Changes are made one at a time, so that no two share a message.
    const endMs = performance.now() + SIZE.busyMs
    for (let i = 0; performance.now() < endMs; i += 1) {
      const instance = instances[(i * 7) % instances.length]
      const status = instance.record.status === 'passing' ? 'critical' : 'passing'
      instance.record = { ...instance.record, status }
      const startedMs = performance.now()
      await instance.lease.set(instance.key, instance.record)
      while (!mirrors.every((mirror) => mirror.get(instance.key)?.status === status)) await pause(1)
      delays.push(performance.now() - startedMs)
    }
  })
  const costs = (who) => {
    const idleMsPerSecond = idle[who] / idle.seconds
    const msPerChange = (busy[who] - idleMsPerSecond * busy.seconds) / delays.length
    return { idleMsPerSecond, msPerChange }
  }
  delays.sort((a, b) => a - b)
  return {
    changes: delays.length,
    nodes: costs('nodes'),
    agent: { ...costs('agent'), residentMib: residentBytes(pids.agent) / 2 ** 20 },
    delayMs: { median: delays[delays.length >> 1], max: delays.at(-1) },
  }
}

/** Milliseconds of processor time while `work` runs. */
async function spent({ nodes, agent }, work) {
  const before = [cpuMicros(nodes), cpuMicros(agent), performance.now()]
  await work()
  return {
    nodes: (cpuMicros(nodes) - before[0]) / 1_000,
    agent: (cpuMicros(agent) - before[1]) / 1_000,
    seconds: (performance.now() - before[2]) / 1_000,
  }
}

/** Starts a command, and resolves to its announcement of this type. */
async function start(args, type) {
  const child = spawn(process.execPath, [CASSIO, ...args], { stdio: ['ignore', 'pipe', 'ignore'] })
  children.push(child)
  for await (const line of createInterface(child.stdout)) {
    const said = JSON.parse(line)
    if (said.type === type) return { ...said, pid: child.pid }
  }
  throw new Error(`cassio ${args[0]} has ended with code ${child.exitCode}`)
}

function report(all) {
  const titles = [
    `${all.services} services`,
    'nodes, idle (ms/s)',
    'nodes, a change (ms)',
    'agent, idle (ms/s)',
    'agent, a change (ms)',
    'agent (MiB)',
    'until all have it: median (ms)',
    'longest (ms)',
  ]
  const rows = all.results.map(({ name, nodes, agent, delayMs }) => [
    name,
    ...[nodes, agent, delayMs].flatMap(Object.values).map((figure) => figure.toFixed(1)),
  ])
  const { cores, cpu, node, commit } = all.machine
  const method = `\`npm run bench -- hosts\` on ${cores} cores (${cpu}), Node ${node}, ${commit}. Processor time of three nodes together, and of one agent.`
  const markdown = `# Services and their followers\n\n${method}\n\n${table(titles, rows)}\n`
  const json = `${JSON.stringify(all, undefined, 2)}\n`
  if (values.out !== undefined) writeResults(values.out, markdown, json)
  process.stdout.write(values.json ? json : markdown)
}

main().then(
  // The holder's leases have no cluster left to be released in.
  () => process.stdout.write('', () => process.exit(0)),
  (error) => {
    console.error(error)
    process.exit(1)
  },
)
