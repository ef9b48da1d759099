/**
 * Measures what a command costs in collections of several sizes, how long the event loop pauses
 * meanwhile, and whether a queue is as fast and as small after many jobs as when it was new.
 *
 *   npm run bench -- collections [--small] [--only commands,queue] [--sizes 100,100000,1000000]
 *     [--jobs 1000000] [--nodes 1] [--rounds 5] [--repository DIRECTORY]
 *     [--out bench/results/collections] [--json]
 *
 * `--sizes 100,10000000 --jobs 10000000` tries ten million. `--repository` measures another
 * version, built in that directory. It needs Linux.
 */
const { tmpdir } = require('node:os')
const { measureCommands } = require('./commands')
const { measureQueue } = require('./queue')
const { Subject } = require('./subject')
const { describeMachine } = require('../../common/machine')
const { number, spreadText, table, whole } = require('../../common/markdown')
const { fail, machineLine, printReport, readFlags } = require('../../common/report')

const flags = readFlags({
  small: { type: 'boolean', default: false },
  only: { type: 'string', default: 'commands,queue' },
  sizes: { type: 'string' },
  jobs: { type: 'string' },
  nodes: { type: 'string', default: '1' },
  rounds: { type: 'string' },
})
const { small } = flags
const settings = {
  small,
  nodes: Number(flags.nodes),
  sizes: (flags.sizes ?? (small ? '10,1000' : '100,100000,1000000')).split(',').map(Number),
  jobs: Number(flags.jobs ?? (small ? 1_000 : 1_000_000)),
  rounds: Number(flags.rounds ?? (small ? 1 : 5)),
  /** The calls of one command in a round. */
  calls: small ? 10 : 2_000,
}
const PARTS = { commands: measureCommands, queue: measureQueue }

async function main() {
  const results = { machine: describeMachine(tmpdir()), settings }
  for (const part of flags.only.split(',')) {
    if (!Object.hasOwn(PARTS, part)) throw new Error(`There is no part '${part}': see --help`)
    results[part] = await Subject.use(settings, flags.repository, async (subject) => {
      const pauses = await subject.countPauses()
      return { rows: await PARTS[part](subject, settings), pauseMs: await pauses.longestMs() }
    })
  }
  printReport(flags, markdownOf(results), results)
}

function markdownOf({ machine, commands, queue }) {
  const { nodes, rounds, calls, sizes } = settings
  const parts = [
    '# Collections',
    machineLine(machine),
    `${nodes === 1 ? 'One node' : `${nodes} nodes`}, sync periodic. One client sends one command at ` +
      `a time. Medians of ${rounds} rounds of ${whole(calls)} calls. Times are the processor time ` +
      'of all nodes for one call.',
  ]
  if (commands !== undefined) {
    const head = ['elements', ...sizes.map(whole), 'last over first']
    const rows = commands.rows.map(({ name, micros, growth }) => [
      name,
      ...micros.map(({ median }) => `${number(median)} µs`),
      spreadText(growth),
    ])
    parts.push('## Commands', table(head, rows), pauseLine(commands))
  }
  if (queue !== undefined) {
    const head = ['jobs that have passed', 'jobs a second', 'RPUSH and LPOP', 'on disk']
    const rows = queue.rows.map(({ passed, rate, micros, diskBytes }) => [
      whole(passed),
      whole(rate.median),
      spreadText(micros, 'µs'),
      `${number(diskBytes / 1e6)} MB`,
    ])
    parts.push('## A queue', table(head, rows), pauseLine(queue))
  }
  return `${parts.join('\n\n')}\n`
}

function pauseLine({ pauseMs: { above, atMost } }) {
  const range = atMost === null ? `over ${above}` : `${above} to ${atMost}`
  return `The longest pause of an event loop, filling included, took ${range} ms.`
}

main().catch(fail)
