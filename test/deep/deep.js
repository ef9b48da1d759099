/**
 * `npm run test:deep`: searches for bugs for a given time.
 *
 * `stages.js` lists the jobs, `pass.js` remembers and chooses them, `run-jobs.js` runs them, and
 * `summary.js` reports.
 */
const { randomInt } = require('node:crypto')
const fs = require('node:fs')
const { availableParallelism, tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { parseArgs } = require('node:util')
const { hashOfFiles, SOURCES } = require('../../scripts/stamp')
const { killLocalClusters } = require('./leftovers')
const { Pass } = require('./pass')
const { runJobs } = require('./run-jobs')
const { isInArea, jobsOf, ROOT, STAGES } = require('./stages')
const { formatSummary, summarize } = require('./summary')

/** A week. Timers overflow after 24 days. */
const MINUTES_MAX = 10_080
/** A change of these begins a new pass. */
const CODE = [...SOURCES, 'test', 'bench', 'examples', 'packaging', 'jest.config.js']
const NO_CODE = /^(node_modules|dist|bundle|results|.*\.(tsbuildinfo|md))$/

const HELP = `Searches for bugs for a given time. See docs/internals/testing.md.

  npm run test:deep -- [--minutes 60] [AREA...]

  --minutes N   the budget. Jobs that still run at its end are stopped
  --jobs N      jobs that run side by side. Default: the number of cores
  --restart     begin a new pass. Otherwise the last one is continued, unless the code has changed
  --out FOLDER  where the pass and the logs of failures are kept. Default: data/deep
  --only A,B    the same as the areas A B
  --json        the summary as JSON on stdout, everything else on stderr

An area is a package (storage), a folder of test (formats), the start of a test file's path
(packages/kv/test/replication), or a stage:

  full        the seeds, sizes and releases that the gate leaves out
  seeds       all random tests, with new seeds
  worlds      the gate's simulated tests, with other latencies and node ids than their seeds give
  faults      the storage engine fails at every I/O call, and every bit of its files is flipped
  planted     each planted bug must be found
  simulate, members, atomic, transactions, protocols, everything, tables, indexes, programs
              simulated clusters of each kind, with new seeds
  datacenters, or one of datacenters-members, datacenters-atomic, ...
              the same with datacenters and keyspaces
  fuzz, or one of fuzz-native, fuzz-resp, fuzz-http, fuzz-cql, fuzz-tokens,
    fuzz-disk, fuzz-dns, fuzz-backups
              a parser gets valid input with random changes
  consul      Consul's client for Go holds its locks while a node is killed
  kubernetes  the Helm chart, with Kubernetes' API server and controllers
  cql-outside drivers, tools and test suites that were written for Cassandra
  upgrade     real nodes of the last release, with all its features, are upgraded under load

Exits with 1 when the pass has a failure, and with 2 when the command line is wrong.
`

function parse(args) {
  const { values, positionals } = parseArgs({
    args,
    allowPositionals: true,
    options: {
      minutes: { type: 'string', default: '60' },
      jobs: { type: 'string', default: `${availableParallelism()}` },
      restart: { type: 'boolean' },
      out: { type: 'string', default: join(ROOT, 'data', 'deep') },
      only: { type: 'string' },
      json: { type: 'boolean' },
      help: { type: 'boolean', short: 'h' },
    },
  })
  const [minutes, slots] = [Number(values.minutes), Number(values.jobs)]
  if (!(minutes > 0 && minutes <= MINUTES_MAX)) {
    throw new Error(`--minutes must be above 0, and at most ${MINUTES_MAX}`)
  }
  if (!Number.isInteger(slots) || slots < 1) throw new Error('--jobs must be 1 or more')
  const areas = [...positionals, ...(values.only?.split(',') ?? [])]
  const allJobs = jobsOf(STAGES)
  const empty = areas.filter((area) => !allJobs.some((job) => isInArea(job, area)))
  if (empty.length > 0) throw new Error(`the search has no job in the area ${empty.join(', ')}`)
  const jobs = allJobs.filter((job) => areas.length === 0 || areas.some((it) => isInArea(job, it)))
  return { ...values, out: resolve(values.out), totalMs: minutes * 60_000, slots, jobs, allJobs }
}

function openPass(path, logs, { restart }, print) {
  const code = hashOfFiles(ROOT, CODE, NO_CODE)
  const stored = restart ? undefined : Pass.load(path)
  if (stored?.code === code) {
    print(`Continues the pass in ${path}.`)
    return stored
  }
  print(`${stored === undefined ? 'Begins' : 'The code has changed. Begins'} a pass in ${path}.`)
  // A new pass forgets failures, so their commands are shown once more.
  for (const { replays } of Object.values(stored?.records ?? {})) {
    for (const replay of replays) print(`  failed on the earlier code: ${replay}`)
  }
  fs.rmSync(logs, { recursive: true, force: true })
  return new Pass(code)
}

/** Returns the line of progress for a job. Its output is kept if the reader needs it. */
function report(job, { isFinished, ms, leftOut, replays, lines }, logs) {
  const verdict = replays.length > 0 ? 'FAILED' : isFinished ? 'passed' : 'stopped'
  const line = `${verdict.padEnd(7)} ${(ms / 1_000).toFixed(0).padStart(4)} s  ${job.id}`
  if (replays.length === 0 && leftOut === 0) return line
  const log = join(logs, `${job.id.replaceAll(/\W+/g, '-')}.log`)
  fs.mkdirSync(logs, { recursive: true })
  fs.appendFileSync(log, `${lines.join('\n')}\n`)
  return `${line}${leftOut > 0 ? ', in part' : ''}: see ${log}`
}

/** In a fixed order, short runs on changing code would always try the same jobs. */
function shuffled(jobs) {
  const keyed = jobs.map((job) => ({ job, key: randomInt(2 ** 32) }))
  return keyed.sort((a, b) => a.key - b.key).map(({ job }) => job)
}

async function search(settings) {
  const { jobs, allJobs, totalMs, slots, out, json } = settings
  const print = json ? console.error : console.log
  const [path, logs] = [join(out, 'pass.json'), join(out, 'pass-logs')]
  const pass = openPass(path, logs, settings, print)
  const interrupted = new AbortController()
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(name, () => interrupted.abort())
  const { signal } = interrupted
  // Tests that are stopped cannot remove their files.
  const directory = fs.mkdtempSync(join(tmpdir(), 'cassio-deep-'))
  const inherited = Object.entries(process.env).filter(
    ([name]) => !/^CASSIO_TEST_(SEED|AMOUNT|DEEP|WORLD)$/.test(name),
  )
  const env = { ...Object.fromEntries(inherited), TMPDIR: directory }
  const onOutcome = (job, outcome) => {
    pass.save(path)
    print(report(job, outcome, logs))
  }
  try {
    await runJobs(pass, shuffled(jobs), { totalMs, slots, cwd: ROOT, env, signal, onOutcome })
  } finally {
    killLocalClusters(directory)
    fs.rmSync(directory, { recursive: true, force: true, maxRetries: 3 })
  }
  const summary = summarize(pass, jobs, allJobs)
  print(`\n${formatSummary(summary)}`)
  if (json) console.log(JSON.stringify(summary, undefined, 2))
  if (summary.failures.length > 0) return 1
  return signal.aborted ? 130 : 0
}

async function main() {
  let settings
  try {
    settings = parse(process.argv.slice(2))
  } catch (error) {
    console.error(`${error.message}\n\n${HELP}`)
    return 2
  }
  if (!settings.help) return search(settings)
  process.stdout.write(HELP)
  return 0
}

void main().then((code) => {
  process.exitCode = code
})
