/**
 * Large clusters of whole nodes in the simulator: founding, idle traffic, connections, and how soon
 * a dead node is noticed.
 *
 *   npm run bench -- many-nodes [--nodes 3,12,96] [--only costs|suspicions]
 *                               [--repository DIR] [--json] [--out bench/results/many-nodes]
 *
 * Each cluster is also written to, scanned, asked for its status, and gets one more node. All figures
 * but processor time and memory are the same in each run. Level 1 has the gossip of 0.3.0, which takes minutes
 * to simulate for 96 nodes. 200 nodes need NODE_OPTIONS=--max-old-space-size=4096.
 */
const { tmpdir } = require('node:os')
const { describeMachine } = require('../../common/machine')
const { number, table, whole } = require('../../common/markdown')
const { fail, machineLine, printReport, readFlags } = require('../../common/report')
const { measureCosts } = require('./costs')
const { STALLS_MS, measureSuspicions } = require('./suspicions')
const { openRepository, sum } = require('./world')

const flags = readFlags({
  nodes: { type: 'string', default: '3,12,96' },
  only: { type: 'string' },
})

async function main() {
  const world = openRepository(flags.repository)
  const report = { machine: describeMachine(tmpdir()), costs: [], suspicions: [] }
  const parts = { costs: measureCosts, suspicions: measureSuspicions }
  for (const nodes of flags.nodes.split(',').map(Number)) {
    for (const [name, measure] of Object.entries(parts)) {
      if ((flags.only ?? name) === name) report[name].push(await measure(world, nodes))
    }
  }
  printReport(flags, `# Many nodes\n\n${render(report)}\n`, report)
}

function render({ machine, costs, suspicions }) {
  return [
    machineLine(machine),
    ...(costs.length === 0 ? [] : renderCosts(costs)),
    ...(suspicions.length === 0 ? [] : renderSuspicions(suspicions)),
  ].join('\n\n')
}

function renderCosts(costs) {
  return [
    'Founding with default settings, until all nodes use each other. Processor time is that of all nodes and the simulator.',
    table(
      ['nodes', 'processor, s', 'virtual ms', 'FOUNDING messages', 'feature level', 'map, bytes'],
      costs.map(({ nodes, founding }) => [
        `${nodes}`,
        number(founding.cpuSeconds),
        ...[founding.virtualMs, founding.messages, founding.featureLevel].map(whole),
        whole(founding.mapBytes),
      ]),
    ),
    'An idle node, once its unused links rest: what it sends in a second, in all messages and frames, without the headers ' +
      'of TCP and TLS. "While comparing" is the most of any node in 5 s, during the comparison of replicas that follows the ' +
      'start and is repeated every ten minutes. MiB are heap and buffers, with the simulated disk and network. ' +
      'The last column is the time until all nodes have noticed a process that was killed.',
    table(
      [
        'nodes',
        'bytes',
        'busiest node',
        'while comparing',
        'messages',
        'of them gossip',
        'connections',
        'MiB',
        'killed, ms',
      ],
      costs.map(({ nodes, idle, killedMs }) => [
        `${nodes}`,
        whole(idle.meanBytes),
        whole(idle.mostBytes),
        whole(idle.peakBytes),
        number(sum(Object.values(idle.messages))),
        number(idle.messages.GOSSIP),
        whole(idle.connections),
        number(idle.memoryBytes / 2 ** 20),
        whole(killedMs),
      ]),
    ),
  ]
}

function renderSuspicions(suspicions) {
  const stalls = STALLS_MS.slice(0, -1).map((ms) => `stall of ${ms / 1_000} s`)
  return [
    'A node hangs with its connections open: when the others suspect it, and what share of them does if it returns in time.',
    table(
      ['nodes', 'mean, ms', 'last, ms', ...stalls],
      suspicions.map(({ nodes, meanMs, lastMs, falseShares }) => [
        `${nodes}`,
        whole(meanMs),
        whole(lastMs),
        ...falseShares.map((share) => `${(100 * share).toFixed(1)} %`),
      ]),
    ),
  ]
}

main().catch(fail)
