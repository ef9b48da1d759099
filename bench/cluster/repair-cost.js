/**
 * The cost of repair for three replicas: the first one, one without changes, one after 1 % of
 * new keys, a full one, and one while keys are overwritten. Then, on a store alone, what a partial
 * digest reads after a full merge has mixed new cells into the bottom run.
 *
 *   npm run bench -- repair-cost [--keys 300000] [--overwrites 5000] [--repository DIRECTORY]
 *     [--small] [--out bench/results/repair-cost] [--json]
 *
 * It needs Linux. Bytes read include those of sockets, so under overwrites they include the writes.
 * A repair is stopped after 150 s. With --repository, the full repair and the store are left out.
 */
const { readFileSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const { setTimeout: sleep } = require('node:timers/promises')
const { CassioClient } = require('../../packages/client')
const { nodePorts } = require('../../packages/env')
const { partitionOf } = require('../../packages/placement')
const protocol = require('../../packages/protocol')
const { openCellStore } = require('../../packages/storage')
const { storedKey, Values } = require('../common/keys')
const { describeMachine } = require('../common/machine')
const { number, table, whole } = require('../common/markdown')
const { NodeProcess } = require('../common/node-process')
const { fail, machineLine, printReport, readFlags } = require('../common/report')

const flags = readFlags({
  // Without a default: another version has no full repair.
  repository: { type: 'string' },
  keys: { type: 'string' },
  overwrites: { type: 'string' },
  small: { type: 'boolean', default: false },
})
const KEYS = Number(flags.keys ?? (flags.small ? 2_000 : 300_000))
const OVERWRITES = Number(flags.overwrites ?? (flags.small ? 200 : 5_000))
const PARTITION_BITS = flags.small ? 10 : 12
const LAG_MS = flags.small ? 100 : 1_000
const LIMIT_MS = 150_000
const BATCH = 1_000
const IN_FLIGHT_MAX = 256
const values = new Values(300)
const NODE_FLAGS = [
  ...['--sync', 'none', '--anti-entropy', 'false', '--memory-bytes-max', '64MiB'],
  ...['--repair-lag-ms', String(LAG_MS), '--partition-bits', String(PARTITION_BITS)],
]

function main() {
  const { repository } = flags
  return NodeProcess.use(3, { flags: NODE_FLAGS, repository }, async (nodes, directory) => {
    await Promise.all(nodes.map((node) => node.start()))
    const repairs = await measureRepairs(nodes)
    await Promise.all(nodes.map((node) => node.stop('SIGKILL')))
    report({ repairs, merged: repository ? [] : await measureMerged(join(directory, 'store')) })
  })
}

async function measureRepairs(nodes) {
  const contactPoints = nodes.map(({ address }) => address)
  const client = new CassioClient({
    contactPoints,
    connectTimeoutMs: LIMIT_MS,
    timeoutMs: LIMIT_MS,
  })
  const results = []
  const repair = async (what, options) => {
    results.push({ what, ...(await measureRepair(nodes, client, options)) })
    process.stderr.write(`${JSON.stringify(results.at(-1))}\n`)
  }
  const write = async (from, to) => {
    for (let at = from; at < to; at += BATCH) {
      const indexes = Array.from({ length: Math.min(BATCH, to - at) }, (_, i) => at + i)
      const entries = indexes.map((index) => [storedKey(index), values.at(index)])
      await client.setMany(entries, { consistency: 'ALL' })
    }
    process.stderr.write(`${whole(to)} keys are written\n`)
    await untilQuiet(nodes)
  }
  try {
    await client.connect()
    await write(0, KEYS)
    await repair('the first')
    await repair('nothing has changed')
    await write(KEYS, Math.ceil(KEYS * 1.01))
    await repair('1 % of new keys')
    if (!flags.repository) await repair('--full', { full: true })
    const load = overwrite(client)
    await sleep(3 * LAG_MS)
    const before = load.done
    await repair('under overwrites')
    results.at(-1).overwritesPerSecond = (load.done - before) / results.at(-1).seconds
    await load.stop()
    return results
  } finally {
    await client.disconnect()
  }
}

/** Waits until repair includes all writes, and flushes and merges have ended. */
async function untilQuiet(nodes) {
  const written = () => nodes.reduce((sum, node) => sum + node.usage().writtenBytes, 0)
  for (let attempt = 0; attempt < 15; attempt += 1) {
    const before = written()
    await sleep(2 * LAG_MS)
    if (written() - before < 100_000) return
  }
}

async function measureRepair(nodes, client, options) {
  const before = await totalsOf(nodes)
  const startedMs = performance.now()
  let last = {}
  const onProgress = (progress) => {
    last = progress
  }
  const signal = AbortSignal.timeout(LIMIT_MS)
  const { verified, total } = await client
    .repair({ ...options, onProgress, signal })
    .catch((error) => {
      if (error.code !== 'CASSIO_ABORTED') throw error
      return last
    })
  const seconds = (performance.now() - startedMs) / 1_000
  const after = await totalsOf(nodes)
  const used = (name) => after[name] - before[name]
  const costs = { readBytes: used('readBytes'), flushes: used('flushes'), cpuMs: used('cpuMs') }
  return { verified, total, seconds, dataBytes: after.dataBytes, ...costs }
}

async function totalsOf(nodes) {
  const totals = { readBytes: 0, cpuMs: 0, flushes: 0, dataBytes: 0 }
  for (const node of nodes) {
    const [flushes, dataBytes] = await node.metrics('flushes_total', 'data_bytes')
    totals.readBytes += node.usage().readBytes
    totals.cpuMs += node.usage().cpuMicros / 1_000
    totals.flushes += flushes
    totals.dataBytes += dataBytes
  }
  return totals
}

/** Overwrites keys at a fixed rate, or as fast as the nodes allow if that is less. */
function overwrite(client) {
  const startedMs = performance.now()
  let isStopped = false
  let sent = 0
  let refused = 0
  const load = { done: 0 }
  const inFlight = () => sent - load.done - refused
  const onError = (error) => {
    if (error.code !== 'CASSIO_OVERLOADED') fail(error)
    refused += 1
  }
  const running = (async () => {
    while (!isStopped || inFlight() > 0) {
      const due = ((performance.now() - startedMs) * OVERWRITES) / 1_000
      for (; !isStopped && sent < due && inFlight() < IN_FLIGHT_MAX; sent += 1) {
        const index = (sent * 7_919) % KEYS
        client.set(storedKey(index), values.at(index)).then(() => (load.done += 1), onError)
      }
      await sleep(5)
    }
  })()
  load.stop = () => {
    isStopped = true
    return running
  }
  return load
}

/** Adds new cells to a proven store, merges all tables, and reads a partial digest of everything. */
async function measureMerged(directory) {
  const all = Array.from({ length: 2 ** PARTITION_BITS }, (_, partition) => partition)
  const placeOf = (hash) => partitionOf(hash, PARTITION_BITS)
  const store = await openCellStore(
    {
      directory,
      partitions: all.length,
      partitionOf: placeOf,
      sync: 'none',
    },
    nodePorts(),
  )
  const write = (index, ms) =>
    new Promise((onWritten, reject) => {
      const [key, value] = [Buffer.from(storedKey(index)), values.at(index)]
      const cell = Buffer.alloc(protocol.cellBytes(key.length, value.length))
      protocol.writeCell(cell, 0, key, value, 0, protocol.ValueKind.bytes)
      protocol.writeStamp(cell, protocol.CELL_STAMP_AT, ms, 0, Buffer.alloc(8))
      const hash = protocol.keyHash(key, 0, key.length)
      const sink = { onWritten, onWriteFailed: (_, error) => reject(error) }
      store.write(cell, 0, placeOf(hash), hash, sink, 0)
    })
  const readBytes = () => Number(/rchar: (\d+)/.exec(readFileSync('/proc/self/io', 'latin1'))[1])
  const results = []
  try {
    await store.raiseFeatureLevel(protocol.FEATURE_LEVEL_MAX)
    let keys = 0
    for (const [round, share] of [1, 0.01, 0.001].entries()) {
      for (const end = keys + Math.ceil(share * KEYS); keys < end; ) {
        const count = Math.min(BATCH, end - keys)
        await Promise.all(Array.from({ length: count }, () => write(keys++, round + 1)))
      }
      await store.compact()
      const before = readBytes()
      const limits = { cutoffMs: 9, scope: 'partial', cellsMax: 250_000, bytesMax: 256 * 1_024 }
      for (let partitions = all, afterKey; partitions.length > 0; ) {
        const provenMs = partitions.map(() => round)
        const page = await store.digestPage({ ...limits, partitions, provenMs, afterKey })
        afterKey = page.until
        partitions = partitions.slice(page.parts.length - (afterKey ? 1 : 0))
      }
      results.push({ share, readBytes: readBytes() - before, tableBytes: store.stats().tableBytes })
      process.stderr.write(`${JSON.stringify(results.at(-1))}\n`)
    }
    return results
  } finally {
    await store.close()
  }
}

function report(results) {
  const repairs = table(
    [
      'repair',
      'verified',
      'MB read',
      'over the data',
      'flushes',
      'CPU s',
      'seconds',
      'overwrites/s',
    ],
    results.repairs.map((each) => [
      each.what,
      `${whole(each.verified)} of ${whole(each.total)}`,
      number(each.readBytes / 1e6),
      number(each.readBytes / each.dataBytes),
      whole(each.flushes),
      number(each.cpuMs / 1_000),
      number(each.seconds),
      each.overwritesPerSecond === undefined ? '' : whole(each.overwritesPerSecond),
    ]),
  )
  const merged = table(
    ['new cells, after a full merge', 'MB read', 'over the tables'],
    results.merged.map(({ share, readBytes, tableBytes }) => [
      share === 1 ? 'all' : `${number(share * 100)} %`,
      number(readBytes / 1e6),
      number(readBytes / tableBytes),
    ]),
  )
  const machine = machineLine(describeMachine(tmpdir()))
  const setting = `Three nodes with ${whole(KEYS)} keys of 300 bytes each. Figures are sums over the nodes.`
  const parts = ['# The cost of repair', machine, setting, repairs]
  const markdown = `${[...parts, ...(results.merged.length > 0 ? [merged] : [])].join('\n\n')}\n`
  printReport(flags, markdown, results)
}

main().catch(fail)
