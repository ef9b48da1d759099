/** The kinds of calls. As a program, this file makes the calls that its parent asks for. */
// @ts-check
const { randomUUID } = require('node:crypto')
const { CassioClient } = require('@cassiopeia/client')
const { loadClient, tokenOf } = require('@cassiopeia/cql')
const { nodePorts } = require('@cassiopeia/env')
const { parseAddress } = require('@cassiopeia/protocol')
const { Redis } = require('ioredis')

/** The load comes from this many programs, whatever the number of lanes. */
const CLIENTS = 8
const KEYS_PER_LANE = 500
const VALUE = 'v'.repeat(100)
const TIMEOUT_MS = 60_000

/** @typedef {{ machines: string[], lanes: string[], cores: number, keys: string[] }} Cluster */
/** @typedef {(key: string) => Promise<unknown>} Call */
/** @typedef {(cluster: Cluster) => Promise<Call[]>} Open Returns a client's concurrent callers. */

/** @param {Cluster} cluster Connects, and stores all keys. */
async function connect({ machines, keys }) {
  const options = { contactPoints: machines, timeoutMs: TIMEOUT_MS, hedgeAfterMs: TIMEOUT_MS }
  const client = new CassioClient(options)
  await client.connect()
  await client.setMany(keys.map((key) => [key, VALUE]))
  return client
}

/** @type {(inFlight: number, call: (client: CassioClient, key: string) => unknown) => Open} */
const bySdk = (inFlight, call) => async (cluster) =>
  Array(inFlight * cluster.cores).fill(call.bind(undefined, await connect(cluster)))

/** @type {Open} Each connection has one command in flight, on whichever lane it has reached. */
async function byRedis(cluster) {
  await (await connect(cluster)).disconnect()
  return cluster.machines.flatMap((address) =>
    Array.from({ length: 2 * cluster.cores }, () => {
      const redis = new Redis({ ...parseAddress(address), enableReadyCheck: false })
      return (/** @type {string} */ key) => redis.get(key)
    }),
  )
}

/** @type {(text: string, ...values: Buffer[]) => Open} A lane's port shows the tokens of lanes. */
const byToken =
  (text, ...values) =>
  async ({ lanes, cores, keys }) => {
    const addresses = lanes.map((lane) => parseAddress(lane))
    const session = new (loadClient().CqlSession)(nodePorts(), addresses, { timeoutMs: TIMEOUT_MS })
    await session.discover()
    const tokens = new Map(keys.map((key) => [key, tokenOf(Buffer.from(key))]))
    return Array(24 * cores).fill((/** @type {string} */ key) =>
      session.execute(text, [Buffer.from(key), ...values], { token: tokens.get(key) }),
    )
  }

/** @type {Record<string, { callsPerLane: number, open: Open }>} */
const WORKS = {
  'SDK set': { callsPerLane: 10_000, open: bySdk(32, (client, key) => client.set(key, VALUE)) },
  'SDK get': { callsPerLane: 15_000, open: bySdk(32, (client, key) => client.get(key)) },
  'SDK increment': {
    callsPerLane: 2_000,
    open: bySdk(8, (client) => client.increment(randomUUID())),
  },
  'Redis GET': { callsPerLane: 4_000, open: byRedis },
  'CQL INSERT by token': {
    callsPerLane: 5_000,
    open: byToken('INSERT INTO bench.pairs (k, v) VALUES (?, ?)', Buffer.from(VALUE)),
  },
  'CQL SELECT by token': {
    callsPerLane: 5_000,
    open: byToken('SELECT v FROM bench.pairs WHERE k = ?'),
  },
}

/** @param {{ machines: string[], lanes: string[], caller: number, callers: number }} settings */
function serve({ machines, lanes, caller, callers }) {
  const cores = lanes.length / machines.length
  const keys = Array.from({ length: KEYS_PER_LANE * cores }, (_, n) => `key:${n}`)
  /** @type {Map<string, Call[]>} */
  const opened = new Map()
  process.on('message', async (/** @type {{ work: string, calls: number }} */ { work, calls }) => {
    const all = opened.get(work) ?? []
    for (let client = caller; client < CLIENTS && !opened.has(work); client += callers) {
      all.push(...((await WORKS[work]?.open({ machines, lanes, cores, keys })) ?? []))
    }
    opened.set(work, all)
    let left = calls
    await Promise.all(
      all.map(async (call) => {
        while (left-- > 0) await call(`${keys[Math.floor(Math.random() * keys.length)]}`)
      }),
    )
    process.send?.({})
  })
  process.on('uncaughtException', (error) => process.send?.({ failure: error.stack }))
  process.on('disconnect', () => process.exit())
}

if (require.main === module) serve(JSON.parse(`${process.argv[2]}`))

module.exports = { CLIENTS, WORKS }
