/**
 * What clients notice when members change: three nodes have a copy of everything, and clients send
 * gets and sets at QUORUM at a fixed rate, whether or not earlier calls are answered. A fourth node
 * joins and gets its share. Then one is killed for good, and a new one takes its place. Real
 * processes on loopback.
 *
 *   npm run bench -- members [--small] [--mb 1000] [--value-bytes 1024] [--rate CALLS/S]
 *     [--out bench/results/members] [--json] [--profiles DIRECTORY] [--repository DIRECTORY]
 *
 * With --rate 0 the cluster is idle, and the report has the processor time of a moved byte.
 * In the end every replica of a sample of the keys must have the newest version.
 */
const { tmpdir } = require('node:os')
const { resolve } = require('node:path')
const { setTimeout: sleep } = require('node:timers/promises')
const { parseArgs } = require('node:util')
const { CassioClient } = require('../../../packages/client')
const { cellBytes } = require('../../../packages/protocol')
const { cpuMicros } = require('../../common/cpu-time')
const { KEY_BYTES, storedKey } = require('../../common/keys')
const { describeMachine } = require('../../common/machine')
const { number, table, whole } = require('../../common/markdown')
const { writeResults } = require('../../common/write-results')
const { Cluster, until } = require('./cluster')
const { Load } = require('./load')

const { values } = parseArgs({
  options: {
    small: { type: 'boolean', default: false },
    mb: { type: 'string' },
    'value-bytes': { type: 'string', default: '1024' },
    rate: { type: 'string' },
    out: { type: 'string' },
    json: { type: 'boolean', default: false },
    profiles: { type: 'string' },
    repository: { type: 'string' },
  },
})
const megabytes = Number(values.mb ?? (values.small ? 1 : 1_000))
const valueBytes = Number(values['value-bytes'])
const keys = Math.floor((megabytes * 1e6) / valueBytes)

const NODES = 3
const REPLICAS = 3
const IN_FLIGHT = 256
/**
 * Calls a second unless --rate says otherwise: the same for all versions, so that they can be compared. Calls that come one by one
 * cost a node several times as much as when 256 callers wait for it, so half of what those reach may be more than two cores can do.
 */
const RATE = 2_700
const CAPACITY_MS = values.small ? 500 : 10_000
/** How long there is load before and after members change. */
const QUIET_MS = values.small ? 500 : 20_000
/** With few keys, the time of a move depends only on the number of partitions. */
const FOUNDER_FLAGS = values.small ? ['--partition-bits', '10'] : []
const SAMPLE = Math.min(keys, 1_000)

async function main() {
  const cluster = new Cluster(values.profiles, values.repository)
  let client
  let load
  try {
    const founders = await cluster.found(NODES, FOUNDER_FLAGS)
    client = new CassioClient({ contactPoints: founders, connectTimeoutMs: 60_000 })
    await client.connect()
    load = new Load(client, { keys, valueBytes })
    report(await measure(cluster, client, load))
  } finally {
    await load?.end()
    await client?.disconnect()
    await cluster.close()
  }
}

async function measure(cluster, client, load) {
  await load.fill(IN_FLIGHT)
  const capacity = await load.capacity(IN_FLIGHT, CAPACITY_MS)
  const rate = Number(values.rate ?? Math.min(RATE, Math.round(capacity / 2)))

  const enter = (phase) => {
    process.stderr.write(`${phase}…\n`)
    load.enter(phase)
  }
  enter('before')
  if (rate > 0) load.begin(rate)
  await sleep(QUIET_MS)
  const newcomer = await joined(cluster, client)
  enter('a node is added')
  const added = await change(cluster, client, { add: [newcomer] })
  enter('after')
  await sleep(QUIET_MS)

  const [victim] = cluster.nodes.keys()
  enter('a dead node is replaced')
  const killedMs = performance.now()
  await cluster.kill(victim)
  const heir = await joined(cluster, client)
  const replaced = await change(cluster, client, { replace: [{ old: victim, by: heir }] })
  replaced.sinceKillSeconds = secondsSince(killedMs)
  enter('after that')
  await sleep(QUIET_MS)
  await load.end()
  await until('all replicas have the newest versions', () => isWhole(load, client))
  return { capacity, rate, added, replaced, phases: load.figures }
}

/** Starts a node. @returns its address once the others know that it lives, and the client knows of it. */
async function joined(cluster, client) {
  const address = await cluster.join()
  await until('the node has joined', async () => {
    const { members } = await client.status()
    const isAlive = members.some((each) => each.address === address && each.state === 'alive')
    return isAlive && client.clusterMap().members.some((each) => each.address === address)
  })
  return address
}

/** Changes members, and waits until all data is where it is to be. */
async function change(cluster, client, request) {
  const bytesBefore = await bytesMoved(cluster, client)
  const micros = () => [...cluster.nodes.values()].reduce((sum, { pid }) => sum + cpuMicros(pid), 0)
  const microsBefore = micros()
  const startedMs = performance.now()
  const { plan, epoch } = await client.members(
    { action: 'change', change: request },
    { timeoutMs: 60_000 },
  )
  await until('all data is in its place', async () =>
    (await statuses(cluster, client)).every((each) => each.epoch >= epoch && each.move === null),
  )
  const seconds = secondsSince(startedMs)
  const bytes = (await bytesMoved(cluster, client)) - bytesBefore
  const nanosPerByte = ((micros() - microsBefore) * 1_000) / bytes
  const { partitionBits } = client.clusterMap()
  const bytesOfPartition = (keys * cellBytes(KEY_BYTES, valueBytes)) / 2 ** partitionBits
  const leastBytes = plan.leastReplicas * bytesOfPartition
  return { seconds, bytes, leastBytes, nanosPerByte, mbPerSecond: bytes / 1e6 / seconds }
}

/** By all nodes that live, since they started. */
async function bytesMoved(cluster, client) {
  const counters = (await statuses(cluster, client)).map((each) => each.counters)
  return counters.reduce((sum, { bytesMoved }) => sum + bytesMoved, 0)
}

function statuses(cluster, client) {
  return Promise.all([...cluster.nodes.keys()].map((address) => client.status(address)))
}

/** Whether each replica of some keys has the newest version. */
async function isWhole(load, client) {
  for (let i = 0; i < SAMPLE; i += 1) {
    const key = load.order[i]
    const { votes, outcome } = await client.explain(storedKey(key))
    const isNewest = votes.length === REPLICAS && votes.every(({ verdict }) => verdict === 'newest')
    if (!isNewest || outcome !== 'value') return false
  }
  return true
}

const secondsSince = (ms) => (performance.now() - ms) / 1_000

function report(results) {
  const machine = describeMachine(tmpdir())
  const json = `${JSON.stringify({ machine, keys, valueBytes, ...results }, undefined, 2)}\n`
  if (values.out !== undefined)
    writeResults(resolve(values.out), markdownOf(machine, results), json)
  process.stdout.write(values.json ? json : markdownOf(machine, results))
}

function markdownOf(machine, { capacity, rate, added, replaced, phases }) {
  const { cpu, cores, memoryGib, node, fileSystem, commit, at, load } = machine
  const moves = [
    ['a node is added', added],
    ['a dead node is replaced', replaced],
  ].map(([name, { seconds, bytes, leastBytes, mbPerSecond, nanosPerByte }]) => [
    name,
    `${number(seconds)} s`,
    `${number(bytes / 1e6)} MB`,
    `${number(mbPerSecond)} MB/s`,
    (bytes / leastBytes).toFixed(3),
    ...(rate === 0 ? [`${number(nanosPerByte)} ns`] : []),
  ])
  const ms = (value) => `${number(value)} ms`
  const latencies = Object.entries(phases).map(([name, { calls, reads, writes, errors }]) => [
    name,
    whole(calls),
    ...[reads.p50, reads.p99, writes.p50, writes.p99].map(ms),
    whole(Object.values(errors).reduce((sum, count) => sum + count, 0)),
  ])
  return `# Members that change under load

${whole(keys)} keys with values of ${valueBytes} bytes, ${REPLICAS} replicas of each, on ${NODES} nodes that share the machine with their
client. Gets and sets at QUORUM: ${whole(rate)} a second. 256 callers that wait for their answers reach ${whole(capacity)}. \`npm run bench -- members --mb ${megabytes} --rate ${rate}\` repeats it.

${cpu}, ${cores} cores, ${memoryGib} GiB, ${fileSystem}, Node ${node}, ${commit}, ${at}, load ${load}

${table(['change', 'time', 'data moved', 'rate', 'of the least possible', ...(rate === 0 ? ['processor time a byte'] : [])], moves)}

From the kill to full replication: ${number(replaced.sinceKillSeconds)} s, of which a new node took
${number(replaced.sinceKillSeconds - replaced.seconds)} s to start and join.

${rate === 0 ? '' : table(['', 'calls', 'get p50', 'p99', 'set p50', 'p99', 'errors'], latencies)}
`
}

main().catch((error) => {
  console.error(error)
  process.exitCode = 1
})
