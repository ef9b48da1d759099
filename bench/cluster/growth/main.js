/**
 * What it takes a cluster to grow, simulated without data: from 3 to 100 nodes one by one, and by
 * 30 at once. The product's own planner, rebalancer and encodings do the work; nodes report a copy
 * as soon as they are asked for it.
 *
 *   npm run bench -- growth [--partition-bits 12] [--small] [--json] [--out bench/results/growth]
 *
 * Replicas that move are counted as they do, and compared with the least that any placement must
 * move. Balance and bytes are the same in each run; times are those of this machine.
 */
const { tmpdir } = require('node:os')
const { resolve } = require('node:path')
const { parseArgs } = require('node:util')
const { describeMachine } = require('../../common/machine')
const { spreadText, table, whole } = require('../../common/markdown')
const { spreadOf } = require('../../common/spread')
const { writeResults } = require('../../common/write-results')
const { idleCosts } = require('./gossip')
const { found, grow } = require('./cluster')

const { values } = parseArgs({
  options: {
    'partition-bits': { type: 'string', default: '12' },
    small: { type: 'boolean', default: false },
    json: { type: 'boolean', default: false },
    out: { type: 'string' },
  },
})
const partitionBits = values.small ? 10 : Number(values['partition-bits'])
const last = values.small ? 8 : 100
const shown = [4, 5, 12, 25, 50, 100]
const FOUNDERS = 3
const AT_ONCE = values.small ? 4 : 30

function main() {
  const machine = describeMachine(tmpdir())
  const founded = found(FOUNDERS, partitionBits)
  const joins = []
  let map = founded
  let beforeLast = founded
  while (map.members.length < last) {
    if (map.members.length === last - AT_ONCE) beforeLast = map
    const growth = grow(map, 1)
    joins.push(growth.figures)
    map = growth.map
  }
  const atOnce = [founded, beforeLast].map((start) => grow(start, AT_ONCE).figures)
  const gossip = (values.small ? [12] : [12, 96, 200, 1_000]).map((nodes) =>
    idleCosts(nodes, partitionBits),
  )
  const report = { machine, partitionBits, joins, atOnce, gossip }
  if (values.json) console.log(JSON.stringify(report))
  else console.log(render(report))
  if (values.out === undefined) return
  writeResults(resolve(values.out), `# Growth\n\n${render(report)}\n`, JSON.stringify(report))
}

function render({ machine, joins, atOnce, gossip }) {
  const { cores, cpu, system, node, load, at, commit } = machine
  const single = joins.filter(({ nodes }) => shown.includes(nodes))
  return [
    `${cores} x ${cpu}, ${system}, Node ${node}; load ${load} at the start; ${at}, ${commit}`,
    `RF 3, 2^${partitionBits} partitions, each node of weight 1 and in a rack of its own. "Moved" is what was copied over ` +
      'the least that any placement must copy.',
    table(
      ['nodes', 'fullest', 'emptiest', 'replicas moved', 'moved'],
      [
        placed(`${FOUNDERS} to ${last}, one by one: worst, and sum`, summaryOf(joins)),
        ...atOnce.map((figures) =>
          placed(`${figures.nodes - AT_ONCE} + ${AT_ONCE} at once`, figures),
        ),
      ],
    ),
    'The cluster map: its bytes at rest and at most while data moves; how many changes that takes, when nodes report ' +
      'all that they have at once; what all of them weigh, which is what each member is sent; and how long a node ' +
      'takes to read one, apply it and encode the map for its disk, as the median (least to most).',
    table(
      ['nodes', 'at rest', 'at most', 'changes', 'bytes of all', 'largest', 'a change takes'],
      [
        ...single.map((figures) => changed(`${figures.nodes - 1} + 1`, figures)),
        ...atOnce.map((figures) =>
          changed(`${figures.nodes - AT_ONCE} + ${AT_ONCE} at once`, figures),
        ),
      ],
    ),
    'An idle node, calculated: its connections once unused links rest, and the bytes of heartbeats and pings that it ' +
      'sends in a second. All links are open for ten minutes after a start, a scan or a status.',
    table(
      ['nodes', 'map, bytes', 'connections', 'bytes a second', 'with all links open'],
      gossip.map(({ nodes, mapBytes, connections, bytes, allOpenBytes }) =>
        [nodes, mapBytes, connections, bytes, allOpenBytes].map(whole),
      ),
    ),
  ].join('\n\n')
}

function summaryOf(joins) {
  const sum = (name) => joins.reduce((total, figures) => total + figures[name], 0)
  return {
    fullest: Math.max(...joins.map(({ fullest }) => fullest)),
    emptiest: Math.min(...joins.map(({ emptiest }) => emptiest)),
    moved: sum('moved'),
    least: sum('least'),
  }
}

function placed(name, { fullest, emptiest, moved, least }) {
  const ratio = (moved / least).toFixed(4)
  return [name, fullest.toFixed(4), emptiest.toFixed(4), whole(moved), ratio]
}

function changed(name, { restBytes, mostBytes, changeBytes, changeMs }) {
  return [
    name,
    whole(restBytes),
    whole(mostBytes),
    whole(changeBytes.length),
    whole(changeBytes.reduce((total, bytes) => total + bytes, 0)),
    whole(Math.max(...changeBytes)),
    spreadText(spreadOf(changeMs), 'ms'),
  ]
}

main()
