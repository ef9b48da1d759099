/**
 * Prints what a request costs three simulated nodes, as JSON. It runs in a process of its own, and
 * without V8's optimising compilers, so that allocations do not depend on what was compiled.
 *
 *   node --no-opt test/budgets/request-counts-process.js [REPOSITORY]
 */
const { existsSync } = require('node:fs')
const { resolve } = require('node:path')
const v8 = require('node:v8')

const repository = resolve(process.argv[2] ?? resolve(__dirname, '../..'))
const load = (path) => require(resolve(repository, 'packages', path))
const { CassioClient } = load('client')
const { startCluster } = load('server')
// Earlier releases have no package `kv`.
const core = existsSync(resolve(repository, 'packages/kv')) ? 'kv' : 'server'
const { Link } = load(`${core}/dist/base/transport/link`)
const { SimConnection } = load('env/dist/sim/sim-connection')

const IN_FLIGHT = 64
const REQUESTS = 3 * IN_FLIGHT
/** Background work falls into some rounds, so the median counts. */
const ROUNDS = 3
/** All of CQL, but for the loaders that a node begins with. */
const CQL_MODULE = /\/packages\/(cql\/|tables\/dist\/(?!index\.js|lazy\.js|layers\/|.*-loader\.js))/
const VALUE = 'v'.repeat(100)

const WORKS = {
  set: (client, n) => client.set(`plain ${n}`, VALUE),
  get: (client, n) => client.get(`plain ${n}`),
  increment: (client, n) => client.increment(`counter ${n}`),
  transaction: (client, n) =>
    client.transaction(async (keys) => {
      const names = [`from ${n}`, `to ${n}`]
      const [from = 0, to = 0] = await Promise.all(names.map((name) => keys.get(name)))
      keys.set(names[0], from - 1)
      keys.set(names[1], to + 1)
    }),
}

const bytesOf = (...texts) => texts.map((text) => Buffer.from(text))
const STATEMENTS = {
  insert: (cql, n) => cql.execute('INSERT INTO k.t (k, v) VALUES (?, ?)', bytesOf(`${n}`, VALUE)),
  select: (cql, n) => cql.execute('SELECT v FROM k.t WHERE k = ?', bytesOf(`${n}`)),
  condition: (cql, n) =>
    cql.execute('UPDATE k.t SET v = ? WHERE k = ? IF EXISTS', bytesOf(VALUE, `${n}`)),
}

async function connectByCql(cluster) {
  const { CqlLevel, loadClient } = load('cql')
  const [host, port] = cluster.contactPoints[0].split(':')
  const cql = await loadClient().CqlConnection.open(
    cluster.clientPorts(),
    { host, port: Number(port) },
    { level: CqlLevel.QUORUM },
  )
  await cql.query(
    "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
  )
  await cql.query('CREATE TABLE k.t (k text PRIMARY KEY, v text)')
  // The nodes take up the new keyspace at their next tick, which is no cost of a request.
  await cluster.simulation.sleep(1_500)
  return cql
}

// The maker of a promise is among the first frames.
Error.stackTraceLimit = 5

const counts = { messages: 0, socketWrites: 0, syncs: 0, timers: 0, promises: 0 }

function countCalls(target, method, name, isCounted = () => true) {
  const original = target[method]
  target[method] = function (...given) {
    if (isCounted(this, ...given)) counts[name] += 1
    return original.apply(this, given)
  }
}

/** Whether a promise that is being made belongs to a node, and not to the client or the simulator. */
function isOfNode() {
  const { prepareStackTrace } = Error
  Error.prepareStackTrace = (_, frames) => frames.map((frame) => frame.getFileName() ?? '')
  const files = new Error().stack
  Error.prepareStackTrace = prepareStackTrace
  const maker = files.find((file) => file.includes('/packages/'))
  return /\/packages\/(kv|redis|tables|server|storage)\//.test(maker ?? '')
}

async function main() {
  const cluster = await startCluster({ simulated: true, nodes: 3, seed: 1 })
  // A late message or a stalled disk makes a node seem slow, which moves work to the others.
  cluster.simulation.setLink({ tailProbability: 0 })
  for (const node of [0, 1, 2]) cluster.machine(node).disk.faults.stallProbability = 0
  await cluster.advance(10_000)
  const client = new CassioClient({
    ports: cluster.clientPorts(),
    contactPoints: cluster.contactPoints,
  })
  await cluster.run(client.connect())
  const machines = [0, 1, 2].map((node) => cluster.machine(node).ports)
  const owners = machines.map(({ timers }) => timers.incarnation)
  const file = await cluster.run(machines[0].disk.open('/counted', 'create'))
  countCalls(Object.getPrototypeOf(file), 'sync', 'syncs')
  for (const { timers } of machines) countCalls(timers, 'after', 'timers')
  for (const method of ['begin', 'send']) countCalls(Link.prototype, method, 'messages')
  const isNodes = ({ owner }, parts) => parts.length > 0 && owners.includes(owner)
  countCalls(SimConnection.prototype, 'writeAll', 'socketWrites', isNodes)

  const run = async (work, from) => {
    let next = from
    const caller = async () => {
      while (next < from + REQUESTS) await work(next++)
    }
    await cluster.run(Promise.all(Array.from({ length: IN_FLIGHT }, caller)))
    // The replicas beyond the quorum finish their part.
    await cluster.advance(20)
  }
  const costs = {}
  const heaps = []
  const heapKibOf = async (work, round) =>
    (await allocatedBy(() => run(work, (ROUNDS + round) * REQUESTS))) / 1024 / REQUESTS
  const measure = async (name, work) => {
    await run(work, 0)
    const rounds = []
    for (let round = 1; round <= ROUNDS; round += 1) {
      for (const each of Object.keys(counts)) counts[each] = 0
      const stop = v8.promiseHooks.onInit(() => {
        if (isOfNode()) counts.promises += 1
      })
      await run(work, round * REQUESTS)
      stop()
      rounds.push({ ...counts })
    }
    const medianOf = (what) => median(rounds.map((each) => each[what]))
    const counted = Object.fromEntries(Object.keys(counts).map((what) => [what, medianOf(what)]))
    heaps.push({ name, work, kibs: [await heapKibOf(work, 1)] })
    const each = Object.entries(counted).map(([what, count]) => [what, count / REQUESTS])
    costs[name] = Object.fromEntries(each)
  }
  for (const [name, work] of Object.entries(WORKS)) await measure(name, (n) => work(client, n))
  costs.cqlModules = Object.keys(require.cache).filter((path) => CQL_MODULE.test(path))
  const cql = await cluster.run(connectByCql(cluster))
  for (const [name, work] of Object.entries(STATEMENTS)) await measure(name, (n) => work(cql, n))
  // Unlike the counts, the heap differs from run to run.
  for (const { name, work, kibs } of heaps) {
    while (kibs.length < ROUNDS) kibs.push(await heapKibOf(work, kibs.length + 1))
    costs[name].heapKib = median(kibs)
  }
  console.log(JSON.stringify(costs))
  cql.close()
  await cluster.run(client.disconnect())
  await cluster.close()
}

function median(numbers) {
  return numbers.toSorted((a, b) => a - b)[numbers.length >> 1]
}

/** Includes what the client and the simulator allocate. */
async function allocatedBy(work) {
  const profiler = new v8.GCProfiler()
  profiler.start()
  const before = v8.getHeapStatistics().used_heap_size
  await work()
  const grown = v8.getHeapStatistics().used_heap_size - before
  const usedOf = ({ heapStatistics }) => heapStatistics.usedHeapSize
  const freed = profiler.stop().statistics.map((gc) => usedOf(gc.beforeGC) - usedOf(gc.afterGC))
  return freed.reduce((sum, bytes) => sum + bytes, grown)
}

void main()
