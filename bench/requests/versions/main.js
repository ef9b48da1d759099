/**
 * The processor time that nodes need for a request, beside those of another version. Both clusters
 * run from the start and take many short turns, so this shows smaller differences than `compare`.
 * The cluster that is started and warmed up first can cost a seventh more in all its turns. So give
 * an even number of `--starts`: each has new processes, and the versions take turns to be first.
 * With `--together`, both clusters share the first core and get their load at the same time, from
 * the second. A change of the machine's speed then affects both alike, but rates say nothing. It
 * needs `taskset`.
 *
 *   npm run bench -- versions --repository DIRECTORY [--small] [--turns 15] [--starts 1]
 *     [--nodes 1,3] [--only set,increment] [--together] [--out FILE] [--json]
 *
 * The other version must be built in that directory. Without one, this version meets itself, which
 * shows the noise. One node gets Redis' commands from `redis-benchmark`, and syncs once a second.
 * Three nodes get calls from their own version's SDK, and sync each write. Each work is
 * measured once its rate has stopped rising.
 */
const { execFileSync } = require('node:child_process')
const { resolve } = require('node:path')
const { threadMicros } = require('../../common/cpu-time')
const { describeMachine } = require('../../common/machine')
const { table } = require('../../common/markdown')
const { NodeProcess } = require('../../common/node-process')
const { fail, machineLine, printReport, quartiles, readFlags } = require('../../common/report')
const { untilSteady } = require('../../common/steady')
const { WORKS } = require('./works')

const ROOT = resolve(__dirname, '../../..')

const values = readFlags({
  small: { type: 'boolean', default: false },
  turns: { type: 'string', default: '15' },
  starts: { type: 'string', default: '1' },
  nodes: { type: 'string', default: '1,3' },
  together: { type: 'boolean', default: false },
  only: { type: 'string', default: '' },
})
const size = values.small ? { keys: 1_000, turnMs: 50 } : { keys: 100_000, turnMs: 1_000 }
const repositories = [ROOT, resolve(values.repository ?? ROOT)]

async function timed(nodes, load) {
  const cpuOf = () => threadMicros(nodes.map(({ child }) => child.pid))
  const [beganMs, before] = [performance.now(), cpuOf()]
  const requests = await load.turn()
  const rate = (1_000 * requests) / (performance.now() - beganMs)
  return { micros: (cpuOf() - before) / requests, rate }
}

/** `turns` has the microseconds of a request, and `rates` the requests a second, in pairs. */
async function takeTurns(work, clusters, order) {
  const loads = await Promise.all(clusters.map((each, i) => work.open(each, order[i], size)))
  const turnOf = (i) => timed(clusters[i], loads[i])
  const warmMs = [0, 0]
  if (!values.small) for (const i of [0, 1]) warmMs[i] = await untilSteady(() => turnOf(i))
  const pairs = []
  for (let turn = 0; turn < Number(values.turns); turn += 1) {
    const pair = []
    for (const i of [turn % 2, 1 - (turn % 2)]) {
      pair[i] = values.together ? turnOf(i) : await turnOf(i)
    }
    const results = await Promise.all(pair)
    pairs.push(order === repositories ? results : results.reverse())
  }
  await Promise.all(loads.map((each) => each.close()))
  const figures = (name) => pairs.map((pair) => pair.map((each) => each[name]))
  const { nodes, name } = work
  return { nodes, work: name, turns: figures('micros'), rates: figures('rate'), warmMs }
}

/** @param order `repositories`, or a reversed copy. */
function measure(count, order) {
  const flags = ['--sync', count === 1 ? 'periodic' : 'group']
  const through = values.together ? ['taskset', '-c', '0'] : []
  const withCluster = (repository, use) =>
    NodeProcess.use(count, { repository, flags }, async (nodes) => {
      await Promise.all(nodes.map((node) => node.start({ through })))
      return use(nodes)
    })
  const isChosen = ({ nodes, name }) =>
    nodes === count && values.only.split(',').some((word) => name.includes(word))
  const compare = async (...clusters) => {
    const rows = []
    for (const work of WORKS.filter(isChosen)) {
      console.error(work.name)
      rows.push(await takeTurns(work, clusters, order))
    }
    return rows
  }
  return withCluster(order[0], (first) => withCluster(order[1], (next) => compare(first, next)))
}

/** Measures with new processes several times, and joins the turns of each work. */
async function measureStarts(count) {
  const rows = await measure(count, repositories)
  for (let start = 1; start < Number(values.starts); start += 1) {
    const order = start % 2 === 0 ? repositories : repositories.toReversed()
    for (const [i, { turns, rates }] of (await measure(count, order)).entries()) {
      rows[i].turns.push(...turns)
      rows[i].rates.push(...rates)
    }
  }
  return rows
}

async function main() {
  const machine = describeMachine(ROOT)
  if (values.together) execFileSync('taskset', ['-apc', '1', `${process.pid}`])
  const versions = repositories.map((each) => require(resolve(each, 'package.json')).version)
  const rows = []
  for (const count of values.nodes.split(',')) rows.push(...(await measureStarts(Number(count))))
  const figures = [([ours]) => ours, ([, other]) => other, ([ours, other]) => ours / other]
  const cells = ({ nodes, work }, pairs) => [
    ...[work, `${nodes}`],
    ...figures.map((figure) => quartiles(pairs.map(figure))),
  ]
  const head = ['work', 'nodes', `this version, ${versions[0]}`, versions[1], 'ratio']
  const rateCells = (row) => [
    ...cells(row, row.rates),
    row.warmMs.map((ms) => Math.round(ms / 1_000)).join('; '),
  ]
  const parts = [
    '# Beside another version',
    `\`npm run bench -- versions --repository DIRECTORY${values.together ? ' --together' : ''}\`. ${machineLine(machine)}.`,
    `Processor time of all nodes for a request, in µs: medians and quartiles of ${values.starts} × ${values.turns} turns (starts × turns).`,
    table(
      head,
      rows.map((row) => cells(row, row.turns)),
    ),
  ]
  const rateParts = [
    'Requests a second, and the seconds of load until each version had that rate. A work finds the nodes as the one before has left them.',
    table([...head, 'warm after'], rows.map(rateCells)),
  ]
  if (!values.together) parts.push(...rateParts)
  printReport(values, `${parts.join('\n\n')}\n`, { machine, versions, rows })
}

main().catch(fail)
