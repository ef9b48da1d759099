/**
 * What TLS costs. One node with a secret serves plain and encrypted connections in turn. It takes
 * about two minutes.
 *
 *   npm run bench -- tls [--small] [--rounds 3] [--out PATH]
 */
const { execFile, spawn } = require('node:child_process')
const { randomBytes } = require('node:crypto')
const { once } = require('node:events')
const { mkdtempSync, readFileSync, rmSync, writeFileSync } = require('node:fs')
const net = require('node:net')
const { cpus, tmpdir } = require('node:os')
const { join } = require('node:path')
const tls = require('node:tls')
const { parseArgs, promisify } = require('node:util')
const { CassioClient } = require('../../packages/client')
const { secretAuthorities } = require('../../packages/env')
const { cpuMicros } = require('../common/cpu-time')
const { number, spreadText, table } = require('../common/markdown')
const { freePorts, stop } = require('../common/processes')
const { spreadOf } = require('../common/spread')
const { writeResults } = require('../common/write-results')
const { unavailable } = require('./compare/redis-benchmark')

const { values: flags } = parseArgs({
  options: {
    small: { type: 'boolean', default: false },
    rounds: { type: 'string', default: '3' },
    out: { type: 'string' },
  },
})
const ROUNDS = flags.small ? 1 : Number(flags.rounds)
/** How long each load runs in each round. */
const LOAD_MS = flags.small ? 30 : 1_200
const WARM_UP_MS = LOAD_MS / 6
const CONNECTIONS = flags.small ? 10 : 900
const HOST = '127.0.0.1'
const MB = 1_000_000
const CASSIO = join(__dirname, '../../packages/cli/bin/cassio.js')
const secret = randomBytes(24).toString('base64url')

const LOADS = [
  { by: 'SDK', what: '100 B, 256 in flight', bytes: 100, width: 256 },
  { by: 'SDK', what: '100 B, one at a time', bytes: 100, width: 1 },
  { by: 'SDK', what: '1 MB, 4 in flight', bytes: MB, width: 4 },
  {
    by: 'redis-benchmark',
    what: '100 B, 50 × 16',
    bytes: 100,
    width: 50,
    depth: 16,
  },
  {
    by: 'redis-benchmark',
    what: '100 B, one at a time',
    bytes: 100,
    width: 1,
    depth: 1,
  },
  { by: 'redis-benchmark', what: '1 MB, 4 connections', bytes: MB, width: 4, depth: 1 },
]

/** Runs `work` with a new node, which does not sync: the disk would hide the difference. */
async function withNode(ca, work) {
  const directory = mkdtempSync(join(tmpdir(), 'cassio-bench-'))
  const caFile = join(directory, 'ca.crt')
  writeFileSync(caFile, ca)
  const [port] = await freePorts(1)
  const address = `${HOST}:${port}`
  const args = ['node', '--listen', address, '--members', address, '--sync', 'none']
  const child = spawn(process.execPath, [CASSIO, ...args, '--data', join(directory, 'data')], {
    env: { ...process.env, CASSIO_SECRET: secret },
    stdio: 'ignore',
  })
  const options = { contactPoints: [address], secret, connectTimeoutMs: 30_000, timeoutMs: 30_000 }
  const clients = [false, true].map((tls) => new CassioClient({ ...options, tls }))
  try {
    await Promise.all(clients.map((client) => client.connect()))
    const context = tls.createSecureContext({ ca })
    return await work({ pid: child.pid, port, caFile, context, clients })
  } finally {
    await Promise.all(clients.map((client) => client.disconnect()))
    await stop(child, 'SIGKILL')
    rmSync(directory, { recursive: true, force: true })
  }
}

async function bySdk({ clients }, { bytes, width }, verb, isTls, { ms }) {
  const client = clients[Number(isTls)]
  const value = randomBytes(bytes)
  const startMs = performance.now()
  const untilMs = startMs + ms
  let requests = 0
  const loop = async (_, index) => {
    const key = `${bytes}/${index}`
    do {
      if (verb === 'set') await client.set(key, value)
      else if ((await client.get(key)).length !== bytes) throw new Error(`${key} is wrong`)
      requests += 1
    } while (performance.now() < untilMs)
  }
  await Promise.all(Array.from({ length: width }, loop))
  return { requests, rate: (requests * 1000) / (performance.now() - startMs) }
}

async function byRedisBenchmark({ port, caFile }, { bytes, width, depth }, verb, isTls, { count }) {
  const requests = Math.ceil(count / (width * depth)) * width * depth
  const args = ['-h', HOST, '-p', port, '-a', secret, '-t', verb, '-c', width, '-P', depth]
  args.push('-d', bytes, '-n', requests, '--csv', ...(isTls ? ['--tls', '--cacert', caFile] : []))
  // Writes of a single key would wait for each other. Few keys, so that the sets reach them all.
  args.push('-r', bytes > 1_000 ? 8 : 1_000)
  const { stdout } = await promisify(execFile)('redis-benchmark', args.map(String), {
    timeout: 60_000,
  })
  const rate = Number(/^"[SG]ET","([\d.]+|inf)"/m.exec(stdout)?.[1].replace('inf', 'Infinity'))
  if (!(rate > 0)) throw new Error(`redis-benchmark says: ${stdout}`)
  return { requests, rate }
}

/** Runs `measure` without and with TLS in each round. Each round begins with the other one. */
async function alternate(measure) {
  const runs = [[], []]
  for (let round = 0; round < ROUNDS; round += 1) {
    for (const side of [round % 2, 1 - (round % 2)]) runs[side].push(await measure(side === 1))
  }
  const spreads = (side) =>
    Object.fromEntries(
      Object.keys(side[0]).map((name) => [name, spreadOf(side.map((run) => run[name]))]),
    )
  return { plain: spreads(runs[0]), tls: spreads(runs[1]) }
}

/** @returns how many requests fill `LOAD_MS`, for `redis-benchmark`, which takes no duration. */
async function warmUp(run, { by }) {
  const msOf = ({ requests, rate }) => (requests / rate) * 1000
  // The first run has one request for each connection, and so measures mostly their handshakes.
  const first = await run({ ms: WARM_UP_MS, count: 1 })
  if (flags.small || by === 'SDK') return 1
  let last = first
  while (msOf(last) < 2 * msOf(first) + WARM_UP_MS) last = await run({ count: last.requests * 4 })
  return last.requests * Math.max(1, LOAD_MS / (msOf(last) - msOf(first)))
}

async function measureLoad(node, load, verb) {
  const run = load.by === 'SDK' ? bySdk : byRedisBenchmark
  const sizes = []
  for (const isTls of [false, true]) {
    const count = await warmUp((size) => run(node, load, verb, isTls, size), load)
    sizes.push({ ms: LOAD_MS, count })
  }
  return alternate(async (isTls) => {
    const beforeMicros = cpuMicros(node.pid)
    const { requests, rate } = await run(node, load, verb, isTls, sizes[Number(isTls)])
    return { rate, cpuMicros: (cpuMicros(node.pid) - beforeMicros) / requests }
  })
}

/** Opens a connection, and waits for the answer to AUTH. */
async function logIn({ port, context }, isTls) {
  const target = { host: HOST, port }
  const socket = isTls ? tls.connect({ ...target, secureContext: context }) : net.connect(target)
  socket.setNoDelay().write(`AUTH ${secret}\r\n`)
  const [answer] = await once(socket, 'data')
  if (String(answer) !== '+OK\r\n') throw new Error(`AUTH was answered with ${answer}`)
  return socket
}

/** Needs a new node, because memory that earlier connections have freed would be used again. */
async function measureConnections(node, isTls) {
  for (let count = 0; count < CONNECTIONS / 10; count += 1) (await logIn(node, isTls)).destroy()
  const before = { micros: cpuMicros(node.pid), kib: residentKib(node.pid), ms: performance.now() }
  const sockets = []
  while (sockets.length < CONNECTIONS) sockets.push(await logIn(node, isTls))
  const figures = {
    ms: (performance.now() - before.ms) / CONNECTIONS,
    cpuMicros: (cpuMicros(node.pid) - before.micros) / CONNECTIONS,
    kib: (residentKib(node.pid) - before.kib) / CONNECTIONS,
  }
  for (const socket of sockets) socket.destroy()
  return figures
}

function residentKib(pid) {
  return Number(/^VmRSS:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))[1])
}

function report({ machine, requests, connections }) {
  const both = ({ plain, tls }, name) => [spreadText(plain[name]), spreadText(tls[name])]
  const ofRequests = requests.map((row) => [
    row.name,
    ...both(row, 'rate'),
    `${number(row.tls.rate.median / row.plain.rate.median)} ×`,
    ...both(row, 'cpuMicros'),
  ])
  const head = ['requests', 'a second, plain', 'TLS', 'ratio', "node's CPU in µs, plain", 'TLS']
  const ofConnections = [
    ['a new connection with AUTH, ms', ...both(connections, 'ms')],
    ["the node's CPU for it, µs", ...both(connections, 'cpuMicros')],
    [`the node's memory for each of ${CONNECTIONS}, KiB`, ...both(connections, 'kib')],
  ]
  const parts = [
    '# TLS',
    `\`npm run bench -- tls\` on ${machine}. One node with \`--sync none\`, and its client on the same ` +
      `machine. Medians of ${ROUNDS} rounds, with their range. "50 × 16" is 50 connections with pipelines of 16. ` +
      'The figures of `redis-benchmark` include opening its connections.',
    table(head, ofRequests),
    table(['connections', 'plain', 'TLS'], ofConnections),
  ]
  return `${parts.join('\n\n')}\n`
}

async function main() {
  const ca = await secretAuthorities([secret])
  const missing = await unavailable()
  if (missing !== undefined) console.error(`redis-benchmark is left out: ${missing}`)
  const requests = []
  for (const load of LOADS.filter(({ by }) => by === 'SDK' || missing === undefined)) {
    await withNode(ca, async (node) => {
      for (const verb of ['set', 'get']) {
        const name = `${load.by}, ${load.what}: ${verb}`
        if (!flags.small) console.error(name)
        requests.push({ name, ...(await measureLoad(node, load, verb)) })
      }
    })
  }
  const connections = await alternate((isTls) =>
    withNode(ca, (node) => measureConnections(node, isTls)),
  )
  const machine = `${cpus().length} cores (${cpus()[0].model}), Node ${process.version}`
  const results = { machine, requests, connections }
  const markdown = report(results)
  process.stdout.write(markdown)
  if (flags.out !== undefined)
    writeResults(flags.out, markdown, `${JSON.stringify(results, null, 2)}\n`)
}

main().catch((error) => {
  console.error(error)
  process.exitCode = 1
})
