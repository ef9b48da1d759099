/**
 * Cuts of three nodes: the processor time to read a full one and an increment, and how long writes
 * are held while clients write as fast as they can.
 *
 *   npm run bench -- cuts [--megabytes 300] [--value-bytes 1000] [--seconds 20]
 *     [--small] [--out bench/results/cuts] [--json]
 *
 * It needs Linux. A GB is one of keys and values. The reader compresses and stores nothing.
 */
const { setTimeout: sleep } = require('node:timers/promises')
const { takeCut } = require('../../packages/backup')
const { CassioClient } = require('../../packages/client')
const { nodePorts } = require('../../packages/env')
const { storedKey, Values } = require('../common/keys')
const { describeMachine } = require('../common/machine')
const { number, table, whole } = require('../common/markdown')
const { NodeProcess } = require('../common/node-process')
const { fail, machineLine, printReport, readFlags } = require('../common/report')

const flags = readFlags({
  megabytes: { type: 'string' },
  'value-bytes': { type: 'string', default: '1000' },
  seconds: { type: 'string' },
  small: { type: 'boolean', default: false },
})
const VALUE_BYTES = Number(flags['value-bytes'])
const DATA_BYTES = Number(flags.megabytes ?? (flags.small ? 1 : 300)) * 1e6
const KEYS = Math.ceil(DATA_BYTES / (VALUE_BYTES + storedKey(0).length))
const LOAD_MS = Number(flags.seconds ?? (flags.small ? 0.6 : 20)) * 1_000
const LAG_MS = flags.small ? 100 : 1_000
const WRITERS = 64
const CUT_EVERY_MS = 200
const BATCH = 1_000
const NODE_FLAGS = ['--anti-entropy', 'false', '--repair-lag-ms', String(LAG_MS)]
if (flags.small) NODE_FLAGS.push('--partition-bits', '10')
const ports = nodePorts()
const values = new Values(VALUE_BYTES)

function main() {
  return NodeProcess.use(3, { flags: NODE_FLAGS }, async (nodes) => {
    await Promise.all(nodes.map((node) => node.start()))
    const contactPoints = nodes.map(({ address }) => address)
    const [client, runner] = [0, 1].map(
      () => new CassioClient({ contactPoints, timeoutMs: 30_000 }),
    )
    try {
      await Promise.all([client.connect(), runner.connect()])
      await write(client, KEYS)
      await sleep(LAG_MS + 100)
      await client.repair()
      const full = await read(nodes, runner, undefined)
      await write(client, Math.ceil(KEYS / 100))
      const increment = await read(nodes, runner, full.next)
      const reads = [full, increment].map(({ next: _, ...figures }) => figures)
      report({ reads, loads: [await load(client, undefined), await load(client, runner)] })
    } finally {
      await Promise.all([client.disconnect(), runner.disconnect()])
    }
  })
}

async function write(client, count) {
  for (let at = 0; at < count; at += BATCH) {
    const indexes = Array.from({ length: Math.min(BATCH, count - at) }, (_, i) => at + i)
    await client.setMany(indexes.map((index) => [storedKey(index), values.at(index)]))
  }
}

async function read(nodes, runner, since) {
  const nodesMicros = () => nodes.reduce((sum, node) => sum + node.usage().cpuMicros, 0)
  const before = { nodes: nodesMicros(), own: process.cpuUsage() }
  const cut = await takeCut(runner, ports, { since, keepsTombstonesFor: 'bench' })
  if (cut.fullBecause !== undefined) fail(new Error(cut.fullBecause))
  let bytes = 0
  for await (const { cells } of cut.records()) bytes += cells.length
  for await (const { cells } of cut.cells()) bytes += cells.length
  await cut.close()
  const { user, system } = process.cpuUsage(before.own)
  const secondsPerGb = (micros) => micros / 1e6 / (DATA_BYTES / 1e9)
  return {
    what: since === undefined ? 'full' : 'after 1 % of changes',
    next: cut.next,
    bytes,
    nodesSecondsPerGb: secondsPerGb(nodesMicros() - before.nodes),
    readerSecondsPerGb: secondsPerGb(user + system),
  }
}

/** Any failed write ends the benchmark. @param runner Takes the cuts; undefined for none. */
async function load(client, runner) {
  const endMs = performance.now() + LOAD_MS / 2
  const latencies = []
  const holds = []
  let repeats = 0
  const writer = async (first) => {
    for (let index = first; performance.now() < endMs; index += WRITERS) {
      const begunMs = performance.now()
      await client.set(storedKey(index % KEYS), values.at(index))
      latencies.push(performance.now() - begunMs)
    }
  }
  // `takeCut` draws one number for each pause between two attempts.
  const unit = () => {
    repeats += 1
    return Math.random()
  }
  const cutter = async () => {
    while (runner !== undefined && performance.now() < endMs) {
      const cut = await takeCut(runner, { timers: ports.timers, random: { unit } })
      holds.push(cut.heldMs)
      await cut.close()
      await sleep(CUT_EVERY_MS)
    }
  }
  await Promise.all([cutter(), ...Array.from({ length: WRITERS }, (_, i) => writer(i))])
  return {
    cuts: holds.length,
    repeats,
    heldMedianMs: quantile(holds, 0.5),
    heldMaxMs: quantile(holds, 1),
    writesPerSecond: latencies.length / (LOAD_MS / 2_000),
    p99Ms: quantile(latencies, 0.99),
    maxMs: quantile(latencies, 1),
  }
}

function quantile(samples, share) {
  return samples.sort((a, b) => a - b)[Math.floor((samples.length - 1) * share)] ?? 0
}

function report({ reads, loads }) {
  const machine = describeMachine()
  const lines = [
    '# Cuts',
    machineLine(machine),
    `Three nodes and replicas, ${whole(KEYS)} values of ${whole(VALUE_BYTES)} bytes.`,
    table(
      ['cut', 'bytes of cells', 'nodes, s per GB', 'reader, s per GB'],
      reads.map(({ what, bytes, nodesSecondsPerGb, readerSecondsPerGb }) => [
        what,
        whole(bytes),
        number(nodesSecondsPerGb, 1),
        number(readerSecondsPerGb, 1),
      ]),
    ),
    `${WRITERS} writes in flight, without and with cuts. Times are in ms.`,
    table(
      ['cuts', 'repeated', 'median hold', 'longest hold', 'writes a second', 'p99', 'slowest'],
      loads.map((each) => Object.values(each).map((figure) => whole(figure))),
    ),
  ]
  printReport(flags, `${lines.join('\n\n')}\n`, { machine, keys: KEYS, reads, loads })
}

main().catch(fail)
