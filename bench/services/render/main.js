/**
 * Rendered files on a cluster of three processes.
 *
 *   npm run bench -- render [--small] [--out bench/results/render]
 *
 * 1. The time from a failing check to the new file, with `cassio service` and `cassio render`.
 * 2. How many of 40 hosts one bad value reaches and breaks (`render/bad-value.js`).
 */
const { spawn, spawnSync } = require('node:child_process')
const { on, once } = require('node:events')
const { mkdtempSync, readFileSync, rmSync, writeFileSync } = require('node:fs')
const { createServer } = require('node:http')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const { createInterface } = require('node:readline')
const { parseArgs } = require('node:util')
const { CassioClient } = require('@cassiopeia/client')
const { describeMachine } = require('../../common/machine')
const { number, table } = require('../../common/markdown')
const { writeResults } = require('../../common/write-results')
const cassio = require('../../peers/cassio')
const { killAll } = require('../../peers/launch')
const { badValue } = require('./bad-value')

const { values } = parseArgs({
  options: { small: { type: 'boolean', default: false }, out: { type: 'string' } },
})
const CASSIO = join(__dirname, '../../../packages/cli/bin/cassio.js')
const SAMPLES = values.small ? 3 : 100
const HOSTS = values.small ? 3 : 40
const ROLLOUTS = values.small
  ? [{ probe: true, spread: '1s' }]
  : [
      { probe: false, spread: '0' },
      { probe: true, spread: '0' },
      { probe: true, spread: '5s' },
      { probe: true, spread: '30s' },
    ]
const TEMPLATE =
  'upstream web { {% for s in services.web %}server {{ s | host_port }}; {% endfor %} }\n'

const children = []

async function main() {
  const directory = mkdtempSync(join(tmpdir(), 'cassio-bench-'))
  const machine = describeMachine(directory)
  const cluster = await cassio.start({ nodes: 3, directory })
  const client = new CassioClient({ contactPoints: cluster.addresses })
  try {
    await client.connect()
    const delay = await failingCheck(client, cluster.addresses, directory)
    const rollouts = []
    for (const rollout of ROLLOUTS) {
      const world = { client, addresses: cluster.addresses, directory, hosts: HOSTS }
      rollouts.push({ ...rollout, ...(await badValue(world, rollout)) })
    }
    const markdown = report(machine, delay, rollouts)
    console.log(markdown)
    const json = `${JSON.stringify({ machine, delay, hosts: HOSTS, rollouts }, null, 2)}\n`
    if (values.out) writeResults(values.out, markdown, json)
  } finally {
    await client.disconnect()
    await cluster.stop()
    rmSync(directory, { recursive: true, force: true })
  }
}

/** From the first 500 of a health check until the renderer reports the checked file. */
async function failingCheck(client, addresses, directory) {
  let isFailing = false
  let failedAtMs
  const server = createServer((_, response) => {
    if (isFailing) failedAtMs ??= performance.now()
    response.writeHead(isFailing ? 500 : 200).end()
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const { port } = server.address()
  for (let i = 1; i < 10; i += 1) {
    const record = { id: 'web', name: 'web', host: `h${i}`, address: '127.0.0.1', port: i }
    await client.set(`services/web/h${i}/web`, { ...record, status: 'passing' })
  }
  const [template, file] = ['web.liquid', 'web.conf'].map((name) => join(directory, name))
  writeFileSync(template, TEMPLATE)
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi']
  const paths = temporary.map((name) => `${name}_temp_path tmp;`).join(' ')
  const main = `pid nginx.pid; events {} http { access_log off; ${paths} include web.conf; }`
  writeFileSync(join(directory, 'nginx.conf'), main)
  const hasNginx = spawnSync('nginx', ['-v']).status === 0
  const check = hasNginx ? 'nginx -p . -c nginx.conf -e error.log -t' : 'true'
  const start = (...args) => {
    const all = [CASSIO, ...args, '--contact', addresses.join(), '--host', 'h0']
    const options = { cwd: directory, stdio: ['ignore', 'pipe', 'inherit'] }
    children.push(spawn(process.execPath, all, options))
    return children.at(-1)
  }
  const health = ['--check', `http://127.0.0.1:${port}/`, '--every', '100ms', '--failures', '1']
  const place = ['--address', '127.0.0.1', '--port', String(port), '--drain', '0s']
  start('service', 'web', ...place, ...health, '--log-level', 'error')
  const render = start('render', template, file, '--check', check, '--wait', '100ms', '--json')
  const signal = AbortSignal.timeout(120_000)
  const lines = on(createInterface(render.stdout), 'line', { signal })
  const written = async (isListed) => {
    for (;;) {
      const event = JSON.parse((await lines.next()).value[0])
      if (event.type === 'kept') throw new Error(event.message)
      if (readFileSync(file, 'utf8').includes(`:${port};`) === isListed) return
    }
  }
  const times = []
  for (let i = 0; i < SAMPLES; i += 1) {
    await written(true)
    isFailing = true
    await written(false)
    times.push(performance.now() - failedAtMs)
    isFailing = false
    failedAtMs = undefined
  }
  await Promise.all(children.map((child) => child.kill() && once(child, 'exit')))
  server.close()
  times.sort((a, b) => a - b)
  const at = (part) => times[Math.ceil(times.length * part) - 1]
  return {
    check: hasNginx ? 'nginx -t' : check,
    samples: SAMPLES,
    medianMs: at(0.5),
    p99Ms: at(0.99),
  }
}

function report({ cpu, cores, node, load, commit }, delay, rollouts) {
  const { check, samples, medianMs, p99Ms } = delay
  const rows = rollouts.map(({ probe, spread, reached, broken }) =>
    [probe ? 'yes' : 'no', spread, reached, broken].map(String),
  )
  return [
    '# Rendered files',
    `\`npm run bench -- render\` on ${cores} cores (${cpu}), Node ${node}, load ${load}, ${commit}.`,
    'From the first failing check to the checked file. 100 ms of it are `--wait 100ms`.',
    table(
      ['--check', 'samples', 'median, ms', 'p99, ms'],
      [[check, String(samples), number(medianMs), number(p99Ms)]],
    ),
    `One value that breaks a program 0.3 s after its reload, on ${HOSTS} hosts in one process.`,
    `${table(['--probe', '--spread', 'hosts reached', 'broken in the end'], rows)}\n`,
  ].join('\n\n')
}

for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1))
process.once('exit', () => {
  for (const child of children) child.kill('SIGKILL')
  killAll()
})
main().then(
  () => process.exit(),
  (error) => {
    console.error(error)
    process.exit(1)
  },
)
