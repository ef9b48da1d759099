/**
 * Keys by HTTP beside etcd's gateway, three nodes each with every write synced, and the time from a
 * write to its watchers. It needs wrk and etcd.
 *
 *   npm run bench -- http [--rounds 5] [--seconds 3] [--directory DIR] [--out FILE] [--small]
 */
const { mkdtempSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { parseArgs } = require('node:util')
const { describeMachine } = require('../../common/machine')
const { number, spreadText, table } = require('../../common/markdown')
const { spreadOf } = require('../../common/spread')
const { writeResults } = require('../../common/write-results')
const { fill, load, unavailable } = require('./load')
const { delaysOf } = require('./watchers')
const { killAll } = require('../../peers/launch')

const NODES = 3
const SYSTEMS = ['cassio', 'etcd']
const WORK = ['set', 'get']
const WATCHES = [
  { watchers: 1, writes: 2_000, perSecond: 200 },
  { watchers: 1_000, writes: 100, perSecond: 10 },
]

const { values: flags } = parseArgs({
  options: {
    rounds: { type: 'string', default: '5' },
    seconds: { type: 'string', default: '3' },
    directory: { type: 'string', default: tmpdir() },
    out: { type: 'string' },
    small: { type: 'boolean', default: false },
  },
})

async function main() {
  const missing = await unavailable()
  if (missing !== undefined) throw new Error(`something is missing: ${missing}`)
  const rounds = flags.small ? 1 : Number(flags.rounds)
  const seconds = flags.small ? 1 : Number(flags.seconds)
  const machine = describeMachine(flags.directory)
  const figures = new Map()
  const settings = new Map()
  for (let round = 0; round < rounds; round += 1) {
    // Nobody is always the first.
    for (const system of round % 2 === 0 ? SYSTEMS : [...SYSTEMS].reverse()) {
      await withNodes(system, async (running, directory) => {
        settings.set(system, `${running.version}, ${running.settings}`)
        await fill(system, running.addresses[0])
        for (const what of WORK) {
          const found = await load(system, what, running.addresses[0], { seconds, directory })
          const name = `${what} ${system}`
          figures.set(name, [...(figures.get(name) ?? []), found])
          console.error(`round ${round + 1} of ${rounds}: ${name}: ${number(found.perSecond)}/s`)
        }
      })
    }
  }
  const delays = []
  for (const wanted of WATCHES) {
    const size = flags.small
      ? { ...wanted, watchers: Math.min(wanted.watchers, 50), writes: 20 }
      : wanted
    await withNodes('cassio', async ({ addresses }) => {
      delays.push([size, await delaysOf({ ...size, addresses })])
    })
  }
  const markdown = render(machine, { rounds, seconds }, settings, figures, delays)
  const json = `${JSON.stringify({ machine, figures: [...figures], delays: delays.map(summaryOf) }, null, 2)}\n`
  if (flags.out !== undefined) writeResults(resolve(flags.out), markdown, json)
  process.stdout.write(markdown)
}

async function withNodes(system, run) {
  const directory = mkdtempSync(join(flags.directory, 'cassio-http-'))
  try {
    const running = await require(`../../peers/${system}`).start({ nodes: NODES, directory })
    try {
      await run(running, directory)
    } finally {
      await running.stop()
    }
  } finally {
    rmSync(directory, { recursive: true, force: true })
  }
}

function summaryOf([{ watchers, writes, perSecond }, delays]) {
  const at = (share) => delays[Math.min(delays.length - 1, Math.floor(delays.length * share))]
  return { watchers, writes, perSecond, p50: at(0.5), p99: at(0.99), most: delays.at(-1) }
}

function render(machine, { rounds, seconds }, settings, figures, delays) {
  const { cores, cpu, memoryGib, system, node, load: busy, at, commit } = machine
  const of = (name, field) => spreadOf(figures.get(name).map((each) => each[field]))
  const ratio = (what) => {
    const [ours, theirs] = SYSTEMS.map((each) => figures.get(`${what} ${each}`))
    return spreadOf(ours.map(({ perSecond }, i) => perSecond / theirs[i].perSecond))
  }
  const rows = WORK.map((what) => [
    what,
    spreadText(ratio(what)),
    ...SYSTEMS.map((each) => spreadText(of(`${what} ${each}`, 'perSecond'), '/s')),
    ...SYSTEMS.map((each) =>
      ['p50', 'p99'].map((field) => number(of(`${what} ${each}`, field).median)).join(', '),
    ),
  ])
  const heard = delays
    .map(summaryOf)
    .map(({ watchers, perSecond, p50, p99, most }) => [
      `${number(watchers)}, ${perSecond} writes a second`,
      ...[p50, p99, most].map(number),
    ])
  return `# HTTP

${cores} x ${cpu}, ${memoryGib} GiB, ${system}, Node ${node}; load ${busy} at the start; ${at}, ${commit}

Medians of ${rounds} rounds (least to most), ${seconds} s each, by wrk: 50 connections to one of three nodes, 10,000 keys, values of 100 bytes.

${[...settings].map(([name, text]) => `- ${name}: ${text}`).join('\n')}

${table(['', 'cassio over etcd', 'cassio', 'etcd', 'cassio: p50, p99 in ms', 'etcd: p50, p99 in ms'], rows)}

## Watches

From the call of \`client.set\` to the change in \`GET /v1/watch\`, in ms. Watchers are spread over the three nodes, and all of them are one process.

${table(['watchers', 'p50', 'p99', 'most'], heard)}
`
}

main().catch((error) => {
  killAll()
  console.error(error)
  process.exitCode = 1
})
