/**
 * Latency and processor time at the rates of an ordinary service, whose calls arrive one by one:
 * half sets and half gets of 100 bytes at QUORUM, on 20,000 keys, with default settings.
 *
 *   npm run bench -- light-load [--cql] [--minutes 11] [--rates 100,1000] [--seconds 15]
 *     [--checkout OTHER_VERSION] [--store-memory 16MiB] [--small]
 *     [--out bench/results/light-load] [--json]
 *
 * Three nodes run beside three of etcd; with --cql, one beside one of Cassandra. --checkout takes
 * the peer's place. All systems stay up and take turns, also with bench/ceiling, which shows the
 * machine's own pauses. Our turns are twice as long, so that they meet more background work. Each
 * round ends with a turn without calls. It needs Linux; --small needs no peer.
 *
 * By default the keys fit into a memtable. A small --store-memory causes flushes and merges.
 */
// @ts-check
const { fork } = require('node:child_process')
const { once } = require('node:events')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { setTimeout: pause } = require('node:timers/promises')
const { threadMicros } = require('../../common/cpu-time')
const { describeMachine } = require('../../common/machine')
const { fail, printReport, readFlags } = require('../../common/report')
const { warmUp } = require('../../common/warm-up')
const cassandra = require('../../peers/cassandra')
const cassio = require('../../peers/cassio')
const ceiling = require('../../peers/ceiling')
const etcd = require('../../peers/etcd')
const { withServers } = require('../../peers/launch')
const { eventsOfNode, machineMs, sampleMachine } = require('./events')
const { figuresOf, markdownOf } = require('./report')

const WARM_WINDOWS_MAX = 24

/** @type {Record<string, any>} */
const flags = readFlags({
  cql: { type: 'boolean', default: false },
  small: { type: 'boolean', default: false },
  minutes: { type: 'string', default: '11' },
  seconds: { type: 'string', default: '15' },
  rates: { type: 'string' },
  checkout: { type: 'string' },
  'store-memory': { type: 'string' },
})
const rates = String(flags.rates ?? (flags.cql ? 100 : '100,1000'))
  .split(',')
  .map(Number)
const seconds = flags.small ? 0.3 : Number(flags.seconds)

/** `turn` and `window` are the lengths of a turn and of a window of warm-up, in `seconds`. */
function systems() {
  const common = { nodes: flags.cql ? 1 : 3, turn: 1, window: 1 / 3 }
  /** @param {string} name @param {string} path */
  const version = (name, path) => ({
    ...{ ...common, name, peer: cassio, client: flags.cql ? 'cassandra' : 'cassio' },
    checkout: resolve(path),
    nodeFlags: ['--require', join(__dirname, 'recorder.js')],
    settings: {
      ...(flags.cql && { datacenter: 'datacenter1' }),
      ...(flags['store-memory'] && { 'memory-bytes-max': flags['store-memory'] }),
    },
  })
  const peer = flags.cql
    ? { ...common, name: 'Cassandra', peer: cassandra, client: 'cassandra', window: 1 }
    : { ...common, name: 'etcd', peer: etcd, client: 'etcd' }
  return [
    { ...common, name: 'ceiling', peer: ceiling, client: 'redis', turn: 1 / 3, window: 1 / 30 },
    ...(flags.small ? [] : [flags.checkout ? version('other', flags.checkout) : peer]),
    { ...version('Cassiopeia', flags.repository), turn: 2 },
  ]
}

/** Starts a server's client, and warms both up. @param {any} server From `withServers`. */
async function prepare({ name, version, settings, client, addresses, checkout, pids, ...times }) {
  if (client === 'cassandra') await cassandra.createTable(addresses)
  const given = JSON.stringify({ client, addresses, options: { checkout } })
  const caller = fork(join(__dirname, 'caller.js'), [given])
  caller.once('exit', (code) => code !== 0 && fail(`a call to ${name} has failed`))
  /** @param {number | undefined} rate @returns {Promise<import('./report').Turn>} */
  const run = async (rate, length = times.turn) => {
    const before = threadMicros(pids)
    caller.send({ rate, seconds: seconds * length })
    const [{ done, calls }] = await once(caller, 'message')
    return { rate, calls, micros: (threadMicros(pids) - before) / done }
  }
  console.error(`warming ${name} up`)
  const window = async () => (await run(undefined, times.window)).micros
  const warmth = await warmUp(window, flags.small ? 1 : WARM_WINDOWS_MAX)
  // Lone calls take other branches than those at the peak.
  await run(1_000)
  /** @type {import('./report').Record} */
  const record = { name, about: `${version}; ${settings}`, warmth, turns: [], idlePercents: [] }
  return { record, pids, run, caller }
}

/** @param {any[]} servers Ours is the last. */
async function measure(servers) {
  const sides = []
  for (const server of servers) sides.push(await prepare(server))
  const { pids, directory } = servers.at(-1)
  const [events, startMs] = [sampleMachine(pids), machineMs()]
  const minutes = () => (machineMs() - startMs) / 60_000
  do {
    for (const rate of rates)
      for (const { record, run } of sides) record.turns.push(await run(rate))
    const rests = sides.map(async ({ record, pids }) => {
      const before = threadMicros(pids)
      await pause(1_000 * seconds)
      record.idlePercents.push((threadMicros(pids) - before) / seconds / 10_000)
    })
    await Promise.all(rests)
    console.error(`${minutes().toFixed(1)} of ${flags.minutes} minutes`)
  } while (!flags.small && minutes() < Number(flags.minutes))
  for (const { caller } of sides) caller.disconnect()
  const lists = [events]
  for (const pid of pids) lists.push(await eventsOfNode(directory, pid))
  const measured = lists.flat().filter(({ toMs }) => toMs > startMs)
  const records = sides.map(({ record }) => record)
  return { minutes: minutes(), seconds, ...figuresOf(records, rates, measured) }
}

async function main() {
  const machine = describeMachine(tmpdir())
  for (const { name, peer } of systems()) {
    const advice = await peer.unavailable()
    if (advice !== undefined) fail(`${name} cannot run: ${advice}`)
  }
  const figures = { machine, isCql: flags.cql, ...(await withServers(systems(), measure)) }
  printReport(flags, markdownOf(figures), figures)
}

main().catch(fail)
