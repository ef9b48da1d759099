/**
 * What one slow node of three does to latency, beside etcd with a slow leader and with a slow
 * follower. A client that knows all nodes sends sets, gets and increments at a fixed rate, whether or
 * not earlier ones are answered. Servers and clients have their default settings.
 *
 *   npm run bench -- slow-node [--checkout OTHER_VERSION] [--faults link,processor,disk]
 *     [--rate 100] [--seconds 10] [--small] [--out bench/results/slow-node] [--json]
 *
 * --rate is for each kind of call. --checkout adds another version that was built there, with its
 * own SDK. It needs Linux, and for the slow disk `strace` with the right to attach to a process.
 * Without `etcd` on the PATH, the report has no rows for it. A run takes three minutes, and one more
 * with --checkout.
 */
const { tmpdir } = require('node:os')
const { resolve } = require('node:path')
const { setTimeout: pause } = require('node:timers/promises')
const { describeMachine } = require('../../common/machine')
const { number, table, whole } = require('../../common/markdown')
const { nodeBelow } = require('../../common/node-process')
const { fail, machineLine, printReport, readFlags } = require('../../common/report')
const cassio = require('../../peers/cassio')
const etcd = require('../../peers/etcd')
const { withServers } = require('../../peers/launch')
const clients = require('../../requests/compare/clients')
const { closedLoop, openLoop } = require('../../requests/compare/loops')
const { FAULTS } = require('./faults')
const { startProxy } = require('./proxy')

const KINDS = ['set', 'get', 'increment']
const KEYS = 2_000
const VALUE = 'x'.repeat(100)
const WARM_IN_FLIGHT = 32
/** A call counts as failed after this long. etcd's client has no timeout of its own. */
const PATIENCE_MS = 5_000

/** @typedef {Record<string, (...words: string[]) => Promise<unknown>>} Client */
/** @typedef {Record<string, { calls: number, p50: number, p99: number, failed: number }>} Figures */
/** @typedef {import('../../common/types').Server & { roles: string[] }} Server */
/** @typedef {Awaited<ReturnType<typeof measure>>} System */

/** @typedef {import('../../common/types').Flags<'faults' | 'rate' | 'seconds', 'checkout'>} Flags */

const flags = /** @type {Flags} */ (
  readFlags({
    small: { type: 'boolean', default: false },
    checkout: { type: 'string' },
    faults: { type: 'string', default: Object.keys(FAULTS).join(',') },
    rate: { type: 'string', default: '100' },
    seconds: { type: 'string', default: '10' },
  })
)
const faults = flags.faults.split(',')
const rate = Number(flags.rate)
/** `firstMs` is the start of a fault, which is shown apart. `restMs` precedes each measurement. */
const times = flags.small
  ? { warmMs: 200, restMs: 100, firstMs: 100, measuredMs: 500 }
  : { warmMs: 6_000, restMs: 3_000, firstMs: 1_000, measuredMs: 1_000 * Number(flags.seconds) }

/**
 * Each role finds the index of the node to slow. `turn` is the number of the fault.
 * @type {Record<string, (server: Server, turn?: number) => Promise<number>>}
 */
const ROLES = {
  // Each fault gets another node, which nothing has learnt to avoid yet.
  node: async (_server, turn = 0) => turn % 3,
  leader: ({ addresses }) => etcd.leaderOf(addresses),
  follower: async ({ addresses }) => ((await etcd.leaderOf(addresses)) + 1) % 3,
}

/**
 * @param {Client} client
 * @param {string} kind
 */
async function call(client, kind) {
  const key = `${kind === 'increment' ? 'count' : 'key'}/${Math.floor(Math.random() * KEYS)}`
  const answer = await (kind === 'set' ? client.set(key, VALUE) : client[kind](key))
  if (kind === 'get' && (answer ?? VALUE) !== VALUE) fail(`wrong value of ${key}: ${answer}`)
}

/**
 * @param {Client} client
 * @param {number} ms
 * @returns {Promise<Figures>} A failed call counts with the time it took.
 */
async function load(client, ms) {
  const loops = KINDS.map(async (kind, i) => {
    let failed = 0
    const counted = () =>
      new Promise((settle) => {
        const timer = setTimeout(settle, PATIENCE_MS, false)
        call(client, kind)
          .then(
            () => settle(true),
            () => settle(false),
          )
          .finally(() => clearTimeout(timer))
      }).then((isDone) => {
        if (!isDone) failed += 1
      })
    // The kinds alternate, so that their calls do not leave together.
    await pause((1_000 * i) / rate / KINDS.length)
    const { operations: calls, p50, p99 } = await openLoop(counted, { rate, ms })
    return [kind, { calls, p50, p99, failed }]
  })
  return Object.fromEntries(await Promise.all(loops))
}

/**
 * @param {Server} server
 * @param {import('./proxy').Proxy} proxy
 */
async function measure(server, proxy) {
  const { name, peer, addresses, checkout, pids, roles, version, settings } = server
  const client = await clients[peer.name](addresses, { checkout, limits: {} })
  /** @param {number} i */
  const warm = (i) => call(client, KINDS[i % KINDS.length])
  await closedLoop(warm, { inFlight: WARM_IN_FLIGHT, ms: times.warmMs })
  await load(client, times.restMs)
  const healthy = await load(client, times.measuredMs)
  const slowed = []
  for (const [turn, fault] of faults.entries()) {
    for (const role of roles) {
      console.error(`${name}: slow ${fault} of a ${role}`)
      if (slowed.length > 0) await load(client, times.restMs)
      const index = await ROLES[role](server, turn)
      const end = await FAULTS[fault].begin(nodeBelow(pids[index]) ?? pids[index], proxy)
      const [first, later] = await Promise.all([
        load(client, times.firstMs),
        pause(times.firstMs).then(() => load(client, times.measuredMs)),
      ])
      await end()
      const hasLostLead = role === 'leader' && (await ROLES.leader(server)) !== index
      slowed.push({ fault, role, hasLostLead, first, later })
    }
  }
  await client.close()
  return { name, about: `${version}; ${settings}`, healthy, slowed }
}

/**
 * @param {string} kind
 * @param {System[]} systems
 */
function tableOf(kind, systems) {
  const rows = faults.flatMap((fault) =>
    systems.flatMap(({ name, healthy: { [kind]: before }, slowed }) =>
      slowed
        .filter((each) => each.fault === fault)
        .map(({ role, hasLostLead, first: { [kind]: first }, later: { [kind]: after } }) => [
          `${fault}: ${name}${role === 'node' ? '' : `, ${role}`}${hasLostLead ? ' (replaced)' : ''}`,
          ...[before.p50, after.p50, before.p99, after.p99].map(number),
          ...[after.p99 / before.p99, first.p99].map(number),
          ...[before.failed, first.failed + after.failed].map(whole),
        ]),
    ),
  )
  const latencies = ['p50 before', 'after', 'p99 before', 'after', 'ratio', 'p99 of first second']
  return table([kind, ...latencies, 'failed before', 'after'], rows)
}

async function main() {
  const unknown = faults.find((fault) => !Object.hasOwn(FAULTS, fault))
  if (unknown !== undefined) fail(`There is no fault '${unknown}': ${Object.keys(FAULTS)}`)
  if (!(rate > 0 && times.measuredMs > 0)) fail('--rate and --seconds must be above 0')
  const machine = describeMachine(tmpdir())
  /**
   * @param {string} name
   * @param {string} path
   */
  const version = (name, path) => ({ name, peer: cassio, checkout: resolve(path), roles: ['node'] })
  const etcdAdvice = await etcd.unavailable()
  const wanted = [
    version('Cassiopeia', flags.repository),
    ...(flags.checkout === undefined ? [] : [version('other version', flags.checkout)]),
    ...(etcdAdvice ? [] : [{ name: 'etcd', peer: etcd, roles: ['leader', 'follower'] }]),
  ]
  /** @type {System[]} */
  const systems = []
  for (const system of wanted) {
    const proxy = startProxy()
    const options = { ...system, nodes: 3, publicPort: proxy.portFor }
    systems.push(
      await withServers([options], (/** @type {Server[]} */ [server]) => measure(server, proxy)),
    )
    proxy.close()
  }
  const parts = [
    '# One slow node of three',
    `\`npm run bench -- slow-node\`. ${machineLine(machine)}.`,
    `${whole(rate)} calls a second of each kind, on ${whole(KEYS)} keys. Times are in ms, from when a call was due, and include a proxy on each connection. "Before" and "after" cover ${times.measuredMs / 1_000} s each. The latencies after a fault leave out its first second; the failures do not.`,
    [
      ...systems.map(({ name, about }) => `- ${name}: ${about}.`),
      ...(etcdAdvice ? [`- etcd is not installed: ${etcdAdvice}`] : []),
      ...faults.map((fault) => `- A node with a slow ${fault}: ${FAULTS[fault].about}.`),
    ].join('\n'),
    ...KINDS.map((kind) => tableOf(kind, systems)),
  ]
  printReport(flags, `${parts.join('\n\n')}\n`, { machine, rate, times, systems })
}

main().catch(fail)
