/** The steps of the tour that run the command `cassio`. */
const { deepStrictEqual: assertEqual, match, ok, rejects } = require('node:assert')
const { spawn } = require('node:child_process')
const { once } = require('node:events')
const { readFileSync, writeFileSync } = require('node:fs')
const { createServer } = require('node:net')
const { join } = require('node:path')
const { setTimeout: pause } = require('node:timers/promises')

const CASSIO = join(__dirname, '../../packages/cli/bin/cassio.js')
/** Above the ports of the other tests, and below those that systems give to connections. */
const PORTS = { first: 32_100, count: 600 }
const DEADLINE_MS = 120_000
const IS_DENO = process.versions.deno !== undefined
/** Deno takes its permissions as arguments. */
const RUN = IS_DENO ? ['run', '-A'] : []

async function commandSteps(step, folder) {
  const run = (program, args, options) => runIn(folder, program, args, options)
  const cassio = (args, options) => run(process.execPath, [...RUN, CASSIO, ...args], options)
  const get = async (...args) => (await cassio(['get', ...args])).stdout
  const basePort = await freePorts(3)
  const data = join(folder, 'data')
  const statePath = join(data, 'cluster.json')
  const readState = () => JSON.parse(readFileSync(statePath, 'utf8'))
  const flags = ['--base-port', `${basePort}`, '--start-timeout-ms', `${DEADLINE_MS}`]
  const start = () =>
    cassio(['cluster', 'start', '--detach', '--data', data, ...flags], { env: { TZ: 'CET-1' } })

  let advice
  await step('command: cluster start', async () => {
    advice = (await start()).stderr
  })
  await step('command: the shell, with line ends of Windows', async () => {
    const input = 'set name Jürgen\r\nget name\r\nincr n\r\n'
    assertEqual((await cassio(['shell'], { input })).stdout, 'OK\n"Jürgen"\n1\n')
  })
  await step('command: kill a node, start it again', async () => {
    process.kill(readState().nodes[0].process.pid, 'SIGKILL')
    await untilFree(basePort)
    await start()
    assertEqual(await get('name', '--consistency', 'ALL'), '"Jürgen"\n')
  })
  await step('command: backup, restore', async () => {
    await cassio(['backup', join(folder, 'backup'), '--unencrypted'])
    await cassio(['del', 'name'])
    await cassio(['restore', join(folder, 'backup'), '--unencrypted', '--yes'])
    assertEqual(await get('name'), '"Jürgen"\n')
  })
  await step('command: export, import', async () => {
    await cassio(['export', 'all.jsonl.gz'])
    await cassio(['import', 'all.jsonl.gz', '--verify'])
  })
  await step('command: put, and fetch over an existing file', async () => {
    const [key] = /[0-9a-f]{64}/.exec((await cassio(['put', 'all.jsonl.gz'])).stdout)
    writeFileSync(join(folder, 'fetched.gz'), 'earlier')
    await cassio(['fetch', key, '--output', 'fetched.gz'])
    assertEqual(...['fetched.gz', 'all.jsonl.gz'].map((name) => readFileSync(join(folder, name))))
  })

  let earlier
  await step('command: the suggested stop, in another time zone, is orderly', async () => {
    earlier = readState()
    const [, words] = /stop it with: cassio (.*)/.exec(advice)
    const line = [`"${process.execPath}"`, ...RUN, `"${CASSIO}"`, words].join(' ')
    await run(line, [], { shell: true, env: { TZ: 'EST5' } })
    for (const { port } of earlier.nodes) {
      match(readFileSync(join(data, String(port), 'node.log'), 'utf8'), /asked to stop/)
      ok(await isFree(port))
    }
  })
  await step("command: stop spares a program that has a node's old pid", async () => {
    writeFileSync(join(folder, 'echo.cjs'), 'process.stdin.pipe(process.stdout)')
    const other = spawn(process.execPath, [...RUN, join(folder, 'echo.cjs')])
    const finished = finish(other)
    try {
      earlier.nodes[0].process.pid = other.pid
      writeFileSync(statePath, JSON.stringify(earlier))
      await cassio(['cluster', 'stop'])
    } finally {
      other.stdin.end('alive')
    }
    assertEqual((await finished).stdout, 'alive')
  })
  await step('command: the data is there after a stop', async () => {
    await start()
    assertEqual(await get('name'), '"Jürgen"\n')
  })
  await step('command: cluster stop', () => cassio(['cluster', 'stop']))

  const secure = ['--data', join(folder, 'secure')]
  const startWithTls = () =>
    cassio(['cluster', 'start', '--detach', '--tls', '--nodes', '1', ...secure, ...flags])
  if (IS_DENO) {
    await step('command: TLS is refused, with the reason', () =>
      rejects(startWithTls, /TLS needs .* use Node/),
    )
    return
  }
  await step('command: a cluster with TLS', async () => {
    await startWithTls()
    try {
      const login = ['--secret-file', join(folder, 'secure', 'secret'), '--tls']
      const contact = ['--contact', `127.0.0.1:${basePort}`, ...login]
      assertEqual((await cassio(['incr', 'n', ...contact])).stdout, '1\n')
    } finally {
      await cassio(['cluster', 'stop', ...secure])
    }
  })
}

/** Runs a program, which must succeed. Variables of the caller do not choose its cluster. */
async function runIn(cwd, program, args, { input = '', env = {}, shell = false } = {}) {
  const inherited = Object.entries(process.env).filter(([name]) => !/^(CASSIO|OTEL)_/.test(name))
  const all = { ...Object.fromEntries(inherited), CASSIO_TIMEOUT_MS: `${DEADLINE_MS}`, ...env }
  const child = spawn(program, args, { cwd, env: all, shell })
  const finished = finish(child)
  child.stdin.end(input)
  const { code, stdout, stderr } = await finished
  ok(code === 0, `${[program, ...args].join(' ')}: exit code ${code}\n${stdout}${stderr}`)
  return { stdout, stderr }
}

async function finish(child) {
  const output = { stdout: '', stderr: '' }
  child.stdin.on('error', () => {})
  for (const name of Object.keys(output)) {
    child[name].setEncoding('utf8').on('data', (text) => {
      output[name] += text
    })
  }
  const [code] = await once(child, 'close')
  return { code, ...output }
}

function isFree(port) {
  return new Promise((resolve) => {
    const server = createServer().on('error', () => resolve(false))
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)))
  })
}

async function untilFree(port) {
  const endMs = performance.now() + DEADLINE_MS
  while (!(await isFree(port))) {
    ok(performance.now() < endMs, `port ${port} is still in use`)
    await pause(20)
  }
}

/**
 * Returns the first of `count` free ports in a row. This process listens on the port before them
 * until it ends, so that other tours keep away while a node is down.
 */
async function freePorts(count) {
  for (let guard = PORTS.first; guard < PORTS.first + PORTS.count; guard += count + 1) {
    const server = createServer().listen(guard, '127.0.0.1').unref()
    if (!(await once(server, 'listening').catch(() => false))) continue
    const free = await Promise.all(Array.from({ length: count }, (_, i) => isFree(guard + 1 + i)))
    if (free.every(Boolean)) return guard + 1
  }
  throw new Error(`no ${count} ports in a row are free from ${PORTS.first} on`)
}

module.exports = { commandSteps }
