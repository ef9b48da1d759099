/**
 * Two datacenters of three nodes, in network namespaces with a delayed link. It needs root.
 *
 *   npm run bench -- datacenters [--small] [--only levels,bytes,fill] [--latency-ms 40]
 *     [--gigabytes 1] [--out bench/results/datacenters] [--json]
 *
 * levels  The latency of each level, from the home and from the other datacenter.
 * bytes   The bytes that cross the link for each byte of keys and values that is written.
 * fill    The time to add a datacenter to a cluster with data, and what clients notice of it.
 */
const { spawn } = require('node:child_process')
const { once } = require('node:events')
const { mkdtempSync, rmSync, writeFileSync } = require('node:fs')
const { randomBytes } = require('node:crypto')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { setTimeout: sleep } = require('node:timers/promises')
const { parseArgs } = require('node:util')
const { describeMachine } = require('../../common/machine')
const { number, table, whole } = require('../../common/markdown')
const { NodeProcess } = require('../../common/node-process')
const { fail, machineLine } = require('../../common/report')
const { writeResults } = require('../../common/write-results')
const { LongLink } = require('./long-link')

const { values } = parseArgs({
  options: {
    small: { type: 'boolean', default: false },
    only: { type: 'string', default: 'levels,bytes,fill' },
    'latency-ms': { type: 'string', default: '40' },
    gigabytes: { type: 'string', default: '1' },
    out: { type: 'string' },
    json: { type: 'boolean', default: false },
  },
})
const ROOT = resolve(__dirname, '../../..')
const SIDES = ['east', 'west']
const LEVELS = ['LOCAL_ONE', 'LOCAL_QUORUM', 'QUORUM', 'EACH_QUORUM']
const STEADY = { perSecond: 500, seconds: values.small ? 1 : 20 }
/** Long enough for the comparison of new cells, which crosses the link too. */
const SETTLE_MS = values.small ? 500 : 20_000
const directory = mkdtempSync(join(tmpdir(), 'cassio-bench-'))
const secret = randomBytes(32).toString('base64url')
const secretFile = join(directory, 'secret')

class Sites {
  nodes = []

  constructor(link) {
    this.link = link
    this.directory = mkdtempSync(join(directory, 'cluster-'))
  }

  addresses(side) {
    return [9000, 9001, 9002].map((port) => `${this.link.hostOf(side)}:${port}`)
  }

  /** Resolves when the nodes of one side have formed or joined the cluster. */
  start(side, flags) {
    const started = this.addresses(side).map((address) => {
      const data = join(this.directory, address)
      const own = ['--listen', address, '--data', data, '--datacenter', side]
      const node = new NodeProcess(address, data, ROOT, [...own, '--secret-file', secretFile])
      this.nodes.push(node)
      return node.start({ flags, through: this.link.through(side) })
    })
    return Promise.all(started)
  }

  async found() {
    const members = SIDES.flatMap((side) => this.addresses(side)).join()
    const scheme = ['--replicas', 'east=3,west=3', '--home', 'east']
    const flags = ['--members', members, ...scheme, '--found-immediately']
    await Promise.all(SIDES.map((side) => this.start(side, flags)))
  }

  /** Starts a program on one side. `output` resolves when it has ended well. */
  spawn(side, words) {
    const [command, ...args] = [...this.link.through(side), process.execPath, ...words]
    const child = spawn(command, args, { stdio: ['pipe', 'pipe', 'inherit'] })
    const kill = () => child.kill('SIGKILL')
    process.once('exit', kill)
    child.once('exit', () => process.off('exit', kill))
    const output = Promise.all([child.stdout.toArray(), once(child, 'close')]).then(
      ([chunks, [code]]) => {
        if (code !== 0) throw new Error(`${words[0]} has ended with ${code}`)
        return chunks.join('')
      },
    )
    return { child, output }
  }

  /** Runs a job of `datacenters/client.js`. `end` stops a job that runs until it is told to. */
  client(side, job, options = {}) {
    const connect = { contactPoints: this.addresses(side), datacenter: side, secret }
    const argument = JSON.stringify({ job, connect, ...options })
    const { child, output } = this.spawn(side, [join(__dirname, 'client.js'), argument])
    return Object.assign(output.then(JSON.parse), { end: () => child.stdin.end() })
  }

  cassio(...words) {
    const contact = ['--contact', this.addresses('east').join(), '--secret-file', secretFile]
    return this.spawn('east', [join(ROOT, 'packages/cli/bin/cassio.js'), ...words, ...contact])
      .output
  }

  async close() {
    await Promise.all(this.nodes.map((node) => node.stop('SIGKILL')))
    rmSync(this.directory, { recursive: true, force: true })
  }
}

async function levels(sites) {
  await sites.found()
  const results = {}
  const job = { levels: LEVELS, count: values.small ? 4 : 100 }
  for (const side of SIDES) results[side] = await sites.client(side, 'latency', job)
  return results
}

async function bytes(sites) {
  await sites.found()
  await sleep(SETTLE_MS)
  const crossing = async (work) => {
    const [before, startMs] = [sites.link.bytes(), performance.now()]
    const result = await work()
    await sleep(SETTLE_MS)
    const seconds = (performance.now() - startMs) / 1e3
    return { ...result, crossed: sites.link.bytes() - before, seconds }
  }
  const idle = await crossing(async () => ({}))
  const runs = []
  for (const side of SIDES) {
    for (const valueBytes of [100, 1_000, 10_000]) {
      const write = () => sites.client(side, 'write', { ...STEADY, valueBytes })
      runs.push({ side, valueBytes, ...(await crossing(write)) })
    }
  }
  return { idleBytesPerSecond: idle.crossed / idle.seconds, runs }
}

async function fill(sites) {
  const east = sites.addresses('east').join()
  const dataBytes = values.small ? 1e6 : values.gigabytes * 1e9
  await sites.start('east', ['--members', east, '--found-immediately'])
  await sites.client('east', 'load', { bytes: dataBytes })
  await sites.start('west', ['--join', east])
  await sleep(SETTLE_MS * 2)
  const whileServing = async (work) => {
    const served = sites.client('east', 'serve', { perSecond: 200 })
    const [before, startMs] = [sites.link.bytes(), performance.now()]
    await work().finally(served.end)
    const seconds = (performance.now() - startMs) / 1e3
    return { seconds, crossed: sites.link.bytes() - before, clients: await served }
  }
  const calm = await whileServing(() => sleep(SETTLE_MS))
  const add = ['members', '--add', 'west', '--rf', 'west=3', '--home', 'east', '--yes']
  const filling = await whileServing(() => sites.cassio(...add))
  const [home, far] = [await sites.client('east', 'count'), await sites.client('west', 'count')]
  if (far.keys !== home.keys) throw new Error(`west has ${far.keys} of ${home.keys} keys`)
  return { dataBytes, calm, filling }
}

const percentiles = (times) => (times ? `${number(times.p50)} / ${number(times.p99)}` : '–')

function renderLevels(results) {
  const head = ['level', 'east: set', 'east: get', 'west: set', 'west: get']
  const rows = Object.keys(results.east).map((level) => [
    level === 'increment' ? '`increment`' : level,
    ...SIDES.flatMap((side) =>
      ['set', 'get'].map((verb) => percentiles(results[side][level][verb])),
    ),
  ])
  const text = 'Milliseconds, median / 99th percentile, of one request at a time. East is the home.'
  return `## Levels\n\n${text}\n\n${table(head, rows)}\n`
}

function renderBytes({ idleBytesPerSecond, runs }) {
  const head = ['written in', 'value bytes', 'all traffic', 'without idle traffic']
  const rows = runs.map(({ side, valueBytes, bytes: written, crossed, seconds }) => [
    side,
    whole(valueBytes),
    number(crossed / written),
    number((crossed - idleBytesPerSecond * seconds) / written),
  ])
  const text =
    `Bytes over the link for each byte of keys and values, at ${STEADY.perSecond} sets a second at LOCAL_QUORUM: both directions,\n` +
    `with the headers of TCP, IP and Ethernet. An idle cluster sends ${whole(idleBytesPerSecond)} bytes a second.`
  return `## Bytes over the link\n\n${text}\n\n${table(head, rows)}\n`
}

function renderFill({ dataBytes, calm, filling }) {
  const rows = Object.entries({ before: calm, 'while west fills': filling }).map(
    ([name, { clients }]) => [
      name,
      percentiles(clients),
      number(clients.max),
      whole(clients.errors),
    ],
  )
  const text =
    `West is added to a cluster with ${number(dataBytes / 1e9)} GB in ${number(filling.seconds)} s, and ` +
    `${number(filling.crossed / 1e9)} GB cross the link. Clients in east get and set at QUORUM meanwhile.`
  const head = ['clients', 'median / p99, ms', 'slowest, ms', 'errors']
  return `## Filling a datacenter\n\n${text}\n\n${table(head, rows)}\n`
}

async function main() {
  writeFileSync(secretFile, secret, { mode: 0o600 })
  const latencyMs = Number(values['latency-ms'])
  const link = await LongLink.open(latencyMs, directory)
  const results = { machine: describeMachine(directory), latencyMs }
  const setting = `Six nodes, their clients and the link share this machine. A packet takes ${latencyMs} ms each way.`
  const parts = [`# Datacenters\n\n${machineLine(results.machine)}\n${setting}\n`]
  const groups = {
    levels: [levels, renderLevels],
    bytes: [bytes, renderBytes],
    fill: [fill, renderFill],
  }
  try {
    for (const name of values.only.split(',')) {
      const [run, render] = groups[name]
      const sites = new Sites(link)
      results[name] = await run(sites).finally(() => sites.close())
      parts.push(render(results[name]))
    }
  } finally {
    link.close()
  }
  const [markdown, json] = [parts.join('\n'), `${JSON.stringify(results, undefined, 2)}\n`]
  if (values.out !== undefined) writeResults(values.out, markdown, json)
  process.stdout.write(values.json ? json : markdown)
}

for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1))
main()
  .finally(() => rmSync(directory, { recursive: true, force: true }))
  .catch(fail)
