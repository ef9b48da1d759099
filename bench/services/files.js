/**
 * MB a second of files by HTTP, in and out, beside nginx with WebDAV.
 *
 *   npm run bench -- files [--small] [--mib 512] [--rounds 3] [--nginx PATH]
 *     [--out bench/results/files] [--json]
 *
 * `curl` sends and gets one file at a time over loopback. The systems take turns in each round, and
 * start with no data.
 */
const { execFile, spawn } = require('node:child_process')
const { randomFillSync } = require('node:crypto')
const {
  closeSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  rmSync,
  writeFileSync,
  writeSync,
} = require('node:fs')
const { connect } = require('node:net')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { parseArgs, promisify } = require('node:util')
const { cpuMicros } = require('../common/cpu-time')
const { describeMachine } = require('../common/machine')
const { spreadText, table } = require('../common/markdown')
const { freePorts, stop } = require('../common/processes')
const { spreadOf } = require('../common/spread')
const { writeResults } = require('../common/write-results')

const run = promisify(execFile)
const { values } = parseArgs({
  options: {
    small: { type: 'boolean', default: false },
    mib: { type: 'string' },
    rounds: { type: 'string' },
    nginx: { type: 'string', default: 'nginx' },
    out: { type: 'string' },
    json: { type: 'boolean', default: false },
  },
})
const MIB = 2 ** 20
const mib = Number(values.mib ?? (values.small ? 2 : 512))
const rounds = Number(values.rounds ?? (values.small ? 1 : 3))
const launcher = resolve(__dirname, '../../packages/cli/bin/cassio.js')
const pause = (ms) => new Promise((done) => setTimeout(done, ms))

const SYSTEMS = {
  nginx: { start: startNginx, put: (path) => ['-T', path], at: '/file' },
  'one node': { start: (directory) => startNodes(directory, 1), ...ourRequests() },
  'three nodes, three replicas': {
    start: (directory) => startNodes(directory, 3),
    ...ourRequests(),
  },
}

function ourRequests() {
  return { put: (path) => ['-X', 'POST', '-T', path], at: '/v1/files' }
}

async function main() {
  const directory = mkdtempSync(join(tmpdir(), 'cassio-bench-'))
  try {
    const source = join(directory, 'source')
    writeSource(source)
    const figures = {}
    for (let round = 0; round < rounds; round += 1) {
      for (const [name, system] of Object.entries(SYSTEMS)) {
        const data = join(directory, 'data')
        const seen = await measure(system, data, source)
        rmSync(data, { recursive: true, force: true })
        if (seen === undefined) continue
        figures[name] ??= { in: [], out: [], cpuIn: [], cpuOut: [] }
        for (const [what, figure] of Object.entries(seen)) figures[name][what].push(figure)
      }
    }
    report(describeMachine(directory), figures)
  } finally {
    rmSync(directory, { recursive: true, force: true })
  }
}

/** What cannot be packed, and is the same nowhere. */
function writeSource(path) {
  const file = openSync(path, 'w')
  const block = Buffer.alloc(MIB)
  for (let i = 0; i < mib; i += 1) writeSync(file, randomFillSync(block))
  closeSync(file)
}

/** @returns undefined where the system is not installed. */
async function measure({ start, put, at }, directory, source) {
  mkdirSync(directory)
  const started = await start(directory)
  if (started === undefined) return undefined
  const { children, port } = started
  const cpu = () => children.reduce((sum, { pid }) => sum + cpuMicros(pid), 0)
  const timed = async (...args) => {
    const before = cpu()
    const { stdout } = await run('curl', [
      ...['--silent', '--show-error', '--fail', '--write-out', '\n%{time_total} %header{location}'],
      ...args,
    ])
    const [seconds, location] = stdout.split('\n').at(-1).split(' ')
    return { rate: (mib * MIB) / 1e6 / Number(seconds), cpu: (cpu() - before) / mib, location }
  }
  try {
    const url = `http://127.0.0.1:${port}`
    const sent = await timed(...put(source), `${url}${at}`)
    const copy = join(directory, 'copy')
    const path = sent.location.startsWith('/v1/') ? sent.location : at
    const got = await timed('--output', copy, `${url}${path}`)
    await run('cmp', [source, copy])
    return { in: sent.rate, out: got.rate, cpuIn: sent.cpu, cpuOut: got.cpu }
  } finally {
    await Promise.all(children.map((child) => stop(child, 'SIGKILL')))
  }
}

async function startNginx(directory) {
  const [port] = await freePorts(1)
  const config = `
daemon off; master_process off; pid ${directory}/pid; error_log ${directory}/errors;
events {}
http {
  access_log off; sendfile on; client_max_body_size 0;
  client_body_temp_path ${directory}/body; proxy_temp_path ${directory}/proxy;
  fastcgi_temp_path ${directory}/fastcgi; uwsgi_temp_path ${directory}/uwsgi; scgi_temp_path ${directory}/scgi;
  server { listen 127.0.0.1:${port}; root ${directory}/files; dav_methods PUT DELETE; }
}`
  mkdirSync(join(directory, 'files'))
  writeFileSync(join(directory, 'config'), config)
  const child = spawn(values.nginx, ['-c', join(directory, 'config')], { stdio: 'ignore' })
  const isThere = await new Promise((done) => {
    child.once('error', () => done(false))
    child.once('spawn', () => done(true))
  })
  if (!isThere) return undefined
  await reachable(port)
  return { children: [child], port }
}

async function startNodes(directory, count) {
  const ports = await freePorts(count)
  const members = ports.map((port) => `127.0.0.1:${port}`).join()
  const children = ports.map((port) =>
    spawn(
      process.execPath,
      [
        ...[launcher, 'node', '--listen', `127.0.0.1:${port}`, '--members', members],
        ...['--data', join(directory, String(port)), '--log-level', 'error'],
      ],
      { stdio: ['ignore', 'pipe', 'inherit'] },
    ),
  )
  // Each says a line when it listens, and one when the cluster has formed.
  await Promise.all(
    children.map(async ({ stdout }) => {
      let said = ''
      for await (const part of stdout) {
        said += part
        if (said.split('\n').length > 2) return
      }
      throw new Error('a node has ended')
    }),
  )
  return { children, port: ports[0] }
}

async function reachable(port) {
  for (let attempt = 0; attempt < 100; attempt += 1) {
    const isOpen = await new Promise((done) => {
      const socket = connect(port, '127.0.0.1')
      socket.once('connect', () => done(true)).once('error', () => done(false))
      socket.once('connect', () => socket.destroy())
    })
    if (isOpen) return
    await pause(50)
  }
  throw new Error('nginx does not start')
}

function report(machine, figures) {
  const { at, cpu, cores, memoryGib, fileSystem, node, commit, load } = machine
  const rows = Object.entries(figures).map(([name, seen]) => [
    name,
    spreadText(spreadOf(seen.in), 'MB/s'),
    spreadText(spreadOf(seen.out), 'MB/s'),
    spreadText(spreadOf(seen.cpuIn.map((micros) => micros / 1_000)), 'ms'),
    spreadText(spreadOf(seen.cpuOut.map((micros) => micros / 1_000)), 'ms'),
  ])
  const text = `# Files

One file of ${mib} MiB by \`curl\` over loopback: WebDAV's PUT and GET for nginx, \`/v1/files\` for nodes with default settings, which
share the machine. Median of ${rounds} rounds, with the spread. \`npm run bench:files\` repeats it.

${cpu}, ${cores} cores, ${memoryGib} GiB, ${fileSystem}, Node ${node}, ${commit}, ${at}

${table(['system', 'in', 'out', 'CPU in, each MiB', 'CPU out, each MiB'], rows)}

nginx writes to the system's cache. A node answers when all is synced to disk, and hashes each byte three times on its way in and
once on its way out. CPU time is that of all servers together, and what a busy machine spoils least. The machine's load was ${load}
when the run ended: processes that wanted a core.
`
  const json = JSON.stringify({ machine, mib, rounds, figures })
  console.log(values.json ? json : text)
  if (values.out !== undefined) writeResults(resolve(values.out), text, `${json}\n`)
}

main().catch((error) => {
  console.error(error)
  process.exitCode = 1
})
