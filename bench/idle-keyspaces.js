// Measures what keyspaces cost an idle cluster, in processor time.
//
//   node bench/idle-keyspaces.js [MINUTES]
//
// Three simulated nodes run for that long (default 20: two intervals of repair), without keyspaces
// and with 63. Each of these has keys, and every other one a quota. The simulator adds little to an
// idle node, and leaves out the cost of sockets, so the share of keyspaces is not underestimated.

const { CassioClient } = require('@cassiopeia/client')
const { startCluster } = require('@cassiopeia/server')

const IDLE_MS = Number(process.argv[2] ?? 20) * 60_000
const KEYSPACES = 63
const KEYS = 10
/** The sizes are measured in this time. The first comparison of the keys is part of the result. */
const SETTLE_MS = 20_000

async function cpuMs(work) {
  const before = process.cpuUsage()
  await work()
  const { user, system } = process.cpuUsage(before)
  return (user + system) / 1_000
}

async function main() {
  const cluster = await startCluster({ simulated: true, nodes: 3, seed: 'idle keyspaces' })
  const { contactPoints } = cluster
  const client = new CassioClient({ contactPoints, ports: cluster.clientPorts() })
  await cluster.run(client.connect())
  const each = async (count, work) => {
    const ms = await cpuMs(async () => {
      for (let i = 0; i < count; i += 1) await cluster.run(work(i))
    })
    return (ms / count / 3).toFixed(1)
  }
  const measure = async (label) => {
    await cluster.advance(SETTLE_MS)
    const idleMs = await cpuMs(() => cluster.advance(IDLE_MS))
    await cluster.run(client.keyspaces.drop('k30', { purge: true }))
    const createMs = await each(10, async () => {
      await client.keyspaces.create('brief')
      await client.keyspaces.drop('brief', { purge: true })
    })
    const changeMs = await each(10, (i) => client.keyspaces.change('k0', { ttlMs: 1e9 + i }))
    const perSecond = (idleMs / 3 / (IDLE_MS / 1_000)).toFixed(3)
    console.log(
      `${label}: ${perSecond} ms per node and idle second; per node ${changeMs} ms for a change, ` +
        `${createMs} ms to create and purge one`,
    )
  }
  // The first comparison of a new cluster is a full one, and compiles the code.
  await cluster.advance(IDLE_MS / 2)
  const idleMs = await cpuMs(() => cluster.advance(IDLE_MS))
  console.log(`none: ${(idleMs / 3 / (IDLE_MS / 1_000)).toFixed(3)} ms per node and idle second`)
  for (let i = 0; i < KEYSPACES; i += 1) {
    await cluster.run(client.keyspaces.create(`k${i}`, i % 2 === 0 ? { quotaBytes: 1e9 } : {}))
    const entries = Array.from({ length: KEYS }, (_, key) => [`key${key}`, key])
    await cluster.run(client.keyspace(`k${i}`).setMany(entries))
  }
  await measure(`${KEYSPACES} keyspaces`)
  await cluster.run(client.disconnect())
  await cluster.close()
}

void main()
