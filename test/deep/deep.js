/** `npm run test:deep`: searches for bugs for a given time. */
const { mkdtempSync, rmSync } = require('node:fs')
const { availableParallelism, tmpdir } = require('node:os')
const { join } = require('node:path')
const { parseArgs } = require('node:util')
const { runStages } = require('./run-stages')
const { ROOT, STAGES } = require('./stages')

const NAMES = STAGES.map(({ name }) => name)
/** A week. Timers overflow after 24 days. */
const MINUTES_MAX = 10_080

const HELP = `Searches for bugs for a given time. See docs/internals/testing.md.

  npm run test:deep -- [--minutes 60] [--jobs N] [--only STAGE,STAGE]

  faults     the storage engine fails at every I/O call, and every bit of its files is flipped
  consul     Consul's client for Go holds its locks while a node is killed
  kubernetes the Helm chart, with Kubernetes' API server and controllers
  planted    each planted bug must be found
  simulate, members, atomic, transactions, protocols, everything
             simulated clusters of each kind, with new seeds
  datacenters, datacenters-members, datacenters-atomic, datacenters-transactions,
  datacenters-protocols, datacenters-everything
             the same with datacenters and keyspaces
  fuzz-native, fuzz-resp, fuzz-http, fuzz-tokens, fuzz-disk, fuzz-dns, fuzz-backups
             a parser gets valid input with random changes
  seeds      the other random tests, with new seeds

Each stage gets a share of the time, and is stopped when that is over. --jobs defaults to the number
of cores. Exits with 1 when something failed, and with 2 when the command line is wrong.
`

function parse(args) {
  const { values } = parseArgs({
    args,
    options: {
      minutes: { type: 'string', default: '60' },
      jobs: { type: 'string', default: `${availableParallelism()}` },
      only: { type: 'string', default: NAMES.join() },
      help: { type: 'boolean', short: 'h' },
    },
  })
  const [minutes, jobs, only] = [
    Number(values.minutes),
    Number(values.jobs),
    values.only.split(','),
  ]
  if (!(minutes > 0 && minutes <= MINUTES_MAX)) {
    throw new Error(`--minutes must be above 0, and at most ${MINUTES_MAX}`)
  }
  if (!Number.isInteger(jobs) || jobs < 1) throw new Error('--jobs must be 1 or more')
  if (!only.every((name) => NAMES.includes(name)))
    throw new Error(`--only knows ${NAMES.join(', ')}`)
  const stages = STAGES.filter(({ name }) => only.includes(name))
  return { totalMs: minutes * 60_000, jobs, stages, help: values.help }
}

function lineOf({ name, unit, passed, hasFailed, isComplete }) {
  if (!hasFailed && !isComplete && passed === 0)
    return `${name.padEnd(13)} stopped without a result`
  const parts = [
    hasFailed ? 'FAILED' : 'no failure',
    ...(unit === undefined ? [] : [`${passed} ${unit}`]),
    isComplete ? 'finished' : 'stopped before its end',
  ]
  return `${name.padEnd(13)} ${parts.join(', ')}`
}

async function search({ stages, totalMs, jobs }) {
  const interrupted = new AbortController()
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(name, () => interrupted.abort())
  // Tests that are stopped cannot remove their files.
  const directory = mkdtempSync(join(tmpdir(), 'cassio-deep-'))
  const env = { ...process.env, TMPDIR: directory }
  const { signal } = interrupted
  try {
    const options = { totalMs, jobs, cwd: ROOT, env, print: console.log, signal }
    const results = await runStages(stages, options)
    console.log(`\n${results.map(lineOf).join('\n')}`)
    if (results.some(({ hasFailed }) => hasFailed)) return 1
    return signal.aborted ? 130 : 0
  } finally {
    rmSync(directory, { recursive: true, force: true, maxRetries: 3 })
  }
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
