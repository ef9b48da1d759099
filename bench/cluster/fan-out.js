/**
 * How many messages watches and PUBLISH take in simulated clusters of several sizes.
 *
 *   npm run bench -- fan-out [--nodes 3,12,48] [--watches 1000] [--repository DIR] [--json]
 *                            [--out bench/results/fan-out]
 *
 * Messages are calls between nodes and their answers; those of clients, gossip and pings do not
 * count. Watches go through a node that is not a replica of their key, if there is one. All figures
 * but processor time are the same in each run. --repository measures another build.
 */
const { tmpdir } = require('node:os')
const { existsSync } = require('node:fs')
const { resolve } = require('node:path')
const { describeMachine } = require('../common/machine')
const { number, table } = require('../common/markdown')
const { spreadOf } = require('../common/spread')
const { fail, machineLine, printReport, readFlags } = require('../common/report')

const flags = readFlags({
  nodes: { type: 'string', default: '3,12,48' },
  watches: { type: 'string', default: '1000' },
})
const load = (path) => require(resolve(flags.repository, 'packages', path))
const { CassioClient } = load('client')
const { SimulatedCluster } = load('server/dist/testing/simulated-cluster')
// Earlier releases have no package `kv`.
const core = existsSync(resolve(flags.repository, 'packages/kv')) ? 'kv' : 'server'
const { PeerCalls } = load(`${core}/dist/base/transport/peer-calls`)

const WATCHES = Number(flags.watches)
const METHODS = new Set(['poll', 'publish', 'subscribed'])
/** Two long polls. */
const IDLE_MS = 4_000
/** Changes and messages are measured in batches of this size. */
const BATCH = 100
const BATCHES = 15
const KEY = 'room/1'

let messages = 0
const { call } = PeerCalls.prototype
PeerCalls.prototype.call = function (peer, method, ...rest) {
  if (METHODS.has(method)) messages += 2
  return call.call(this, peer, method, ...rest)
}

async function messagesOf(work) {
  const before = messages
  await work()
  return messages - before
}

async function idleMessages(cluster) {
  await cluster.advance(1_000)
  return (await messagesOf(() => cluster.advance(IDLE_MS))) / (IDLE_MS / 1_000)
}

/** Sets the key again and again, each time until the watcher has the change. */
async function measureChanges(cluster, client, watcher) {
  const { simulation } = cluster
  const delaysMs = []
  const cpuMicros = []
  const change = async () => {
    const sentMs = simulation.nowMs
    const seen = new Promise((wake) => watcher.whenReady(wake))
    await Promise.all([
      client.set(KEY, 'v'),
      seen.then(() => delaysMs.push(simulation.nowMs - sentMs)),
    ])
    if (watcher.take().events.length !== 1) throw new Error('a change was not reported once')
    await simulation.sleep(5)
  }
  const count = await messagesOf(async () => {
    for (let batch = 0; batch < BATCHES; batch += 1) {
      const before = process.cpuUsage()
      await cluster.run(async () => {
        for (let i = 0; i < BATCH; i += 1) await change()
      })
      cpuMicros.push(process.cpuUsage(before).user / BATCH)
    }
  })
  return {
    changeMessages: count / delaysMs.length,
    changeMs: spreadOf(delaysMs).median,
    changeMicros: Math.min(...cpuMicros),
  }
}

async function measureWatches(cluster, client) {
  const replicas = client.where(KEY).replicas.map(({ address }) => address)
  const other = cluster.contactPoints.findIndex((address) => !replicas.includes(address))
  const { watches } = cluster.node(Math.max(0, other))
  const open = async (filters) => {
    const watchers = await cluster.run(Promise.all(filters.map((filter) => watches.open(filter))))
    return [watchers, await idleMessages(cluster)]
  }
  const close = async (watchers) => {
    for (const watcher of watchers) watcher.close()
    await cluster.advance(3_000)
  }
  const cursorOf = (watcher) => watches.textOf(watcher.take().cursor).length

  const [[ofKey], keyIdle] = await open([{ key: Buffer.from(KEY) }])
  const keyCursor = cursorOf(ofKey)
  const changes = await measureChanges(cluster, client, ofKey)
  await close([ofKey])

  const [[ofPrefix], prefixIdle] = await open([{ prefix: Buffer.from(KEY) }])
  await cluster.run(client.set(KEY, 'v'))
  await cluster.advance(3_000)
  const prefixCursor = cursorOf(ofPrefix)
  await close([ofPrefix])

  const prefixes = Array.from({ length: WATCHES }, (_, i) => ({ prefix: Buffer.from(`${i}/`) }))
  const [many, manyIdle] = await open(prefixes)
  await close(many)
  return { keyIdle, keyCursor, ...changes, prefixIdle, prefixCursor, manyIdle }
}

/** @returns a function that sends an inline command to a node, and waits for the next bytes. */
async function redisClient(cluster, index) {
  const [host, port] = cluster.contactPoints[index].split(':')
  let wake
  const next = () => cluster.run(new Promise((resume) => (wake = resume)))
  const handlers = { onOpen: () => wake(), onData: () => wake(), onClose() {} }
  const { network } = cluster.clientPorts('redis')
  const connection = network.dial({ host, port: Number(port) }, handlers)
  await next()
  return (command) => {
    connection.write(Buffer.from(`${command}\r\n`))
    return next()
  }
}

async function measurePublishing(cluster) {
  const publisher = await redisClient(cluster, 0)
  const subscriber = await redisClient(cluster, 1)
  const publishAlone = await messagesOf(() => publisher('PUBLISH news hello'))
  const subscribe = await messagesOf(() => subscriber('SUBSCRIBE other'))
  const publishToOne = await messagesOf(() => publisher('PUBLISH news hello'))
  return { publishAlone, subscribe, publishToOne }
}

async function measure(nodes) {
  const cluster = await SimulatedCluster.start(nodes, { antiEntropy: false }, { seed: 1 })
  const { contactPoints } = cluster
  const client = new CassioClient({ contactPoints, ports: cluster.clientPorts() })
  await cluster.run(client.connect())
  await cluster.advance(1_000)
  const figures = {
    ...(await measurePublishing(cluster)),
    ...(await measureWatches(cluster, client)),
  }
  await cluster.close()
  return { nodes, ...figures }
}

const ROWS = {
  keyIdle: 'an idle watch of one key: messages a second',
  prefixIdle: 'an idle watch of a prefix',
  manyIdle: `${WATCHES} idle watches of prefixes, through one node`,
  keyCursor: 'characters in the cursor of a key',
  prefixCursor: 'in the cursor of a prefix, after one change',
  changeMessages: 'a change of a watched key: messages for the watch',
  changeMs: 'simulated ms from the SET until the watch has it, median',
  changeMicros: 'µs of processor time for the whole simulation, best batch',
  publishAlone: 'PUBLISH without subscribers elsewhere: messages',
  publishToOne: 'PUBLISH with subscribers on one other node',
  subscribe: "a node's first SUBSCRIBE",
}

function render({ machine, clusters }) {
  const rowOf = ([name, title]) => [title, ...clusters.map((each) => number(each[name]))]
  return [
    machineLine(machine),
    table(['nodes', ...clusters.map(({ nodes }) => `${nodes}`)], Object.entries(ROWS).map(rowOf)),
  ].join('\n\n')
}

async function main() {
  const report = { machine: describeMachine(tmpdir()), clusters: [] }
  for (const nodes of flags.nodes.split(',')) report.clusters.push(await measure(Number(nodes)))
  printReport(flags, `# Fan-out\n\n${render(report)}\n`, report)
}

main().catch(fail)
