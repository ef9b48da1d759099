const { setFlagsFromString } = require('node:v8')
const { runInNewContext } = require('node:vm')
const { IDLE_MS, sees, sum } = require('./world')

/** One round of the pings of idle links. */
const MEASURED_MS = 5_000
const ROUNDS_MAX = 12
const KEYS = 1_000

function cpuSeconds() {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1e6
}

function usedBytes() {
  setFlagsFromString('--expose-gc')
  runInNewContext('gc')()
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  return heapUsed + arrayBuffers
}

/** Founds a cluster with default settings, leaves it idle, uses it, and adds a node. */
async function measureCosts(world, nodes) {
  const startedBytes = usedBytes()
  const startedSeconds = cpuSeconds()
  world.takeTraffic()
  const cluster = await world.found(nodes, {})
  const founding = {
    cpuSeconds: cpuSeconds() - startedSeconds,
    virtualMs: cluster.simulation.nowMs,
    messages: world.takeTraffic().messages.get('FOUNDING') ?? 0,
    featureLevel: cluster.node(0).featureLevel,
    mapBytes: world.protocol.encodeClusterMap(await cluster.node(0).formed).length,
  }
  const reached = (stage) => {
    const seconds = Math.round(cpuSeconds() - startedSeconds)
    process.stderr.write(`${nodes} nodes: ${stage}, after ${seconds} s of processor time\n`)
  }
  reached('founded')
  await cluster.advance(1_000)
  // Replicas are compared after the start, and then once in ten minutes.
  const rounds = []
  do rounds.push(await measureIdle(world, cluster, nodes))
  while (rounds.length < 2 || (rounds.length < ROUNDS_MAX && 'CALL' in rounds.at(-1).messages))
  const peakBytes = Math.max(...rounds.map(({ mostBytes }) => mostBytes))
  const idle = { ...rounds.at(-1), peakBytes, memoryBytes: (usedBytes() - startedBytes) / nodes }
  reached('idle')
  await serve(world, cluster)
  reached('written and scanned')
  await cluster.run(() => cluster.add())
  reached('a node added')
  return { nodes, founding, idle, killedMs: await noticeKill(cluster, nodes) }
}

async function measureIdle(world, cluster, nodes) {
  world.takeTraffic()
  await cluster.advance(MEASURED_MS)
  const { messages, bytes } = world.takeTraffic()
  const seconds = MEASURED_MS / 1_000
  const linksOf = (index) => cluster.node(index).membership.peers.filter(({ open }) => open).length
  return {
    meanBytes: sum(bytes.values()) / nodes / seconds,
    mostBytes: Math.max(...bytes.values()) / seconds,
    messages: Object.fromEntries([...messages].map(([type, n]) => [type, n / nodes / seconds])),
    connections: (2 * sum(Array.from({ length: nodes }, (_, index) => linksOf(index)))) / nodes,
  }
}

/** @throws unless all keys are found again, and the status has the load of every member. */
async function serve({ CassioClient }, cluster) {
  const contactPoints = cluster.contactPoints.slice(0, 3)
  const client = new CassioClient({ contactPoints, ports: cluster.clientPorts() })
  await cluster.run(async () => {
    await client.connect()
    await client.setMany(Array.from({ length: KEYS }, (_, index) => [`key/${index}`, index]))
    let found = 0
    for await (const _ of client.scan({ prefix: 'key/' })) found += 1
    if (found !== KEYS) throw new Error(`${found} of ${KEYS} keys were found`)
    const { members } = await client.status()
    if (members.some(({ load }) => load === null)) throw new Error('a load is missing')
    await client.disconnect()
  })
}

/** @returns the milliseconds until all other nodes have noticed that a process has ended. */
async function noticeKill(cluster, nodes) {
  await cluster.advance(IDLE_MS + 2_000)
  const victim = nodes - 1
  const address = cluster.contactPoints[victim]
  const others = Array.from({ length: victim }, (_, index) => index)
  if (!others.every((index) => sees(cluster, index, victim))) throw new Error('a false suspicion')
  const startedMs = cluster.simulation.nowMs
  cluster.kill(victim)
  while (others.some((index) => cluster.node(index).sees([address]))) await cluster.advance(10)
  return cluster.simulation.nowMs - startedMs
}

module.exports = { measureCosts }
