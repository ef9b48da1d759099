/**
 * Tells a filling cache from a leak. Both raise a node's resident memory, but a cache is counted in
 * one of the node's budgets. So these count as leaks:
 *
 * - growth of the heap and buffers that survive a collection, beyond what the budgets hold;
 * - growth of resident memory beyond the budgets, which covers other threads and native code;
 * - growth of a budget that holds only work in progress;
 * - a budget above its share of the node's memory.
 */
const { existsSync, readFileSync, rmSync } = require('node:fs')
const { setTimeout: sleep } = require('node:timers/promises')
const { reportPath } = require('./heap-probe')
const { LIMITS } = require('./trends')

const MIB = 2 ** 20
/** The budgets that keep data until they are full. */
const CACHES = ['store', 'scripts', 'watchJournal']
/** The budgets that lie mostly in WebAssembly's memory, which is neither heap nor buffer. */
const IN_WEBASSEMBLY = ['scripts', 'sqlTables']
const PROBE_MS_MAX = 30_000

/** The environment of a node for `collectedMemoryOf`. */
const PROBE_ENV = {
  NODE_OPTIONS: `${process.env.NODE_OPTIONS ?? ''} --require "${require.resolve('./heap-probe')}"`,
}

/** @typedef {{ name: string, bytes: number, bytesMax: number }} Budget */
/** @typedef {{ share: number, amount: number, isCache?: boolean, max?: number }} Limit */
/** @typedef {[name: string, value: number, limit?: Limit]} Figure */
/** @typedef {InstanceType<typeof import('../../common/node-process').NodeProcess>} NodeProcess */

/** @param {number[]} numbers */
const sum = (numbers) => numbers.reduce((total, each) => total + each, 0)
/** @param {Budget[]} budgets */
const usedBy = (budgets) => sum(budgets.map(({ bytes }) => bytes))

/**
 * Makes a process collect its garbage, and returns its `process.memoryUsage()`.
 * @param {{ pid: number }} target
 * @returns {Promise<Record<string, number>>}
 */
async function collectedMemoryOf({ pid }) {
  const path = reportPath(pid)
  rmSync(path, { force: true })
  process.kill(pid, 'SIGUSR2')
  for (let waitedMs = 0; waitedMs < PROBE_MS_MAX; waitedMs += 20) {
    await sleep(20)
    const text = existsSync(path) ? readFileSync(path, 'utf8') : ''
    if (!text.endsWith('}')) continue
    rmSync(path)
    return JSON.parse(text)
  }
  throw new Error(`the process ${pid} has not reported its memory`)
}

/**
 * Returns `{ name, bytes, bytesMax }` for each budget in a node's metrics, over all its lanes.
 * @param {string} metrics
 * @returns {Budget[]}
 */
function budgetsIn(metrics) {
  /** @param {string} name */
  const byLabel = (name) => {
    const line = new RegExp(`^cassiopeia_${name}{.*?\\b(?!lane=)\\w+="(\\w+)".*} (.*)`, 'gm')
    /** @type {Record<string, number>} */
    const totals = {}
    for (const [, label, value] of metrics.matchAll(line)) {
      totals[label] = (totals[label] ?? 0) + Number(value)
    }
    return totals
  }
  const shares = byLabel('memory_share_bytes')
  // Releases up to 0.5.0 report only the store's use.
  const store = sum(Object.values(byLabel('memory_bytes')))
  const used = Object.entries({ store, ...byLabel('memory_used_bytes') })
  return used.map(([name, bytes]) => ({ name, bytes, bytesMax: shares[name] }))
}

/**
 * Returns `[name, MiB, limit]` for each figure of one process. The limit is optional.
 * @param {Record<string, number>} usage
 * @param {Budget[]} budgets
 * @returns {Figure[]}
 */
function figuresOfMemory({ rss, heapUsed, arrayBuffers }, budgets) {
  const counted = usedBy(budgets.filter(({ name }) => !IN_WEBASSEMBLY.includes(name)))
  /** @type {Figure[]} */
  const figures = [
    ['heap after a collection', heapUsed],
    ['buffers after a collection', arrayBuffers],
    ['heap and buffers outside the budgets', heapUsed + arrayBuffers - counted, LIMITS.heap],
    ['memory outside the budgets', rss - usedBy(budgets), LIMITS.memory],
    ...budgets.map(
      /** @returns {Figure} */ ({ name, bytes, bytesMax }) => [
        `budget ${name}`,
        bytes,
        { ...LIMITS.budget, isCache: CACHES.includes(name), max: bytesMax / MIB },
      ],
    ),
  ]
  return figures.map(([name, bytes, limit]) => [`${name}, MiB`, bytes / MIB, limit])
}

/**
 * Measures the node that never restarts in detail, and the resident memory of the others.
 * @param {NodeProcess} lasting
 * @param {NodeProcess[]} others
 * @returns {Promise<Figure[]>}
 */
async function measureMemory(lasting, others) {
  /** @param {NodeProcess} node */
  const budgetsOf = async (node) => budgetsIn(await node.metricsText())
  const outside = await Promise.all(
    others.map(async (node) => node.usage().residentBytes - usedBy(await budgetsOf(node))),
  )
  const pids = /** @type {number[]} */ (lasting.servingPids())
  const lanes = await Promise.all(pids.map((pid) => collectedMemoryOf({ pid })))
  const totals = Object.keys(lanes[0]).map((name) => [name, sum(lanes.map((lane) => lane[name]))])
  return [
    ...figuresOfMemory(Object.fromEntries(totals), await budgetsOf(lasting)),
    ['larger other node outside its budgets, MiB', Math.max(...outside) / MIB, LIMITS.memory],
  ]
}

module.exports = { budgetsIn, collectedMemoryOf, figuresOfMemory, measureMemory, PROBE_ENV }
