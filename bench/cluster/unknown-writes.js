/**
 * How often a `set` fails when a node is killed or paused, in simulated clusters of three nodes.
 *
 *   npm run bench -- unknown-writes [--seeds 20] [--repository DIR]
 *
 * Eight clients write, back to back or with pauses. A write is *in flight* if it began before the
 * fault and ended after it. The figures are the same in each run. --repository measures another build.
 */
const { join, resolve } = require('node:path')
const { parseArgs } = require('node:util')

const { values: flags } = parseArgs({
  options: {
    seeds: { type: 'string', default: '20' },
    repository: { type: 'string', default: join(__dirname, '../..') },
  },
})
const { CassioClient } = require(resolve(flags.repository, 'packages/client'))
const { startCluster } = require(resolve(flags.repository, 'packages/server'))

const CLIENTS = 8
/** The clients go on for this long after the fault. */
const AFTER_MS = 400

const LOADS = [
  { name: 'a key for each client', keys: CLIENTS, pauseMsMax: 0 },
  { name: 'one key, back to back', keys: 1, pauseMsMax: 0 },
  { name: 'one key, pauses of up to 20 ms', keys: 1, pauseMsMax: 20 },
  { name: 'one key, pauses of up to 200 ms', keys: 1, pauseMsMax: 200 },
]

/** @typedef {{ writes: number, inFlight: number, unknown: number, failed: number }} Counts */

/**
 * Strikes once under each load, and adds the outcomes to `counts`.
 * @param {number} seed
 * @param {'kill' | 'pause'} fault
 * @param {Counts[]} counts By load.
 */
async function measure(seed, fault, counts) {
  const cluster = await startCluster({ simulated: true, seed, node: { partitionBits: 10 } })
  const { simulation, contactPoints } = cluster
  const random = simulation.random('bench')
  const clients = Array.from({ length: CLIENTS }, (_, i) => {
    return new CassioClient({ contactPoints, ports: cluster.clientPorts(`program-${i}`) })
  })
  await cluster.run(Promise.all(clients.map((client) => client.connect())))
  let values = 0
  for (const [turn, { keys, pauseMsMax }] of LOADS.entries()) {
    await cluster.advance(5_000)
    const [sum, node] = [counts[turn], (seed + turn) % 3]
    const faultMs = simulation.nowMs + random.between(50, 100) + pauseMsMax
    simulation.at(faultMs, () => cluster[fault](node))
    /** @type {(client: any, i: number) => Promise<void>} */
    const work = async (client, i) => {
      while (simulation.nowMs < faultMs + AFTER_MS) {
        const beganMs = simulation.nowMs
        try {
          await client.set(`key:${turn}:${i % keys}`, values++)
        } catch (error) {
          sum[/** @type {any} */ (error).applied === 'unknown' ? 'unknown' : 'failed'] += 1
        }
        if (simulation.nowMs > faultMs) sum[beganMs < faultMs ? 'inFlight' : 'writes'] += 1
        if (pauseMsMax > 0) await simulation.sleep(random.between(0, pauseMsMax))
      }
    }
    await cluster.run(() => Promise.all(clients.map(work)))
    await cluster.run(async () => cluster[fault === 'kill' ? 'restart' : 'resume'](node))
  }
  await cluster.run(Promise.all(clients.map((client) => client.disconnect())))
  await cluster.close()
}

async function main() {
  const rows = []
  for (const fault of /** @type {const} */ (['kill', 'pause'])) {
    const counts = LOADS.map(() => ({ writes: 0, inFlight: 0, unknown: 0, failed: 0 }))
    for (let seed = 1; seed <= Number(flags.seeds); seed += 1) await measure(seed, fault, counts)
    rows.push(...counts.map((each, turn) => ({ fault, load: LOADS[turn].name, ...each })))
  }
  console.log(`Each row has ${flags.seeds} faults. 'writes' began within ${AFTER_MS} ms after one.`)
  console.table(rows)
}

main().catch((error) => {
  console.error(error)
  process.exit(1)
})
