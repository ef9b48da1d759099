/**
 * What each shortcut gains: the same work on two clusters, of which one has it switched off.
 *
 *   npm run bench -- shortcuts [--small] [--only PART_OF_A_NAME,…] [--rounds 11]
 *     [--round-ms 500] [--out bench/results/shortcuts] [--json]
 *
 * `--out` replaces the rows that were measured, and keeps the other rows of that report. A busy
 * machine needs longer rounds. The warm-up takes six of them.
 */
const { existsSync, readFileSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { parseArgs } = require('node:util')
const { describeMachine } = require('../../common/machine')
const { spreadOf } = require('../../common/spread')
const { writeResults } = require('../../common/write-results')
const { markdownOf, merged, rowOf } = require('./report')
const { Side } = require('./side')
const { WORKLOADS } = require('./workloads')

const { values } = parseArgs({
  options: {
    small: { type: 'boolean', default: false },
    only: { type: 'string', default: '' },
    rounds: { type: 'string' },
    'round-ms': { type: 'string', default: '500' },
    out: { type: 'string' },
    json: { type: 'boolean', default: false },
  },
})
const rounds = Number(values.rounds ?? (values.small ? 1 : 11))
const roundMs = Number(values['round-ms'])
const size = values.small
  ? { warmUpMs: 0, roundMs: 100, keys: 200 }
  : { warmUpMs: 6 * roundMs, roundMs, keys: 30_000 }

async function main() {
  const isChosen = ([name]) => values.only.split(',').some((part) => name.includes(part))
  const measured = describeRun()
  const results = []
  for (const [shortcut, workload] of Object.entries(WORKLOADS).filter(isChosen)) {
    const result = await compare(shortcut, workload)
    console.error(rowOf(result).join('; '))
    results.push({ ...result, measured })
  }
  if (values.out !== undefined) {
    const all = merged(savedResults(values.out), results)
    writeResults(values.out, markdownOf(all), jsonOf(all))
  }
  process.stdout.write(values.json ? jsonOf(results) : markdownOf(results))
}

/** Both clusters run from the start and take turns. Gains are ratios within each round. */
async function compare(shortcut, workload) {
  const sides = [new Side(undefined, size), new Side(shortcut, size)]
  try {
    const runs = await Promise.all(sides.map((side) => side.start(workload)))
    const measure = (index, ms) => sides[index].measure(runs[index], ms)
    if (size.warmUpMs > 0) for (const index of [0, 1]) await measure(index, size.warmUpMs)
    const pairs = []
    for (let round = 0; round < Math.min(rounds, workload.roundsMax ?? rounds); round += 1) {
      const pair = []
      for (const index of round % 2 === 0 ? [0, 1] : [1, 0]) {
        pair[index] = await measure(index, size.roundMs)
      }
      pairs.push(pair)
    }
    return {
      shortcut,
      workload: workload.what,
      failed: [0, 1].map((side) => pairs.reduce((sum, pair) => sum + pair[side].failed, 0)),
      rate: spreadOf(pairs.map(([on]) => on.rate)),
      rateGain: spreadOf(pairs.map(([on, off]) => on.rate / off.rate)),
      cpuGain: spreadOf(pairs.map(([on, off]) => off.cpuMicros / on.cpuMicros)),
      bytesGain: spreadOf(pairs.map(([on, off]) => off.bytes / on.bytes)),
    }
  } finally {
    await Promise.all(sides.map((side) => side.close()))
  }
}

function savedResults(path) {
  return existsSync(`${path}.json`) ? JSON.parse(readFileSync(`${path}.json`, 'utf8')).results : []
}

function jsonOf(results) {
  return `${JSON.stringify({ results }, undefined, 2)}\n`
}

function describeRun() {
  const { at, cpu, cores, node, load, commit } = describeMachine(tmpdir())
  const machine = `${cores} cores (${cpu}), Node ${node}, load ${load}`
  return `${at.slice(0, 10)}, ${commit}: up to ${rounds} rounds of ${size.roundMs} ms on ${machine}.`
}

main().catch((error) => {
  console.error(error)
  process.exitCode = 1
})
