/**
 * The disk space of data, and what it costs. A node is filled with each kind of value in
 * `sample-values.js`. Then a time series, in which every value expires, is written to one node and to
 * three. Nothing is compacted by hand.
 *
 *   npm run bench -- disk-space [--memtables 3,6,12,25,50] [--repository DIRECTORY]... [--small]
 *     [--out bench/results/disk-space] [--json]
 *
 * It needs Linux. Each repository gets a column; the default is this one. Nodes have default
 * settings, but small memtables and short repair intervals: what matters is the size of the data in
 * memtables, and whether a value is proven before it expires.
 */
const { readFileSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { setTimeout: sleep } = require('node:timers/promises')
const { isDeepStrictEqual } = require('node:util')
const { CassioClient } = require('../../packages/client')
const { CHOICES } = require('../common/keys')
const { describeMachine } = require('../common/machine')
const { number, table } = require('../common/markdown')
const { NodeProcess } = require('../common/node-process')
const { keyOf } = require('../common/orders')
const { fail, printReport, readFlags } = require('../common/report')
const { SAMPLE_VALUES, sizeOf } = require('../common/sample-values')

const flags = readFlags({
  memtables: { type: 'string' },
  repository: { type: 'string', multiple: true, default: [resolve(__dirname, '../..')] },
  small: { type: 'boolean', default: false },
})
const sizes = (flags.memtables ?? (flags.small ? '1' : '3,6,12,25,50')).split(',').map(Number)

const MEMTABLE_BYTES = 2 ** 20
const NODE_FLAGS = ['--memory-bytes-max', '8MiB', '--sync', 'none']
const SERIES_FLAGS = ['--repair-lag-ms', '500', '--repair-interval-ms', '2000']
const BATCH = 500
const GETS = flags.small ? 100 : 10_000
/** About 12 memtables are alive at a time. */
const SERIES = flags.small
  ? { perSecond: 1_000, ttlMs: 500, writeMs: 1_000 }
  : { perSecond: 4_000, ttlMs: 12_000, writeMs: 48_000 }

const [ORDERS, JSON_TEXT, RANDOM] = ['orders as objects', 'short JSON text', 'random bytes']
const KINDS = flags.small ? [ORDERS, RANDOM] : Object.keys(SAMPLE_VALUES)

function withNodes(count, repository, more, use) {
  return NodeProcess.use(count, { flags: [...NODE_FLAGS, ...more], repository }, async (nodes) => {
    const contactPoints = nodes.map(({ address }) => address)
    const client = new CassioClient({ contactPoints, connectTimeoutMs: 60_000, timeoutMs: 60_000 })
    try {
      await Promise.all(nodes.map((node) => node.start()))
      await client.connect()
      return await use(nodes[0], client)
    } finally {
      await client.disconnect()
    }
  })
}

/** Writes keys in order, and counts their bytes. */
class Writer {
  keys = 0
  bytes = 0

  constructor(client, kind, ttlMs) {
    Object.assign(this, { client, kind, ttlMs })
  }

  write(count) {
    const writes = Array.from({ length: count }, () => {
      const [key, value] = [keyOf(this.keys), SAMPLE_VALUES[this.kind](this.keys)]
      this.keys += 1
      this.bytes += key.length + sizeOf(value)
      return this.client.set(key, value, { ttlMs: this.ttlMs })
    })
    return Promise.all(writes)
  }
}

const diskBytes = (node) => node.files().reduce((sum, { bytes }) => sum + bytes, 0)

/** Bytes written to the commit log, by flushes and by merges. */
const writtenBytes = (node) =>
  node.metrics('commit_log_bytes_total', 'flushed_bytes_total', 'merged_bytes_total')

async function untilQuiet(node) {
  for (let before; before !== diskBytes(node); await sleep(flags.small ? 100 : 1_500)) {
    before = diskBytes(node)
  }
}

/** The node's processor time for `work`, in microseconds. */
async function microsOf(node, work) {
  const before = node.usage().cpuMicros
  await work()
  return node.usage().cpuMicros - before
}

/** Fills a node to each of these sizes, and reads at the last one. */
function grow(repository, kind, memtables) {
  return withNodes(1, repository, [], async (node, client) => {
    const writer = new Writer(client, kind)
    const shares = []
    const fillMicros = await microsOf(node, async () => {
      for (const size of memtables) {
        let peak = 0
        while (writer.bytes < size * MEMTABLE_BYTES) {
          await writer.write(BATCH)
          const isNear = writer.bytes > size * MEMTABLE_BYTES * 0.5
          if (isNear) peak = Math.max(peak, diskBytes(node) / writer.bytes)
        }
        await untilQuiet(node)
        shares.push({ size, peak, quiet: diskBytes(node) / writer.bytes })
      }
    })
    const written = (await writtenBytes(node)).map((bytes) => bytes / writer.bytes)
    const { keys } = writer
    return { shares, written, setMicros: fillMicros / keys, ...(await read(node, writer)) }
  })
}

async function read(node, { client, kind, keys }) {
  const get = async (index) => {
    const value = await client.get(keyOf(index))
    const isRight = isDeepStrictEqual(value, SAMPLE_VALUES[kind](index))
    if (!isRight) throw new Error(`${keyOf(index)} has a wrong value`)
  }
  const gets = async (seed) => {
    const picks = [...CHOICES.uniform(GETS, keys, seed)]
    while (picks.length > 0) await Promise.all(picks.splice(0, 50).map(get))
  }
  await gets(1)
  const getMicros = (await microsOf(node, () => gets(2))) / GETS
  const scanMicros = await microsOf(node, async () => {
    let found = 0
    for await (const _ of client.scan()) found += 1
    if (found !== keys) throw new Error(`a scan found ${found} of ${keys} keys`)
  })
  return { getMicros, scanMicros: scanMicros / keys }
}

function series(repository, kind, count) {
  const { perSecond, ttlMs, writeMs } = SERIES
  return withNodes(count, repository, SERIES_FLAGS, async (node, client) => {
    const writer = new Writer(client, kind, ttlMs)
    const startedMs = performance.now()
    let peakBytes = 0
    for (let ms = 0; ms < writeMs; ms = performance.now() - startedMs) {
      await writer.write(Math.min(BATCH, Math.floor((ms * perSecond) / 1_000) - writer.keys))
      peakBytes = Math.max(peakBytes, diskBytes(node))
      await sleep(50)
    }
    await sleep(ttlMs * 1.25)
    const liveBytes = (writer.bytes * ttlMs) / writeMs
    const written = (await writtenBytes(node)).map((bytes) => bytes / writer.bytes)
    return { written, peak: peakBytes / liveBytes, left: diskBytes(node) / liveBytes }
  })
}

async function measure(repository) {
  const filled = {}
  for (const kind of KINDS) {
    filled[kind] = await grow(repository, kind, kind === ORDERS ? sizes : sizes.slice(-1))
  }
  // These mostly wait, and only bytes are counted.
  const [one, three, noise] = await Promise.all([
    series(repository, JSON_TEXT, 1),
    series(repository, JSON_TEXT, 3),
    series(repository, RANDOM, 1),
  ])
  const { version } = JSON.parse(readFileSync(join(repository, 'packages/cli/package.json')))
  const name = resolve(repository) === resolve(__dirname, '../..') ? 'this version' : version
  const timeSeries = { JSON: one, 'JSON, three nodes': three, random: noise }
  return { name, filled, timeSeries }
}

function markdownOf({ cpu, cores, fileSystem, node, commit, at }, results) {
  const rowsOf = (rows) => rows.map(([title, text]) => [title, ...results.map(text)])
  const section = (title, rows) => table([title, ...results.map(({ name }) => name)], rowsOf(rows))
  const parts = (written) =>
    `${number(written.reduce((a, b) => a + b))} (${written.map(number).join(' + ')})`
  const shareText = ({ quiet, peak }) => `${number(quiet)}; ${number(peak)}`
  const space = sizes.map((size, i) => [
    `${size} memtables`,
    ({ filled }) => shareText(filled[ORDERS].shares[i]),
  ])
  const kinds = KINDS.map((kind) => [kind, ({ filled }) => shareText(filled[kind].shares.at(-1))])
  const costs = [ORDERS, RANDOM].flatMap((kind) => [
    [`${kind}: bytes written for each`, ({ filled }) => parts(filled[kind].written)],
    [`${kind}: a SET, with its merges`, ({ filled }) => `${number(filled[kind].setMicros)} µs`],
    [`${kind}: a GET of a random key`, ({ filled }) => `${number(filled[kind].getMicros)} µs`],
    [`${kind}: a key of a scan`, ({ filled }) => `${number(filled[kind].scanMicros)} µs`],
  ])
  const expiring = Object.keys(results[0].timeSeries).flatMap((kind) => [
    [`${kind}: bytes written for each`, ({ timeSeries }) => parts(timeSeries[kind].written)],
    [
      `${kind}: on disk at most; afterwards`,
      ({ timeSeries }) => `${number(timeSeries[kind].peak)}; ${number(timeSeries[kind].left)}`,
    ],
  ])
  return `# Disk space

A memtable has 1 MiB, an order about 700 bytes, and other values 130 to 400. Bytes written are those of the commit log, flushes and merges. Times are the
node's processor time. \`npm run bench -- disk-space\` repeats it.

${cpu}, ${cores} cores, ${fileSystem}, Node ${node}, ${commit}, ${at}

The data directory over the size of the keys and values in it, with objects counted as JSON: once merges are quiet; and the most while the second half was written.

${section(ORDERS, space)}

${section(`${sizes.at(-1)} memtables of`, kinds)}

${section(`cost at ${sizes.at(-1)} memtables`, costs)}

A time series of ${SERIES.perSecond} keys a second, which live ${SERIES.ttlMs / 1_000} s. Disk space is given over the size of the live data. "Afterwards" is a
quarter of a life after the last key has expired.

${section('time series', expiring)}
`
}

async function main() {
  const results = []
  for (const repository of flags.repository) results.push(await measure(repository))
  const machine = describeMachine(tmpdir())
  printReport(flags, markdownOf(machine, results), { machine, results })
}

main().catch(fail)
