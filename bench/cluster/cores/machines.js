/** Starts three machines with lanes, and the processes that call them. */
// @ts-check
const { fork } = require('node:child_process')
const { once } = require('node:events')
const { readFileSync } = require('node:fs')
const { setTimeout: sleep } = require('node:timers/promises')
const { CassioClient } = require('@cassiopeia/client')
const { threadMicros } = require('../../common/cpu-time')
const { NodeProcess } = require('../../common/node-process')
const { stop } = require('../../common/processes')

const MACHINES = 3
const NETWORK = `127.${1 + ((process.pid >> 8) % 250)}.${process.pid % 256}`
/** These addresses are this process's own, so the ports above a machine's port are free too. */
const HOSTS = Array.from({ length: MACHINES }, (_, at) => `${NETWORK}.${at + 1}`)
const SPLIT_MAX_MS = 300_000
/** A lane that waits for a core must not count as slow or down, or reads would be sent twice. */
const PATIENCE = [
  ...['--hedge-min-ms', '5000', '--hedge-max-ms', '5000', '--resp-timeout-ms', '60000'],
  ...['--gossip-interval-ms', '1000', '--ping-interval-ms', '10000', '--silence-max-ms', '60000'],
  ...['--handshake-timeout-ms', '60000', '--anti-entropy', 'false', '--slow-request-ms', '0'],
]

/** @typedef {{ pids: number[], call: (work: string, calls: number) => Promise<unknown> }} Machines */

/** @type {(pid: number, file: string) => string} */
const ofMainThread = (pid, file) => readFileSync(`/proc/${pid}/task/${pid}/${file}`, 'latin1')

/** Returns the processor time and the write calls of an event loop. @param {number} pid */
function usageOf(pid) {
  return {
    micros: Number.parseInt(ofMainThread(pid, 'schedstat'), 10) / 1_000,
    writes: Number(/^syscw: (\d+)/m.exec(ofMainThread(pid, 'io'))?.[1]),
  }
}

/**
 * Waits up to 10 s while the lanes fill a core without calls. Their compilers have a low priority,
 * and so fall behind where lanes share cores.
 * @param {number[]} pids
 */
async function untilCompiled(pids) {
  for (let step = 0; step < 20; step++) {
    const before = threadMicros(pids)
    await sleep(500)
    if (threadMicros(pids) - before < 500_000) return
  }
}

/**
 * Waits until every lane has its share.
 * @param {CassioClient} client
 * @param {number} cores
 * @returns {Promise<string[]>} The addresses of the lanes.
 */
async function untilShared(client, cores) {
  for (const endMs = performance.now() + SPLIT_MAX_MS; performance.now() < endMs; ) {
    const [{ members }, { move }] = [await client.status(), await client.members()]
    const sharing = members.filter(({ role }) => role === 'normal')
    if (!move && sharing.length === MACHINES * cores) return members.map(({ address }) => address)
    await sleep(500)
  }
  throw new Error(`the lanes had no shares after ${SPLIT_MAX_MS / 1_000} s`)
}

/**
 * Creates the table, and returns the addresses of the lanes.
 * @param {string[]} contactPoints
 * @param {number} cores
 */
async function prepare(contactPoints, cores) {
  const client = new CassioClient({ contactPoints, timeoutMs: 60_000 })
  try {
    await client.connect()
    const lanes = await untilShared(client, cores)
    const replication = `{'class': 'SimpleStrategy', 'replication_factor': ${MACHINES}}`
    await client.cql.execute(`CREATE KEYSPACE bench WITH replication = ${replication}`)
    await client.cql.execute('CREATE TABLE bench.pairs (k text PRIMARY KEY, v text)')
    return lanes
  } finally {
    await client.disconnect()
  }
}

/**
 * @param {{ cores: number, callers: number, repository: string }} options
 * @param {(machines: Machines) => Promise<void>} use
 * @returns {Promise<void>}
 */
function withMachines({ cores, callers, repository }, use) {
  const flags = [
    ...['--cores', `${cores}`, '--spread', 'connections', '--found-immediately'],
    ...['--total-memory-bytes', `${2 * cores}GiB`, '--partition-bits', '10', ...PATIENCE],
  ]
  const options = { hosts: HOSTS, flags, repository }
  return NodeProcess.use(MACHINES, options, async (/** @type {any[]} */ nodes) => {
    await Promise.all(nodes.map((node) => node.start()))
    const machines = nodes.map(({ address }) => address)
    const lanes = await prepare(machines, cores)
    const children = Array.from({ length: callers }, (_, caller) =>
      fork(require.resolve('./works'), [JSON.stringify({ machines, lanes, caller, callers })]),
    )
    /** @type {Machines['call']} */
    const call = (work, calls) =>
      Promise.all(
        children.map(async (child) => {
          child.send({ work, calls: calls / callers })
          const [{ failure }] = await once(child, 'message')
          if (failure !== undefined) throw new Error(`${work} has failed: ${failure}`)
        }),
      )
    try {
      await use({ pids: nodes.flatMap((node) => node.servingPids()), call })
    } finally {
      await Promise.all(children.map((child) => stop(child)))
      await Promise.all(nodes.map((node) => node.stop()))
    }
  })
}

/** @type {typeof withMachines} Starts a cluster of one lane for each core, and divides the calls. */
function withSeparateClusters({ cores, ...options }, use) {
  // Each node listens for this process's exit.
  process.setMaxListeners(0)
  return withMachines({ ...options, cores: 1 }, (first) => {
    if (cores === 1) return use(first)
    return withSeparateClusters({ ...options, cores: cores - 1 }, (rest) =>
      use({
        pids: [...first.pids, ...rest.pids],
        call: (work, calls) =>
          Promise.all([first.call(work, calls / cores), rest.call(work, calls - calls / cores)]),
      }),
    )
  })
}

module.exports = {
  HOSTS,
  MACHINES,
  untilCompiled,
  untilShared,
  usageOf,
  withMachines,
  withSeparateClusters,
}
