/**
 * The cost of a short range in one partition of the storage engine, beside a read of one key. The
 * keys have a common prefix of 38 bytes, as the elements of one collection have. Every read copies
 * its cells out of the store, and all blocks are in the cache.
 *
 *   npm run bench -- short-ranges [--keys 100000] [--repository DIR] [--small] [--json]
 *     [--out bench/results/short-ranges]
 *
 * A figure is the median time of batches of reads at random keys; after a write, of single reads at
 * the new key, which is the last one. --repository measures another build. One without `readRange`
 * has only the columns for a get and a scan. A wrong answer fails the run.
 */
const { mkdtempSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { describeMachine } = require('../common/machine')
const { number, table, whole } = require('../common/markdown')
const { spreadOf } = require('../common/spread')
const { fail, machineLine, printReport, readFlags } = require('../common/report')

const flags = readFlags({
  keys: { type: 'string', default: '100000' },
  small: { type: 'boolean', default: false },
})
const load = (name) => require(resolve(flags.repository, 'packages', name))
const { nodePorts } = load('env')
const { CELL_HEADER_BYTES, cellSize, copyBytes, FEATURE_LEVEL_MAX, keyHash } = load('protocol')
const { KeyValueStore, openCellStore, Visit } = load('storage')

const KEYS = flags.small ? 500 : Number(flags.keys)
/** Few, so that other processes interrupt only a minority of the batches. */
const BATCH = 20
/** Each figure is measured for this long, after as long again to warm up. */
const MEASURED_MS = flags.small ? 2 : 1_500
const PREFIX = 'collection/'.padEnd(38, 'g')
const KEY_BYTES = PREFIX.length + 8
const VALUE = Buffer.alloc(100, 'v')
/** Ranges stay this far from both ends, so that each finds all its cells. */
const MARGIN = 10

function keyOf(position) {
  const key = Buffer.allocUnsafe(KEY_BYTES).fill(0)
  key.write(PREFIX)
  key.writeUInt32BE(position, KEY_BYTES - 4)
  return key
}

const FIRST = keyOf(0)
const END = keyOf(2 ** 32 - 1)

/** Copies what it gets, as a caller that sends it on must do. */
const sink = {
  copy: Buffer.alloc(64 * 1024),
  onRead(_token, cell, at) {
    copyBytes(cell, at, at + cellSize(cell, at), this.copy, 0)
  },
  onRange(_token, page) {
    copyBytes(page.cells, 0, page.bytes, this.copy, 0)
  },
  onReadFailed: (_token, error) => fail(error),
  onRangeFailed: (_token, error) => fail(error),
}

/** A read returns a promise if it has not ended. Its first cell has the key `offset` away. */
const READS = [
  {
    name: 'get',
    read: (cells, key) => cells.readSync(key, 0, KEY_BYTES, 0, keyHash(key, 0, KEY_BYTES), sink, 0),
  },
  { name: 'range of 1', isRange: true, read: (cells, key) => range(cells, key, END, false, 1) },
  {
    name: 'backwards',
    isRange: true,
    offset: -1,
    read: (cells, key) => range(cells, FIRST, key, true, 1),
  },
  { name: 'range of 10', isRange: true, read: (cells, key) => range(cells, key, END, false, 10) },
  {
    name: 'scan of 1',
    read(cells, key) {
      const upper = Buffer.concat([key, Buffer.alloc(1)])
      return cells.scanRange({ partitions: [0], lower: key, upper }, (cell, at) => {
        sink.onRead(0, cell, at)
        return Visit.stop
      })
    },
  },
]

function range(cells, lower, upper, reverse, cellsMax) {
  const wanted = { partition: 0, lower, upper, reverse, cellsMax, bytesMax: sink.copy.length }
  if (cells.readRangeNow(wanted, sink, 0)) return undefined
  return new Promise((resolve, reject) => {
    const onRange = (token, page) => resolve(sink.onRange(token, page))
    cells.readRange(wanted, { onRange, onRangeFailed: (_token, error) => reject(error) }, 0)
  })
}

/** Writes every `step`th key from `from` on, in a scattered order. */
async function fill(store, from, step) {
  const count = Math.ceil((KEYS - from) / step)
  const positions = Array.from({ length: count }, (_, i) => from + ((i * 7_919) % count) * step)
  for (let i = 0; i < count; i += 1_000) {
    const keys = positions.slice(i, i + 1_000).map(keyOf)
    await store.batch(keys.map((key) => ({ type: 'set', key, value: VALUE })))
  }
}

const randomPositions = () =>
  Array.from({ length: BATCH }, () => MARGIN + Math.floor(Math.random() * (KEYS - 2 * MARGIN)))

/** `next` prepares a batch of reads, and returns their positions. */
const STATES = [
  { name: 'memtable', prepare: (store) => fill(store, 0, 1), next: randomPositions },
  {
    name: 'memtable, after a write',
    async prepare(store) {
      await fill(store, 0, 1)
      this.end = KEYS
    },
    async next(store) {
      this.end += 1
      await store.set(keyOf(this.end - 1), VALUE)
      return [this.end - 1]
    },
  },
  {
    name: 'one table',
    async prepare(store) {
      await fill(store, 0, 1)
      await store.flush()
    },
    next: randomPositions,
  },
  {
    name: 'three tables and memtable',
    async prepare(store) {
      for (const step of [1, 20, 30]) {
        await fill(store, 0, step)
        await store.flush()
      }
      await fill(store, 1, 10)
    },
    next: randomPositions,
  },
]

/** Loads the blocks of all tables around a key. */
function warm(cells, key) {
  return 'readRange' in cells ? range(cells, key, END, false, 1) : READS[0].read(cells, key)
}

/** @returns the microseconds of one read. */
async function measure(cells, store, state, { name, read, offset = 0 }) {
  const times = []
  const warmMs = performance.now() + MEASURED_MS
  while (times.length === 0 || performance.now() < warmMs + MEASURED_MS) {
    const positions = await state.next(store)
    const keys = positions.map(keyOf)
    const startedMs = performance.now()
    for (const key of keys) {
      const reading = read(cells, key)
      if (reading !== undefined) await reading
    }
    if (startedMs > warmMs) times.push(((performance.now() - startedMs) * 1_000) / keys.length)
    const found = sink.copy.subarray(CELL_HEADER_BYTES, CELL_HEADER_BYTES + KEY_BYTES)
    if (!found.equals(keyOf(positions.at(-1) + offset))) throw new Error(`${name}: a wrong key`)
  }
  return spreadOf(times).median
}

async function measureState(state) {
  const directory = mkdtempSync(join(tmpdir(), 'cassio-ranges-'))
  const ports = nodePorts()
  const options = { directory, sync: 'none' }
  const cells = await openCellStore(options, ports)
  await cells.raiseFeatureLevel(FEATURE_LEVEL_MAX)
  try {
    const store = new KeyValueStore(cells, { ...ports, partitionOf: () => 0, partitions: 1 })
    await state.prepare(store)
    for (let position = 0; position < KEYS; position += 1) await warm(cells, keyOf(position))
    const micros = {}
    for (const read of READS.filter(({ isRange }) => !isRange || 'readRange' in cells)) {
      micros[read.name] = await measure(cells, store, state, read)
    }
    return { state: state.name, micros }
  } finally {
    await cells.close()
    rmSync(directory, { recursive: true })
  }
}

function render({ machine, results }) {
  const head = machineLine(machine)
  const settings = `${whole(KEYS)} keys in one partition, values of ${VALUE.length} bytes; µs for a read (times a get)`
  const rows = results.map(({ state, micros }) => [
    state,
    ...READS.map(({ name }) => {
      if (micros[name] === undefined) return '–'
      const ratio = name === 'get' ? '' : ` (${(micros[name] / micros.get).toFixed(1)})`
      return `${number(micros[name])}${ratio}`
    }),
  ])
  return `${head}\n\n${settings}\n\n${table(['keys in', ...READS.map(({ name }) => name)], rows)}\n`
}

async function main() {
  const report = { machine: describeMachine(tmpdir()), results: [] }
  for (const state of STATES) report.results.push(await measureState(state))
  printReport(flags, render(report), report)
}

main().catch(fail)
