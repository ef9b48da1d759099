/**
 * What it costs the processors to take cells that move to a node, and to make sure that none is
 * missing. Real stores, without sockets.
 *
 *   npm run bench -- moved-cells [--cells 30000] [--value-bytes 1024]
 *     [--out bench/results/moved-cells] [--json]
 */
const { mkdtempSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { parseArgs } = require('node:util')
const { nodePorts } = require('../../packages/env')
const { partitionOf } = require('../../packages/placement')
const protocol = require('../../packages/protocol')
const { openCellStore } = require('../../packages/storage')
const { Counters } = require('../../packages/server/dist/base/common/counters')
const { RepairCutoffs } = require('../../packages/server/dist/replication/replica/repair-cutoffs')
const {
  LocalRepairPeer,
} = require('../../packages/server/dist/replication/repair/local-repair-peer')
const { RepairSession } = require('../../packages/server/dist/replication/repair/repair-session')
const { LocalReplica } = require('../../packages/server/dist/replication/replica/local-replica')
const { describeMachine } = require('../common/machine')
const { number, table, whole } = require('../common/markdown')
const { writeResults } = require('../common/write-results')

const { values } = parseArgs({
  options: {
    cells: { type: 'string', default: '30000' },
    'value-bytes': { type: 'string', default: '1024' },
    out: { type: 'string' },
    json: { type: 'boolean', default: false },
  },
})
const count = Number(values.cells)
const valueBytes = Number(values['value-bytes'])

const BITS = 10
/** The cells lie in these alone, as many to each as on large nodes. */
const PARTITIONS = Array.from({ length: 128 }, (_, partition) => partition)
const REPLICAS = 4
const TAG = protocol.nodeTag('00000000-0000-4000-8000-000000000000')
const FIRST_MS = 1e12

async function main() {
  const directory = mkdtempSync(join(tmpdir(), 'cassio-bench-'))
  try {
    report(await measure(directory))
  } finally {
    rmSync(directory, { recursive: true, force: true })
  }
}

async function measure(directory) {
  const moved = makeCells()
  const nodes = []
  for (let i = 0; i <= REPLICAS; i += 1) nodes.push(await openNode(join(directory, `${i}`)))
  const [first, second, ...others] = nodes
  const one = ({ peer }) =>
    each(moved, (partition, cells) => peer.apply({ epoch: 1, partition, cells }))
  const bulk = ({ peer }) =>
    each(moved, (partition, cells) => peer.applyAll(partition, Buffer.concat(cells)))
  // One newer cell in a table is enough: every older one has to be looked for there.
  for (const { peer, store } of nodes) {
    await peer.applyAll(PARTITIONS[0], cellOf(moved.get(PARTITIONS[0])[0].key, 2 * FIRST_MS))
    await store.flush()
  }
  // The compiler has seen both ways before they count.
  await one(others.at(-1))
  await bulk(others[0])
  await bulk(others[1])
  const written = {
    oneByOne: await micros(() => one(first)),
    inBulk: await micros(() => bulk(second)),
  }
  for (const { store } of nodes) await store.flush()
  const compare = () => compareAll(nodes.slice(0, REPLICAS))
  await compare()
  const compared = { byKeys: await micros(compare) }
  for (const { store } of nodes) await store.close()
  return { written, compared }
}

function makeCells() {
  const cells = new Map(PARTITIONS.map((partition) => [partition, []]))
  for (let i = 0, made = 0; made < count; i += 1) {
    const key = Buffer.from(`key:${i}`)
    const mine = cells.get(partitionOf(protocol.keyHash(key, 0, key.length), BITS))
    if (mine === undefined) continue
    mine.push({ key, cell: cellOf(key, FIRST_MS + i) })
    made += 1
  }
  for (const mine of cells.values()) mine.sort((a, b) => Buffer.compare(a.key, b.key))
  return cells
}

function cellOf(key, ms) {
  const cell = Buffer.alloc(protocol.cellBytes(key.length, valueBytes))
  protocol.writeCell(cell, 0, key, Buffer.alloc(valueBytes, 7), 0, protocol.ValueKind.bytes)
  protocol.writeStamp(cell, protocol.CELL_STAMP_AT, ms, 0, TAG)
  return cell
}

async function each(moved, write) {
  for (const [partition, mine] of moved) {
    await write(
      partition,
      mine.map(({ cell }) => cell),
    )
  }
}

async function openNode(directory) {
  const sizes = { partitions: 2 ** BITS, partitionOf: (hash) => partitionOf(hash, BITS) }
  const store = await openCellStore({ directory, sync: 'periodic', ...sizes }, nodePorts())
  const counters = new Counters()
  const local = new LocalReplica(store, new RepairCutoffs(2 ** BITS), counters, undefined)
  const stamper = { isTooFarAhead: () => false, observe: () => {} }
  const peer = new LocalRepairPeer({ store, local, stamper, counters, partitionBits: BITS })
  return { store, peer }
}

async function compareAll([own, ...nodes]) {
  const others = nodes.map(({ peer }, i) => ({ name: `${i}`, peer }))
  const plan = {
    epoch: 1,
    partitions: PARTITIONS,
    others: PARTITIONS.map(() => others),
    complete: false,
    cutoffMs: 2 ** 48 - 2,
    isMove: true,
  }
  const watch = { onDiffered: () => {}, onCopied: () => {} }
  const outcomes = await new RepairSession({ name: 'own', peer: own.peer }, plan, watch).run()
  if (outcomes.some(({ state }) => state !== 'compared')) throw new Error('not all was compared')
}

/** @returns what all threads have worked, in microseconds for each cell. */
async function micros(work) {
  const before = process.cpuUsage()
  await work()
  const { user, system } = process.cpuUsage(before)
  return (user + system) / count
}

function report(results) {
  const machine = describeMachine(tmpdir())
  const json = `${JSON.stringify({ machine, cells: count, valueBytes, ...results }, undefined, 2)}\n`
  if (values.out !== undefined) {
    writeResults(resolve(values.out), markdownOf(machine, results), json)
  }
  process.stdout.write(values.json ? json : markdownOf(machine, results))
}

function markdownOf({ cpu, cores, node, commit, at, load }, { written, compared }) {
  const us = (value) => `${number(value)} µs`
  const rows = [
    ['written one by one', us(written.oneByOne)],
    ['written in bulk, as a move does', us(written.inBulk)],
    [`compared by ${REPLICAS} replicas`, us(compared.byKeys)],
  ]
  return `# Cells that move

Processor time of all threads for each of ${whole(count)} cells with values of ${valueBytes} bytes, without the network.
\`npm run bench -- moved-cells\` repeats it.

${cpu}, ${cores} cores, Node ${node}, ${commit}, ${at}, load ${load}

${table(['', 'time'], rows)}
`
}

main().catch((error) => {
  console.error(error)
  process.exitCode = 1
})
