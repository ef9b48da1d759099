/**
 * What backups cost, and a drill for the loss of all disks.
 *
 *   npm run bench -- backup [--small] [--only costs,drill] [--gigabytes 1] [--drill-gigabytes 5]
 *     [--value-bytes 1000] [--to s3://BUCKET/PREFIX] [--out bench/results/backup] [--json]
 *
 * costs  Processor time and memory of a full backup of three idle nodes, the size of an increment
 *        after 1 % of the keys have changed, and a restore into one node.
 * drill  Three nodes under transfers between accounts, with a backup every minute. Then all nodes
 *        and their disks are lost, and the last point is restored into five nodes.
 *
 * Backups are encrypted, and go to a temporary directory unless --to names a bucket.
 */
const { spawn } = require('node:child_process')
const { randomBytes } = require('node:crypto')
const { on, once } = require('node:events')
const { mkdtempSync, readFileSync, rmSync, writeFileSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { createInterface } = require('node:readline')
const { setTimeout: sleep } = require('node:timers/promises')
const { parseArgs } = require('node:util')
const { CassioClient } = require('../../../packages/client')
const { Clients, SUM, sumOfAccounts } = require('./clients')
const { Data } = require('./data')
const { childrenCpuMicros } = require('../../common/cpu-time')
const { describeMachine } = require('../../common/machine')
const { number, table, whole } = require('../../common/markdown')
const { NodeProcess } = require('../../common/node-process')
const { stop } = require('../../common/processes')
const { fail, machineLine } = require('../../common/report')
const { writeResults } = require('../../common/write-results')

const { values } = parseArgs({
  options: {
    small: { type: 'boolean', default: false },
    only: { type: 'string', default: 'costs,drill' },
    gigabytes: { type: 'string', default: '1' },
    'drill-gigabytes': { type: 'string', default: '5' },
    'value-bytes': { type: 'string', default: '1000' },
    to: { type: 'string' },
    out: { type: 'string' },
    json: { type: 'boolean', default: false },
  },
})
const LAUNCHER = resolve(__dirname, '../../../packages/cli/bin/cassio.js')
/** The default of the nodes' `--repair-lag-ms`. */
const REPAIR_LAG_MS = values.small ? 200 : 10_000
const NODES = { flags: values.small ? ['--repair-lag-ms', `${REPAIR_LAG_MS}`] : [] }
const EVERY = values.small ? '1s' : '1m'
const CALM_MS = values.small ? 100 : 20_000
const directory = mkdtempSync(join(tmpdir(), 'cassio-bench-'))
const keyFile = join(directory, 'backup.key')
const megabytes = (bytes) => `${number(bytes / 1e6)} MB`

/** Starts `cassio` with JSON output. */
function start(args, nodes) {
  const contact = nodes ? ['--contact', nodes.map(({ address }) => address).join(',')] : []
  const words = [LAUNCHER, ...args, ...contact, '--key-file', keyFile, '--json']
  const child = spawn(process.execPath, words, { stdio: ['ignore', 'pipe', 'inherit'] })
  const kill = () => child.kill('SIGKILL')
  process.once('exit', kill)
  child.once('exit', () => process.off('exit', kill))
  return child
}

/** Runs a command. @returns its result, and what it and the nodes have used. */
async function measure(args, nodes) {
  const nodesMicros = () => (nodes ?? []).reduce((sum, node) => sum + node.usage().cpuMicros, 0)
  const from = { nodes: nodesMicros(), command: childrenCpuMicros(), ms: performance.now() }
  const child = start(args, nodes)
  let peakBytes = 0
  const watch = setInterval(() => {
    const status = readFileSync(`/proc/${child.pid}/status`, 'latin1')
    peakBytes = Math.max(peakBytes, 1_024 * (/VmHWM:\s+(\d+)/.exec(status)?.[1] ?? 0))
  }, 100)
  child.once('exit', () => clearInterval(watch))
  const [output, [code]] = await Promise.all([child.stdout.toArray(), once(child, 'close')])
  if (code !== 0) throw new Error(`cassio ${args[0]} has ended with ${code}`)
  return {
    result: JSON.parse(output.join('').trim().split('\n').at(-1)),
    seconds: (performance.now() - from.ms) / 1e3,
    commandSeconds: (childrenCpuMicros() - from.command) / 1e6,
    nodesSeconds: (nodesMicros() - from.nodes) / 1e6,
    peakBytes,
  }
}

/** Runs a new cluster, and removes it with its disks afterwards. */
function withCluster(count, use) {
  return NodeProcess.use(count, NODES, async (nodes) => {
    await Promise.all(nodes.map((node) => node.start()))
    const contactPoints = nodes.map(({ address }) => address)
    const client = new CassioClient({ contactPoints, connectTimeoutMs: 60_000, timeoutMs: 10_000 })
    await client.connect()
    return use(nodes, client).finally(() => void client.disconnect())
  })
}

/**
 * Loads the data, and brings the cluster to where it would be ten minutes later. Until a repair has
 * compared the new cells, increments repeat them.
 */
async function fill(nodes, client, data) {
  await data.write(client)
  await sleep(REPAIR_LAG_MS * 1.2)
  await client.repair()
  const used = () => nodes.reduce((sum, node) => sum + node.usage().cpuMicros, 0)
  // Merges have ended when the nodes use less than a fifth of a core.
  for (let before = -Infinity; !values.small && used() - before > 400_000; await sleep(2_000)) {
    before = used()
  }
}

async function costs(to, data) {
  const saved = await withCluster(3, async (nodes, client) => {
    await fill(nodes, client, data)
    const full = await measure(['backup', to], nodes)
    await data.write(client, 100)
    return { full, increment: await measure(['backup', to], nodes) }
  })
  const verify = await measure(['backups', to, '--verify'])
  return withCluster(1, async (nodes, client) => {
    const restore = await measure(['restore', to], nodes)
    await data.compare(client)
    return { keys: data.count, steps: { ...saved, verify, restore } }
  })
}

async function drill(to, data) {
  const [startMs, transcript] = [Date.now(), []]
  const say = (text) => {
    transcript.push(`${`${Math.round((Date.now() - startMs) / 1e3)} s`.padStart(7)}  ${text}`)
    console.error(transcript.at(-1))
  }
  const seen = await withCluster(3, async (nodes, client) => {
    await fill(nodes, client, data)
    say(`three nodes have ${whole(data.count)} keys with values of ${data.valueBytes} bytes`)
    const clients = new Clients(client)
    await clients.start(values.small ? 40 : 400)
    await sleep(CALM_MS)
    say(`transfers run between accounts that add up to ${whole(SUM)}`)
    say(`$ cassio backup ADDRESS --every ${EVERY} --keep 14d`)
    const runner = start(['backup', to, '--every', EVERY, '--keep', '14d'], nodes)
    const points = []
    const lines = createInterface({ input: runner.stdout })
    runner.once('exit', (code) => code && lines.emit('error', new Error('the runner has ended')))
    let changedAtMs = Infinity
    for await (const [line] of on(lines, 'line')) {
      const point = { ...JSON.parse(line), endMs: Date.now() }
      const { kind, packBytes, elapsedMs, heldMs, takenAtMs } = point
      const took = `${number(elapsedMs / 1e3)} s; writes were held for ${heldMs} ms`
      say(`${kind}: ${megabytes(packBytes)} in ${took}`)
      if (points.push(point) >= 3 && takenAtMs > changedAtMs) break
      if (points.length !== 2) continue
      await data.write(client, 100)
      changedAtMs = Date.now()
      say('1 % of the keys have new values')
    }
    const { transfers, errors } = clients
    clients.stop()
    await Promise.all([...nodes.map((node) => node.stop('SIGKILL')), stop(runner, 'SIGKILL')])
    say(
      `kill -9 of all, after ${whole(transfers)} transfers and ${errors.length} errors of clients`,
    )
    const during = (ms, { endMs, elapsedMs }) => ms >= endMs - elapsedMs && ms <= endMs
    const latencies = {
      'before the first backup': clients.latencies(
        (ms) => ms < points[0].endMs - points[0].elapsedMs,
      ),
      'during the full backup': clients.latencies((ms) => during(ms, points[0])),
      'during increments': clients.latencies((ms) => points.slice(1).some((p) => during(ms, p))),
    }
    return { points, errors, latencies }
  })
  say('all disks are deleted')
  return withCluster(5, async (nodes, client) => {
    say('$ cassio restore ADDRESS, into five new nodes')
    const restore = await measure(['restore', to], nodes)
    say(
      `restored in ${number(restore.seconds)} s, with at most ${megabytes(restore.peakBytes)} of memory`,
    )
    const sum = await sumOfAccounts(client)
    say(`the accounts add up to ${whole(sum)}`)
    if (sum !== SUM) throw new Error(`the accounts added up to ${SUM} before`)
    await data.compare(client)
    say(`all ${whole(data.count)} keys have their last values`)
    return { ...seen, restore, sum, transcript }
  })
}

function renderCosts({ keys, steps }) {
  const rows = Object.entries(steps).map(([name, step]) => [
    name,
    ...[step.seconds, step.commandSeconds, step.nodesSeconds].map((s) => `${number(s)} s`),
    megabytes(step.peakBytes),
    name === step.result.kind ? megabytes(step.result.packBytes) : '',
  ])
  const head = ['', 'time', 'processor: command', 'nodes', "command's memory", 'stored']
  const about = `${whole(keys)} keys with random values of ${values['value-bytes']} bytes.`
  return `## Costs\n\n${about} Backups are of three nodes, the restore is into one.\n\n${table(head, rows)}\n`
}

function renderDrill({ transcript, latencies }) {
  const rows = Object.entries(latencies).map(([name, { count, p50, p99, max }]) => [
    name,
    whole(count),
    ...[p50, p99, max].map((ms) => (count === 0 ? '–' : `${number(ms)} ms`)),
  ])
  const requests = table(['gets and sets at QUORUM', 'requests', 'p50', 'p99', 'slowest'], rows)
  return `## Drill\n\n\`\`\`text\n${transcript.join('\n')}\n\`\`\`\n\n${requests}\n`
}

async function main() {
  writeFileSync(keyFile, randomBytes(32).toString('base64url'), { mode: 0o600 })
  const results = { machine: describeMachine(directory) }
  const parts = [
    `# Backups\n\n${machineLine(results.machine)}\nThe backups went to ${values.to ? 'an S3 server' : 'a directory'}.\n`,
  ]
  const groups = {
    costs: [costs, values.gigabytes, renderCosts],
    drill: [drill, values['drill-gigabytes'], renderDrill],
  }
  for (const name of values.only.split(',')) {
    const [run, gigabytes, render] = groups[name]
    const data = new Data(values.small ? 1e6 : gigabytes * 1e9, Number(values['value-bytes']))
    results[name] = await run(`${values.to ?? directory}/${name}-${Date.now()}`, data)
    parts.push(render(results[name]))
  }
  const [markdown, json] = [parts.join('\n'), `${JSON.stringify(results, undefined, 2)}\n`]
  if (values.out !== undefined) writeResults(values.out, markdown, json)
  process.stdout.write(values.json ? json : markdown)
}

main()
  .finally(() => rmSync(directory, { recursive: true, force: true }))
  .catch(fail)
