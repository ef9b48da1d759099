/**
 * Fills a queue on three nodes, lets real workers drain it, kills a node and starts it again, and
 * checks by the jobs' numbers that each was done. One run is one library on one system.
 *
 *   npm run bench -- backlog --library bullmq|celery|sidekiq [--system cassio|redis]
 *     [--jobs 1000000] [--seconds N] [--kill other|connected] [--down-seconds 60]
 *     [--workers N] [--concurrency N] [--sync periodic|group] [--out bench/results/backlog] [--json]
 *
 * `--seconds` ends the drain early: every job must then be done or still waiting. `--kill` says
 * whether the workers are connected to the node that is killed. `--workers` is the number of their
 * processes, `--concurrency` that of the jobs in each. `--out` keeps the other runs in that report.
 * CASSIO_TEST_PYTHON names a Python that has Celery, CASSIO_TEST_RUBY a Ruby that has Sidekiq.
 */
const { tmpdir } = require('node:os')
const { resolve } = require('node:path')
const { markdownOf, saveRun } = require('./report')
const { runBacklog } = require('./run')
const { describeMachine } = require('../../common/machine')
const { fail, readFlags } = require('../../common/report')
const { withServers } = require('../../peers/launch')

const LIBRARIES = {
  bullmq: require('./bullmq'),
  celery: require('./celery'),
  sidekiq: require('./sidekiq'),
}
const SYSTEMS = { cassio: require('../../peers/cassio'), redis: require('../../peers/redis') }

const flags = readFlags({
  library: { type: 'string' },
  system: { type: 'string', default: 'cassio' },
  jobs: { type: 'string', default: '1000000' },
  seconds: { type: 'string' },
  kill: { type: 'string', default: 'other' },
  'down-seconds': { type: 'string', default: '60' },
  workers: { type: 'string' },
  concurrency: { type: 'string' },
  sync: { type: 'string', default: 'periodic' },
})

function refuse(message) {
  console.error(message)
  process.exit(2)
}

function choice(name, choices) {
  if (!choices.includes(flags[name])) refuse(`--${name} takes one of: ${choices.join(', ')}`)
  return flags[name]
}

function count(name) {
  if (flags[name] === undefined) return undefined
  if (!/^[1-9]\d*$/.test(flags[name])) refuse(`--${name} takes a whole number above 0`)
  return Number(flags[name])
}

/** @returns the exit code */
async function main() {
  const library = LIBRARIES[choice('library', Object.keys(LIBRARIES))]
  const peer = SYSTEMS[choice('system', Object.keys(SYSTEMS))]
  const sync = choice('sync', ['periodic', 'group'])
  const settings = {
    jobs: count('jobs'),
    seconds: count('seconds'),
    kill: choice('kill', ['other', 'connected']),
    downSeconds: count('down-seconds'),
    workers: count('workers') ?? library.workers,
    concurrency: count('concurrency') ?? library.concurrency,
  }
  const version = await library.version()
  const lacking = version === undefined ? library.needs : await peer.unavailable()
  if (lacking !== undefined) {
    console.error(`${library.name} on ${peer.name} is left out: ${lacking}`)
    return 0
  }

  const machine = describeMachine(tmpdir())
  const wanted = { peer, nodes: 3, sync, checkout: resolve(flags.repository) }
  const run = await withServers([wanted], async ([server]) => ({
    library: library.name,
    version,
    system: peer.name,
    server: `${server.version}, ${server.settings}`,
    machine,
    ...settings,
    ...(await runBacklog(library, server, settings)),
  }))
  process.stdout.write(flags.json ? `${JSON.stringify(run, null, 2)}\n` : markdownOf([run]))
  if (flags.out !== undefined) saveRun(resolve(flags.out), run)
  if (run.missing === 0) return 0
  console.error(`${run.missing} jobs are missing, the first: ${run.firstMissing.join(', ')}`)
  return 1
}

main().then((code) => process.exit(code), fail)
