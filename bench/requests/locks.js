/**
 * Handovers a second of one lock on three nodes, beside etcd's lock. Each caller takes the lock,
 * releases it at once, and asks again.
 *
 *   npm run bench -- locks [--callers 1,10,1000] [--seconds 5] [--checkout OTHER_VERSION] [--small]
 *     [--out bench/results/locks] [--json]
 *
 * --checkout adds another version that was built there, with its own SDK. Without `etcd` on the
 * PATH, the report has no rows for it. A run takes up to two minutes.
 */
const { tmpdir } = require('node:os')
const { resolve } = require('node:path')
const { setTimeout: pause } = require('node:timers/promises')
const { describeMachine } = require('../common/machine')
const { number, table, whole } = require('../common/markdown')
const { fail, machineLine, printReport, readFlags } = require('../common/report')
const cassio = require('../peers/cassio')
const etcd = require('../peers/etcd')
const { withServers } = require('../peers/launch')
const clients = require('./compare/clients')

/** etcd's leases outlast a run, so its callers send no heartbeats. */
const LEASE_SECONDS = 600

/** @typedef {(key: string) => Promise<() => Promise<unknown>>} Take */
/** @typedef {{ newCaller(): Promise<Take>, close(): unknown }} Client */
/** @typedef {import('../common/types').Server} Server */

/** @typedef {import('../common/types').Flags<'seconds', 'checkout' | 'callers'>} Flags */

const flags = /** @type {Flags} */ (
  readFlags({
    small: { type: 'boolean', default: false },
    checkout: { type: 'string' },
    callers: { type: 'string' },
    seconds: { type: 'string', default: '5' },
  })
)
const counts = (flags.callers ?? (flags.small ? '1,10' : '1,10,1000')).split(',').map(Number)
/** `warmMs` precedes all measurements of a system, and `fillMs` each one. */
const times = flags.small
  ? { warmMs: 100, fillMs: 100, measuredMs: 300 }
  : { warmMs: 5_000, fillMs: 3_000, measuredMs: 1_000 * Number(flags.seconds) }

/**
 * `newCaller` resolves with a function that takes a lock, and resolves with its release.
 * @type {Record<string, (addresses: string[], checkout?: string) => Promise<Client>>}
 */
const CONNECT = {
  async cassio(addresses, checkout) {
    const { take, close } = await clients.cassio(addresses, { checkout, limits: {} })
    return { newCaller: async () => take, close }
  },

  /** Uses the leader's service `Lock`, which queues its callers. `etcd3` has no method for it. */
  async etcd(addresses) {
    const { Etcd3 } = require('etcd3')
    const grpc = require('node:module').createRequire(require.resolve('etcd3'))('@grpc/grpc-js')
    const leader = addresses[await etcd.leaderOf(addresses)]
    const client = new Etcd3({ hosts: `http://${leader}` })
    const service = new grpc.Client(leader, grpc.credentials.createInsecure())
    /** @param {Buffer} bytes */
    const same = (bytes) => bytes
    /**
     * @param {string} method
     * @param {Buffer} request
     * @returns {Promise<void>}
     */
    const call = (method, request) =>
      new Promise((done, failed) => {
        /** @param {Error | null} error */
        const onEnd = (error) => (error ? failed(error) : done())
        service.makeUnaryRequest(`/v3lockpb.Lock/${method}`, same, same, request, onEnd)
      })
    // Protocol Buffers: field 1 is a short text, and field 2 a number, here of exactly three bytes.
    /** @param {string} value */
    const text = (value) => Buffer.from([0x0a, value.length, ...Buffer.from(value)])
    /** @param {number} n */
    const integer = (n) => Buffer.from([0x10, n | 0x80, (n >> 7) | 0x80, n >> 14])
    let lastLease = 2 ** 14
    return {
      async newCaller() {
        lastLease += 1
        const lease = lastLease
        await client.leaseClient.leaseGrant({ ID: lease, TTL: LEASE_SECONDS })
        return async (key) => {
          await call('Lock', Buffer.concat([text(key), integer(lease)]))
          return () => call('Unlock', text(`${key}/${lease.toString(16)}`))
        }
      },
      close() {
        service.close()
        client.close()
      },
    }
  },
}

/**
 * Measures while all callers stand in line, and then lets the line run empty.
 * @param {Client} client
 * @param {string} key
 * @param {number} callers
 * @param {{ fillMs: number, measuredMs: number }} times
 */
async function contend(client, key, callers, { fillMs, measuredMs }) {
  const takers = await Promise.all(Array.from({ length: callers }, () => client.newCaller()))
  let [handovers, holders, failed, isOver] = [0, 0, 0, false]
  /** @param {Take} take */
  const loop = async (take) => {
    while (!isOver) {
      const release = await take(key)
      holders += 1
      // A turn of the event loop gives a second holder the chance to show.
      await new Promise(setImmediate)
      if (holders > 1) fail(`${key} has two holders`)
      holders -= 1
      handovers += 1
      await release()
    }
  }
  const loops = takers.map((take) =>
    loop(take).catch(() => {
      failed += 1
    }),
  )
  await pause(fillMs)
  const [before, beganMs] = [handovers, performance.now()]
  await pause(measuredMs)
  const perSecond = (1_000 * (handovers - before)) / (performance.now() - beganMs)
  isOver = true
  await Promise.all(loops)
  return { callers, perSecond, failed }
}

/** @param {Server} server */
async function measure({ name, peer, addresses, checkout, version, settings }) {
  const client = await CONNECT[peer.name](addresses, checkout)
  await contend(client, 'warm', 10, { fillMs: times.warmMs, measuredMs: 0 })
  const runs = []
  for (const [i, callers] of counts.entries()) {
    console.error(`${name}: ${whole(callers)} callers`)
    runs.push(await contend(client, `lock-${i}`, callers, times))
  }
  await client.close()
  return { name, about: `${version}; ${settings}`, runs }
}

async function main() {
  if (!counts.every((count) => Number.isInteger(count) && count > 0) || !(times.measuredMs > 0)) {
    fail('--callers needs whole numbers above 0, and --seconds must be above 0')
  }
  const machine = describeMachine(tmpdir())
  /**
   * @param {string} name
   * @param {string} path
   */
  const version = (name, path) => ({ name, peer: cassio, checkout: resolve(path) })
  const etcdAdvice = await etcd.unavailable()
  const wanted = [
    version('Cassiopeia', flags.repository),
    ...(flags.checkout === undefined ? [] : [version('other version', flags.checkout)]),
    ...(etcdAdvice ? [] : [{ name: 'etcd', peer: etcd }]),
  ]
  /** @type {Awaited<ReturnType<typeof measure>>[]} */
  const systems = []
  for (const system of wanted) {
    systems.push(
      await withServers([{ ...system, nodes: 3 }], (/** @type {Server[]} */ [server]) =>
        measure(server),
      ),
    )
  }
  const rows = counts.flatMap((callers, i) =>
    systems.map(({ name, runs: { [i]: run } }) => [
      `${whole(callers)}: ${name}`,
      number(run.perSecond),
      whole(run.failed),
    ]),
  )
  const parts = [
    '# Handovers of one lock',
    `\`npm run bench -- locks\`. ${machineLine(machine)}.`,
    `Three nodes, and all callers in one process. Each figure covers ${times.measuredMs / 1_000} s.`,
    [
      ...systems.map(({ name, about }) => `- ${name}: ${about}.`),
      ...(etcdAdvice ? [`- etcd is not installed: ${etcdAdvice}`] : []),
    ].join('\n'),
    table(['callers', 'handovers a second', 'failed callers'], rows),
  ]
  printReport(flags, `${parts.join('\n\n')}\n`, { machine, times, systems })
}

main().catch(fail)
