/**
 * A node with much data. Two nodes with default settings each get every key. At each size, both are
 * killed while they write, and the first one starts alone: the benchmark measures its start, its
 * memory, and reads of random keys, for which the system's page cache is emptied first. At the last
 * size it also takes 1 % of new keys alone, and repair must bring them to the second node.
 *
 *   npm run bench -- large-node [--gb 1,5,20] [--value-bytes 2000] [--directory DIRECTORY]
 *     [--repository DIRECTORY] [--small] [--out bench/results/large-node] [--json]
 *
 * It needs Linux, and free disk space of three times the last size. Every value that is read is
 * checked. Values are random bytes, so that a gigabyte of them takes a gigabyte on disk.
 */
const { execFileSync } = require('node:child_process')
const { mkdtempSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { createHistogram } = require('node:perf_hooks')
const { setTimeout: sleep } = require('node:timers/promises')
const { parseArgs } = require('node:util')
const { CassioClient } = require('../../packages/client')
const { CHOICES, storedKey, Values } = require('../common/keys')
const { describeMachine } = require('../common/machine')
const { number, table, whole } = require('../common/markdown')
const { NodeProcess } = require('../common/node-process')
const { patiently } = require('../common/patiently')
const { writeResults } = require('../common/write-results')
const { until } = require('../cluster/members/cluster')

const { values: flags } = parseArgs({
  options: {
    gb: { type: 'string' },
    'value-bytes': { type: 'string', default: '2000' },
    directory: { type: 'string', default: tmpdir() },
    repository: { type: 'string' },
    small: { type: 'boolean', default: false },
    out: { type: 'string' },
    json: { type: 'boolean', default: false },
  },
})
const sizes = (flags.gb ?? (flags.small ? '0.002' : '1,5,20')).split(',').map(Number)
const valueBytes = Number(flags['value-bytes'])
const values = new Values(valueBytes)

const WRITERS = 512
const READERS = 64
const SINGLE_READS = flags.small ? 100 : 5_000
const PARALLEL_READS = flags.small ? 500 : 50_000
const PROGRESS_MS = 30_000
/** Repair leaves out writes that are younger than this. The long run has the default. */
const REPAIR_LAG_MS = flags.small ? 500 : 10_000
/** Hints would bring the missed keys before repair does. */
const NODE_FLAGS = [
  ...['--rf', '2', '--hint-bytes-max', '0', '--repair-lag-ms', String(REPAIR_LAG_MS)],
  ...(flags.small ? ['--partition-bits', '10'] : []),
]
const ONE = { consistency: 'ONE' }

const say = (text) => process.stderr.write(`${text}\n`)
const secondsSince = (ms) => (performance.now() - ms) / 1_000

async function main() {
  const directory = mkdtempSync(join(flags.directory, 'cassio-bench-'))
  const { repository } = flags
  const nodes = await NodeProcess.plan(2, directory, { flags: NODE_FLAGS, repository })
  try {
    await Promise.all(nodes.map((node) => node.start()))
    const stages = []
    let keys = 0
    for (const gb of sizes) {
      if (keys > 0) await nodes[1].start()
      const upTo = Math.ceil((gb * 1e9) / valueBytes)
      const filling = await fillAndKill(nodes, keys, upTo)
      keys = upTo
      stages.push({ gb, keys, ...filling, ...(await startAndRead(nodes[0], keys)) })
      say(JSON.stringify(stages.at(-1)))
    }
    report({ stages, repairs: await repairMissedKeys(nodes, keys) })
  } finally {
    await Promise.all(nodes.map((node) => node.stop('SIGKILL')))
    rmSync(directory, { recursive: true, force: true })
  }
}

/** Runs `use` with a client that has reached all these nodes. */
async function withClient(nodes, use) {
  const contactPoints = nodes.map(({ address }) => address)
  const client = new CassioClient({ contactPoints, connectTimeoutMs: 60_000, timeoutMs: 60_000 })
  try {
    await client.connect()
    const seesAll = async (address) => {
      const { members } = await client.status(address)
      const isUp = (each) => each.state === 'alive' || !contactPoints.includes(each.address)
      return members.every(isUp)
    }
    for (const each of contactPoints) {
      await until('the nodes see each other', () => seesAll(each), { everyMs: 50 })
    }
    return await use(client)
  } finally {
    await client.disconnect()
  }
}

/** Calls `call` with the numbers from `from` to `to`, `callers` at a time. */
async function forEach(from, to, callers, call) {
  let next = from
  const progress = setInterval(() => say(`  ${whole(next)} of ${whole(to)}`), PROGRESS_MS)
  const caller = async () => {
    while (next < to) await call(next++)
  }
  await Promise.all(Array.from({ length: callers }, caller)).finally(() => clearInterval(progress))
}

function write(client, index, options) {
  return patiently(() => client.set(storedKey(index), values.at(index), options))
}

async function check(client, index) {
  const value = await patiently(() => client.get(storedKey(index), ONE))
  if (!value?.equals(values.at(index))) throw new Error(`${storedKey(index)} has a wrong value`)
}

function fillAndKill(nodes, from, to) {
  say(`writing ${whole(to - from)} keys…`)
  return withClient(nodes, async (client) => {
    const startedMs = performance.now()
    const before = nodes[0].usage()
    await forEach(from, to, WRITERS, (index) => write(client, index))
    const writesPerSecond = (to - from) / secondsSince(startedMs)
    const { cpuMicros, peakBytes } = nodes[0].usage()
    // These writes repeat values, so it does not matter which of them are lost.
    for (let index = from; index < Math.min(to, from + WRITERS); index += 1) {
      client.set(storedKey(index), values.at(index), { timeoutMs: 100 }).catch(() => {})
    }
    await sleep(1)
    await Promise.all(nodes.map((node) => node.stop('SIGKILL')))
    return { writesPerSecond, writeMicros: (cpuMicros - before.cpuMicros) / (to - from), peakBytes }
  })
}

/** Has Linux forget what it has cached of the node's files. */
function emptyPageCache(node) {
  const script = 'for file; do dd if="$file" iflag=nocache count=0 status=none; done; true'
  execFileSync('sync')
  execFileSync('sh', ['-c', script, 'sh', ...node.files().map(({ path }) => path)])
}

async function startAndRead(node, keys) {
  emptyPageCache(node)
  const diskBytes = node.files().reduce((sum, { bytes }) => sum + bytes, 0)
  const startedMs = performance.now()
  await node.start()
  return withClient([node], async (client) => {
    await check(client, keys - 1)
    const startSeconds = secondsSince(startedMs)
    const startBytes = node.usage().residentBytes
    // The last keys were acknowledged just before the kill.
    await forEach(Math.max(0, keys - 4 * WRITERS), keys, READERS, (index) => check(client, index))
    await untilMergesEnd(node)
    emptyPageCache(node)
    const single = await readAtRandom(node, client, CHOICES.uniform(SINGLE_READS, keys, 1), 1)
    const picks = CHOICES.uniform(PARALLEL_READS, keys, 2)
    const parallel = await readAtRandom(node, client, picks, READERS)
    const { residentBytes, openFiles } = node.usage()
    return { diskBytes, startSeconds, startBytes, single, parallel, residentBytes, openFiles }
  })
}

/** Merges that the kill has interrupted would count as bytes of the reads. */
async function untilMergesEnd(node) {
  const IDLE_BYTES = 100_000
  for (let before = -IDLE_BYTES; ; await sleep(flags.small ? 100 : 2_000)) {
    const { readBytes } = node.usage()
    if (readBytes - before < IDLE_BYTES) return
    before = readBytes
  }
}

async function readAtRandom(node, client, picks, callers) {
  const micros = createHistogram()
  const before = node.usage()
  const startedMs = performance.now()
  await forEach(0, picks.length, callers, async (at) => {
    const askedMs = performance.now()
    await check(client, picks[at])
    micros.record(Math.ceil((performance.now() - askedMs) * 1_000))
  })
  return {
    perSecond: picks.length / secondsSince(startedMs),
    medianMs: micros.percentile(50) / 1_000,
    p99Ms: micros.percentile(99) / 1_000,
    bytes: (node.usage().readBytes - before.readBytes) / picks.length,
  }
}

async function repairMissedKeys(nodes, keys) {
  const [first, second] = nodes
  // Comparisons in the background would take a part of the work that is measured.
  const restart = async (node) => {
    await node.stop()
    await node.start({ flags: ['--anti-entropy', 'false'] })
  }
  for (const node of nodes) await restart(node)
  const repairs = [await repair('after filling', nodes)]
  await second.stop('SIGKILL')
  const upTo = Math.ceil(keys * 1.01)
  await withClient([first], (client) =>
    forEach(keys, upTo, WRITERS, (index) => write(client, index, ONE)),
  )
  await restart(second)
  repairs.push(await repair('one node has missed 1 % of new keys', nodes))
  repairs.push(await repair('`--full`', nodes, { full: true }))
  await first.stop('SIGKILL')
  await withClient([second], (client) => forEach(keys, upTo, READERS, (at) => check(client, at)))
  return repairs
}

async function repair(name, nodes, options) {
  say(`repair: ${name}…`)
  await sleep(REPAIR_LAG_MS)
  await Promise.all(nodes.map(untilMergesEnd))
  return withClient(nodes, async (client) => {
    const readBytes = () => nodes.reduce((sum, node) => sum + node.usage().readBytes, 0)
    const [before, startedMs] = [readBytes(), performance.now()]
    const { total, verified, cells, failures } = await client.repair(options)
    if (verified !== total) throw new Error(`repair has failed: ${JSON.stringify(failures[0])}`)
    const seconds = secondsSince(startedMs)
    const peakBytes = Math.max(...nodes.map((node) => node.usage().peakBytes))
    const result = { name, seconds, cells, bytesOfEach: (readBytes() - before) / 2, peakBytes }
    say(JSON.stringify(result))
    return result
  })
}

function report(results) {
  const machine = describeMachine(flags.directory)
  const json = `${JSON.stringify({ machine, valueBytes, ...results }, undefined, 2)}\n`
  const markdown = markdownOf(machine, results)
  if (flags.out !== undefined) writeResults(resolve(flags.out), markdown, json)
  process.stdout.write(flags.json ? json : markdown)
}

function markdownOf({ cpu, cores, memoryGib, node, fileSystem, commit, at }, { stages, repairs }) {
  const mib = (bytes) => `${whole(bytes / 2 ** 20)} MiB`
  const latency = ({ medianMs, p99Ms }) => `${number(medianMs)}; ${number(p99Ms)} ms`
  const rows = Object.entries({
    keys: (stage) => whole(stage.keys),
    'on disk, at the kill': (stage) => `${number(stage.diskBytes / 1e9)} GB`,
    'writes a second, while it grew to this size': (stage) => whole(stage.writesPerSecond),
    "a node's processor time for each": (stage) => `${number(stage.writeMicros)} µs`,
    'most memory meanwhile': (stage) => mib(stage.peakBytes),
    'from the start to the first read': (stage) => `${number(stage.startSeconds)} s`,
    'memory then': (stage) => mib(stage.startBytes),
    [`${whole(SINGLE_READS)} cold reads, one by one: median; p99`]: ({ single }) => latency(single),
    'bytes read for each': ({ single }) => `${number(single.bytes / 1e3)} KB`,
    [`then ${whole(PARALLEL_READS)}, ${READERS} at a time`]: ({ parallel }) => latency(parallel),
    'reads a second': ({ parallel }) => whole(parallel.perSecond),
    'memory after them': (stage) => mib(stage.residentBytes),
    'open files and sockets': (stage) => whole(stage.openFiles),
  }).map(([name, figure]) => [name, ...stages.map(figure)])
  const repairRows = repairs.map(({ name, seconds, cells, bytesOfEach, peakBytes }) => [
    name,
    `${number(seconds)} s`,
    whole(cells),
    `${number(bytesOfEach / 1e9)} GB`,
    mib(peakBytes),
  ])
  return `# A node with much data

Two nodes and their client share the machine. Each node has every key, with a value of ${whole(valueBytes)} random bytes. At each size they are
killed, and one starts alone, with an empty page cache. \`npm run bench -- large-node\` repeats it.

${cpu}, ${cores} cores, ${memoryGib} GiB, ${fileSystem}, Node ${node}, ${commit}, ${at}

${table(['', ...stages.map(({ gb }) => `${gb} GB`)], rows)}

${table([`repair at ${stages.at(-1).gb} GB`, 'time', 'cells copied', 'read by each node', 'most memory'], repairRows)}
`
}

main().catch((error) => {
  console.error(error)
  process.exitCode = 1
})
