/**
 * The processor time that 63 keyspaces add to three idle nodes. Each keyspace has keys,
 * and every other one has a quota.
 *
 *   npm run bench -- idle-keyspaces [--minutes 20] [--settle-seconds 40]
 *     [--out bench/results/idle-keyspaces] [--json]
 *   npm run bench -- idle-keyspaces --real 63 [--seconds 30]
 *
 * Two simulated clusters take turns, one without keyspaces and one with them. The default time has
 * two intervals of repair. The simulator leaves out the cost of sockets, which is the same for
 * both, so their ratio is an upper bound. The keys are compared once, within 15 minutes of their
 * writes: a longer time to settle leaves that out.
 *
 * With --real, one cluster with that many keyspaces runs in this process, with sockets and disks.
 * Compare it with --real 0.
 */
const { tmpdir } = require('node:os')
const { setTimeout: sleep } = require('node:timers/promises')
const { CassioClient } = require('@cassiopeia/client')
const { startCluster } = require('@cassiopeia/server')
const { describeMachine } = require('../common/machine')
const { table } = require('../common/markdown')
const { fail, machineLine, printReport, readFlags } = require('../common/report')

const flags = readFlags({
  minutes: { type: 'string', default: '20' },
  'settle-seconds': { type: 'string', default: '40' },
  real: { type: 'string' },
  seconds: { type: 'string', default: '30' },
})

const IDLE_MS = Number(flags.minutes) * 60_000
const TURN_MS = 2_000
const SETTLE_MS = Number(flags['settle-seconds']) * 1_000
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

/** Measures changes of keyspaces, and closes the cluster. */
async function finish({ keyspaces, cluster, client, idleMs }) {
  const timed = async (work) => {
    const all = async () => {
      for (let i = 0; i < CHANGES; i += 1) await cluster.run(work(i))
    }
    return (await cpuMs(all)) / CHANGES
  }
  const name = keyspaces === 0 ? 'brief' : 'k30'
  if (keyspaces === 0) await cluster.run(client.keyspaces.create(name))
  const changeMs = await timed((i) => client.keyspaces.change(name, { ttlMs: 1e9 + i }))
  const cycleMs = await timed(async () => {
    await client.keyspaces.drop(name, { purge: true })
    await client.keyspaces.create(name)
  })
  await cluster.run(client.disconnect())
  await cluster.close()
  return { keyspaces, secondMs: (idleMs * 1_000) / IDLE_MS, changeMs, cycleMs }
}

async function measureSimulated() {
  const sides = [await start(0), await start(63)]
  for (let turn = 0; turn * TURN_MS < IDLE_MS; turn += 1) {
    // The second one may pay for the garbage of the first, so the order alternates.
    for (const side of turn % 2 === 0 ? sides : sides.toReversed()) {
      side.idleMs += await cpuMs(() => side.cluster.advance(TURN_MS))
    }
  }
  return [await finish(sides[0]), await finish(sides[1])]
}

async function measureReal(keyspaces, seconds) {
  const cluster = await startCluster({ nodes: NODES })
  const client = new CassioClient({ contactPoints: cluster.contactPoints })
  await client.connect()
  await fill(client, keyspaces)
  await client.disconnect()
  await sleep(seconds * 500)
  const ms = await cpuMs(() => sleep(seconds * 1_000))
  await cluster.close()
  return [{ keyspaces, secondMs: ms / seconds }]
}

function markdownOf(machine, results) {
  const ms = (value, digits) => (value === undefined ? '' : `${value.toFixed(digits)} ms`)
  const rows = results.map(({ keyspaces, secondMs, changeMs, cycleMs }) => [
    String(keyspaces),
    ms(secondMs, 3),
    ms(changeMs, 1),
    ms(cycleMs, 1),
  ])
  const [none, many] = results
  const kind =
    many === undefined
      ? 'Real nodes.'
      : `Simulated nodes, ${flags.minutes} minutes. The keyspaces add ` +
        `${((many.secondMs / none.secondMs - 1) * 100).toFixed(1)} % to an idle second.`
  return `# Idle keyspaces

Processor time for each of ${NODES} nodes. \`npm run bench -- idle-keyspaces\` repeats it.

${machineLine(machine)}

${table(['keyspaces', 'an idle second', 'a change', 'to purge and create one'], rows)}

${kind}
`
}

async function main() {
  const machine = describeMachine(tmpdir())
  const results =
    flags.real === undefined
      ? await measureSimulated()
      : await measureReal(Number(flags.real), Number(flags.seconds))
  printReport(flags, markdownOf(machine, results), { machine, results })
}

main().catch(fail)
