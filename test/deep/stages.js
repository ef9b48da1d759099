/** The searches of `npm run test:deep`, in the order in which they run. */
const { randomInt } = require('node:crypto')
const { readdirSync, readFileSync } = require('node:fs')
const { join } = require('node:path')

const ROOT = join(__dirname, '../..')
const SEED_MAX = 1_000_000_000
/** A simulation begins no seed after this share of its time, so that it can print its summary. */
const SIMULATE_SHARE = 0.8
/** Few files get a new seed together, so that a short stage still samples all parts. */
const FILES_PER_JOB = 3
/** The kinds of simulated runs that have a flag. */
const KINDS = ['members', 'atomic', 'transactions', 'protocols', 'everything']

/**
 * A stage has a `name`, a `weight` that gives it its share of the time, and a generator
 * `commands({ jobs, leftMs })` of `{ args, env }` for Node. In their output, lines that match
 * `passed` are counted, and a line that matches `failed` fails the stage.
 */
const JEST_LINES = { passed: /^passed: /, failed: /^FAILED: /, unit: 'tests passed' }

const faults = {
  ...JEST_LINES,
  name: 'faults',
  weight: 5,
  *commands({ jobs }) {
    const files = testFilesWith(/\b(testPoints|eachBit)\(/)
    yield { args: jestArgs(files, jobs), env: { CASSIO_TEST_AMOUNT: 'all' } }
  },
}

const consul = {
  ...JEST_LINES,
  name: 'consul',
  weight: 2,
  *commands() {
    const files = ['test/conformance/consul-clients.test.ts']
    yield { args: jestArgs(files, 1), env: { CASSIO_TEST_AMOUNT: '10' } }
  },
}

const kubernetes = {
  ...JEST_LINES,
  name: 'kubernetes',
  weight: 4,
  unit: 'steps passed',
  *commands() {
    yield { args: ['test/deep/kubernetes/run.js'] }
  },
}

const seeds = {
  ...JEST_LINES,
  name: 'seeds',
  weight: 5,
  *commands({ jobs }) {
    const all = testFilesWith(/from '[./a-z]*\/seed'/).filter((path) => !/^test\/jest/.test(path))
    for (;;) {
      const left = [...all]
      while (left.length > 0) {
        const length = Math.min(left.length, jobs * FILES_PER_JOB)
        const files = Array.from({ length }, () => left.splice(randomInt(left.length), 1)[0])
        const env = { CASSIO_TEST_SEED: `${randomInt(SEED_MAX)}`, CASSIO_TEST_AMOUNT: '2' }
        yield { args: jestArgs(files, jobs), env }
      }
    }
  },
}

/** Runs the tests of one parser with new seeds until its time is over. */
function fuzz(name, ...files) {
  return {
    ...JEST_LINES,
    name: `fuzz-${name}`,
    weight: 1,
    *commands() {
      for (;;) {
        const env = { CASSIO_TEST_SEED: `${randomInt(SEED_MAX)}`, CASSIO_TEST_AMOUNT: '10' }
        yield { args: jestArgs(files, 1), env }
      }
    },
  }
}

function simulation(name, ...flags) {
  return {
    name,
    weight: 1,
    failed: /^replay: |^seed \d+ failed/,
    *commands({ jobs, leftMs }) {
      const minutes = ((leftMs * SIMULATE_SHARE) / 60_000).toFixed(3)
      const more = ['--minutes', minutes, '--jobs', `${jobs}`, '--no-shrink']
      yield { args: ['test/sim/simulate.js', ...flags, ...more] }
    },
  }
}

const planted = {
  name: 'planted',
  weight: 5,
  passed: /^found /,
  failed: /^NOT FOUND /,
  unit: 'bugs found',
  *commands({ jobs }) {
    yield { args: ['test/sim/sensitivity.js', '--shuffle', '--jobs', `${jobs}`] }
  },
}

function jestArgs(files, jobs) {
  const jest = require.resolve('jest/bin/jest')
  const reporter = join(__dirname, 'reporter.js')
  return [jest, `--reporters=${reporter}`, `--maxWorkers=${jobs}`, '--runTestsByPath', ...files]
}

function testFilesWith(pattern) {
  const packages = readdirSync(join(ROOT, 'packages')).map((name) => `packages/${name}`)
  return [...packages, 'test']
    .flatMap((folder) =>
      readdirSync(join(ROOT, folder), { recursive: true }).map((path) => join(folder, path)),
    )
    .filter((path) => path.endsWith('.test.ts') && !path.includes('node_modules'))
    .filter((path) => pattern.test(readFileSync(join(ROOT, path), 'utf8')))
}

/** Stages that never finish come last, and get the time that the others leave. */
const STAGES = [
  faults,
  consul,
  kubernetes,
  planted,
  simulation('simulate'),
  ...KINDS.map((kind) => simulation(kind, `--${kind}`)),
  simulation('datacenters', '--datacenters'),
  ...KINDS.map((kind) => simulation(`datacenters-${kind}`, '--datacenters', `--${kind}`)),
  ...['native', 'resp', 'http', 'tokens', 'disk'].map((name) =>
    fuzz(name, `test/fuzz/${name}.test.ts`),
  ),
  fuzz('dns', 'packages/agent/test/dns/resolve.test.ts'),
  fuzz(
    'backups',
    ...['parsers', 'verify'].map((name) => `packages/backup/test/repository/${name}.test.ts`),
  ),
  seeds,
]

module.exports = { ROOT, STAGES }
