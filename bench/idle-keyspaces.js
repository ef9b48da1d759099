// Measures what keyspaces cost an idle cluster, in processor time.
//
//   node bench/idle-keyspaces.js [MINUTES]
//   node bench/idle-keyspaces.js real KEYSPACES [SECONDS]
//
// Two simulated clusters of three nodes take turns for that long (default 20: two intervals of
// repair). One has 63 keyspaces, each with keys, and every other one with a quota. The simulator
// leaves out the cost of sockets, which is the same for both, so their ratio is an upper bound.
// With `real`, one cluster runs in this process, with sockets and disks. Run it with 0 and with 63.

const { setTimeout: sleep } = require('node:timers/promises')
const { CassioClient } = require('@cassiopeia/client')
const { startCluster } = require('@cassiopeia/server')

const IDLE_MS = Number(process.argv[2] ?? 20) * 60_000
const TURN_MS = 10_000
const SETTLE_MS = 40_000
const NODES = 3
const KEYS = 10
const CHANGES = 5

/** The processor time of some work, for each node. */
async function cpuMs(work) {
  const before = process.cpuUsage()
  await work()
  const { user, system } = process.cpuUsage(before)
  return (user + system) / 1_000 / NODES
}

async function fill(client, keyspaces) {
  const entries = Array.from({ length: KEYS }, (_, key) => [`key${key}`, key])
  for (let i = 0; i < keyspaces; i += 1) {
    await client.keyspaces.create(`k${i}`, i % 2 === 0 ? { quotaBytes: 1_000 } : {})
    await client.keyspace(`k${i}`).setMany(entries)
  }
}

async function start(keyspaces) {
  const cluster = await startCluster({ simulated: true, nodes: NODES, seed: 'idle keyspaces' })
  const { contactPoints } = cluster
  const client = new CassioClient({ contactPoints, ports: cluster.clientPorts() })
  await cluster.run(client.connect())
  await cluster.run(fill(client, keyspaces))
  await cluster.advance(SETTLE_MS)
  return { keyspaces, cluster, client, idleMs: 0 }
}

async function report({ keyspaces, cluster, client, idleMs }) {
  const timed = async (work) => {
    const all = async () => {
      for (let i = 0; i < CHANGES; i += 1) await cluster.run(work(i))
    }
    return ((await cpuMs(all)) / CHANGES).toFixed(1)
  }
  const name = keyspaces === 0 ? 'brief' : 'k30'
  if (keyspaces === 0) await cluster.run(client.keyspaces.create(name))
  const changeMs = await timed((i) => client.keyspaces.change(name, { ttlMs: 1e9 + i }))
  const cycleMs = await timed(async () => {
    await client.keyspaces.drop(name, { purge: true })
    await client.keyspaces.create(name)
  })
  const perSecond = ((idleMs * 1_000) / IDLE_MS).toFixed(3)
  console.log(
    `${keyspaces} keyspaces, for each node: ${perSecond} ms in an idle second, ` +
      `${changeMs} ms for a change, ${cycleMs} ms to purge and create one`,
  )
  await cluster.run(client.disconnect())
  await cluster.close()
}

async function measureReal(keyspaces, seconds = 30) {
  const cluster = await startCluster({ nodes: NODES })
  const client = new CassioClient({ contactPoints: cluster.contactPoints })
  await client.connect()
  await fill(client, keyspaces)
  await client.disconnect()
  await sleep(seconds * 500)
  const ms = await cpuMs(() => sleep(seconds * 1_000))
  console.log(`${keyspaces} keyspaces: ${(ms / seconds).toFixed(2)} ms in an idle second of a node`)
  await cluster.close()
}

async function main() {
  const [mode, ...numbers] = process.argv.slice(2)
  if (mode === 'real') return measureReal(...numbers.map(Number))
  const sides = [await start(0), await start(63)]
  for (let passedMs = 0; passedMs < IDLE_MS; passedMs += TURN_MS) {
    for (const side of sides) side.idleMs += await cpuMs(() => side.cluster.advance(TURN_MS))
  }
  for (const side of sides) await report(side)
}

void main()
