/**
 * The processor time that nodes need for a request, beside those of another version. Both clusters
 * run from the start and take many short turns, so this shows smaller differences than `compare`.
 *
 *   npm run bench -- versions --repository DIRECTORY [--small] [--turns 15] [--nodes 1,3]
 *     [--out bench/results/versions] [--json]
 *
 * The other version must be built in that directory. Without one, this version meets itself, which
 * shows the noise. One node gets Redis' pipelines from `redis-benchmark`, and syncs once a second.
 * Three nodes get calls from their own version's SDK, and sync each write.
 */
const { execFile } = require('node:child_process')
const { resolve } = require('node:path')
const { promisify } = require('node:util')
const { describeMachine } = require('./common/machine')
const { number, table } = require('./common/markdown')
const { NodeProcess } = require('./common/node-process')
const { fail, machineLine, printReport, readFlags } = require('./common/report')

const ROOT = resolve(__dirname, '..')
const VALUE = Buffer.alloc(100, 'v')
const IN_FLIGHT = 256
/** V8 compiles during these turns, and they write all keys. */
const WARM_TURNS = 5

const values = readFlags({
  small: { type: 'boolean', default: false },
  turns: { type: 'string', default: '15' },
  nodes: { type: 'string', default: '1,3' },
})
const keys = values.small ? 1_000 : 100_000
const repositories = [ROOT, resolve(values.repository ?? ROOT)]

/** A load has `turn(command)`, which returns its number of requests, and `close()`. */
function pipelines([{ address }]) {
  const words = `-h 127.0.0.1 -p ${address.split(':')[1]} -c 50 -P 16 -d ${VALUE.length} -q`
  return {
    async turn(command) {
      const all = `${words} -r ${keys} -n ${keys} -t ${command}`
      await promisify(execFile)('redis-benchmark', all.split(' '))
      return keys
    },
    close() {},
  }
}

async function sdk(nodes, repository) {
  const { CassioClient } = require(resolve(repository, 'packages/client'))
  const client = new CassioClient({ contactPoints: nodes.map(({ address }) => address) })
  await client.connect()
  let next = 0
  return {
    async turn(command) {
      const end = next + keys / WARM_TURNS
      const call = (key) => (command === 'set' ? client.set(key, VALUE) : client.get(key))
      const caller = async () => {
        while (next < end) await call(`key:${next++ % keys}`)
      }
      await Promise.all(Array.from({ length: IN_FLIGHT }, caller))
      return keys / WARM_TURNS
    },
    close: () => client.disconnect(),
  }
}

/** Returns the microseconds of each request, as a pair for each turn. */
async function takeTurns(clusters, loads, command) {
  const cpuOf = (nodes) => nodes.reduce((sum, node) => sum + node.usage().cpuMicros, 0)
  const turns = []
  for (let turn = 0; turn < WARM_TURNS + Number(values.turns); turn += 1) {
    const pair = []
    for (const i of [turn % 2, 1 - (turn % 2)]) {
      const before = cpuOf(clusters[i])
      const requests = await loads[i].turn(command)
      pair[i] = (cpuOf(clusters[i]) - before) / requests
    }
    turns.push(pair)
  }
  return turns.slice(WARM_TURNS)
}

function measure(count) {
  const [load, sync] = count === 1 ? [pipelines, 'periodic'] : [sdk, 'group']
  const withCluster = (repository, use) =>
    NodeProcess.use(count, { repository, flags: ['--sync', sync] }, async (nodes) => {
      await Promise.all(nodes.map((node) => node.start()))
      return use(nodes)
    })
  const compare = async (...clusters) => {
    const loads = await Promise.all(clusters.map((nodes, i) => load(nodes, repositories[i])))
    const rows = []
    for (const command of ['set', 'get']) {
      const turns = await takeTurns(clusters, loads, command)
      rows.push({ nodes: count, work: `${load.name}: ${command}`, turns })
    }
    await Promise.all(loads.map((each) => each.close()))
    return rows
  }
  return withCluster(ROOT, (ours) => withCluster(repositories[1], (other) => compare(ours, other)))
}

function quartiles(numbers) {
  const sorted = numbers.toSorted((a, b) => a - b)
  const at = (share) => number(sorted[Math.round((sorted.length - 1) * share)])
  return `${at(0.5)} (${at(0.25)} to ${at(0.75)})`
}

async function main() {
  const machine = describeMachine(ROOT)
  const versions = repositories.map((each) => require(resolve(each, 'package.json')).version)
  const rows = []
  for (const count of values.nodes.split(',')) rows.push(...(await measure(Number(count))))
  const figures = [([ours]) => ours, ([, other]) => other, ([ours, other]) => ours / other]
  const cells = ({ nodes, work, turns }) => [
    ...[work, `${nodes}`],
    ...figures.map((figure) => quartiles(turns.map(figure))),
  ]
  const parts = [
    '# Beside another version',
    `\`npm run bench -- versions --repository DIRECTORY\`. ${machineLine(machine)}.`,
    `Processor time of all nodes for a request, in µs: medians and quartiles of ${values.turns} turns.`,
    table(['work', 'nodes', ...versions, 'ratio'], rows.map(cells)),
  ]
  printReport(values, `${parts.join('\n\n')}\n`, { machine, versions, rows })
}

main().catch(fail)
