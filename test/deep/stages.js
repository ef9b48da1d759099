/**
 * The stages of the search, and the jobs of which one pass consists.
 *
 * A stage has a `name`, a `weight` that gives it its share of the time, and the `unit` of what it
 * counts. `jobs()` lists its jobs, and `count(line)` says how many units a line of output reports.
 *
 * A job has a `name` that is unique in its stage, and `command(seed)`, which returns `args` and
 * `env` for Node. If `isRandom`, each seed makes it try something new. A job that runs a test file
 * has that file's `path`.
 */
const { join } = require('node:path')
const { V8_FLAGS } = require('../jest/v8-flags')
const { ROOT, simulatedFolders, testFilesThatImport } = require('./test-files')

/** The kinds of simulated runs that have a flag. */
const KINDS = [
  'members',
  'atomic',
  'transactions',
  'protocols',
  'everything',
  'tables',
  'indexes',
  'row-watches',
]
/** A pass simulates each kind in this many jobs, each of which begins seeds for a minute. */
const JOBS_PER_KIND = 5
/** A pass tries the planted bugs in this many parts, each of which takes a few minutes. */
const PLANTED_SHARDS = 40

const FUZZED = {
  ...Object.fromEntries(
    ['native', 'resp', 'http', 'cql', 'tokens', 'disk'].map((name) => [
      name,
      [`test/fuzz/${name}.`],
    ]),
  ),
  dns: ['packages/agent/test/dns/resolve.'],
  backups: ['parsers', 'verify'].map((name) => `packages/backup/test/repository/${name}.`),
}

const numbersTo = (count) => Array.from({ length: count }, (_, i) => i + 1)
const linesLike = (pattern) => (line) => Number(pattern.test(line))
const randomFiles = () =>
  testFilesThatImport('test/seed.ts').filter((path) => !path.startsWith('test/jest/'))

function jestArgs(files) {
  return [
    ...V8_FLAGS,
    require.resolve('jest/bin/jest'),
    `--reporters=${join(__dirname, 'reporter.js')}`,
    ...['--runInBand', '--forceExit', '--runTestsByPath', ...files],
  ]
}

/** A stage that runs each of some test files whole, with this `CASSIO_TEST_AMOUNT`. */
function jestStage(name, { weight, files, amount = '1', isRandom = true }) {
  const jobOf = (path) => ({
    name: path,
    path,
    isRandom,
    command: (seed) => ({
      args: jestArgs([path]),
      env: {
        CASSIO_TEST_DEEP: '1',
        CASSIO_TEST_AMOUNT: amount,
        ...(isRandom && { CASSIO_TEST_SEED: `${seed}` }),
      },
    }),
  })
  const count = linesLike(/^passed: /)
  return { name, weight, unit: 'tests', count, jobs: () => files().map(jobOf) }
}

function fuzzStage([name, prefixes]) {
  const files = () => randomFiles().filter((path) => prefixes.some((it) => path.startsWith(it)))
  return jestStage(`fuzz-${name}`, { weight: 1, files, amount: '10' })
}

function simulationStage(name, ...flags) {
  const command = (seed) => ({
    args: [
      ...['test/sim/simulate.js', ...flags, '--seeds', `${seed}..`],
      ...['--minutes', '1', '--jobs', '1', '--no-shrink'],
    ],
  })
  return {
    name,
    weight: 1,
    unit: 'seeds',
    count: (line) => Number(/^(\d+) seeds \(/.exec(line)?.[1] ?? 0),
    jobs: () => numbersTo(JOBS_PER_KIND).map((i) => ({ name: `${i}`, isRandom: true, command })),
  }
}

/** Runs the gate's tests of each folder that uses the simulator: see `other-worlds.js`. */
const worlds = {
  name: 'worlds',
  weight: 4,
  unit: 'tests',
  count: linesLike(/^passed: /),
  jobs: () =>
    [...simulatedFolders()].map(([folder, files]) => ({
      name: folder,
      path: `${folder}/`,
      isRandom: true,
      command: (seed) => ({ args: jestArgs(files), env: { CASSIO_TEST_WORLD: `${seed}` } }),
    })),
}

const planted = {
  name: 'planted',
  weight: 5,
  unit: 'bugs',
  count: linesLike(/^found /),
  jobs: () =>
    numbersTo(PLANTED_SHARDS)
      .map((i) => `${i}/${PLANTED_SHARDS}`)
      .map((name) => ({
        name,
        command: () => ({ args: ['test/sim/sensitivity.js', '--shard', name] }),
      })),
}

const kubernetes = {
  name: 'kubernetes',
  weight: 2,
  unit: 'steps',
  count: linesLike(/^passed: /),
  jobs: () => [
    { name: 'chart', command: () => ({ args: ['test/deep/kubernetes/run.js'] }) },
    { name: 'cores', command: () => ({ args: ['test/deep/kubernetes/run.js', 'cores'] }) },
  ],
}

const laptops = {
  name: 'laptops',
  weight: 2,
  unit: 'steps',
  count: linesLike(/^passed: /),
  jobs: () =>
    ['wine', 'bun', 'bun --smoke', 'deno', 'deno --smoke'].map((name) => ({
      name,
      command: () => ({ args: ['test/laptops/run.js', ...name.split(' ')] }),
    })),
}

/** Programs that were written for Cassandra, and our SDK. Each job is a runner in `cql/`. */
const cqlOutside = {
  name: 'cql-outside',
  weight: 4,
  unit: 'tests',
  count: linesLike(/^passed: /),
  jobs: () =>
    [
      ...['gocql', 'jaeger', 'drivers', 'dsbulk --restore'],
      ...['temporal-persistence', 'temporal-server', 'mappers', 'vector-stores', 'table-watch'],
      ...['table-files', 'table-round-trip'],
      ...['cassandra-flag', 'janusgraph', 'roles'],
    ].map((name) => {
      const [runner, ...flags] = name.split(' ')
      return { name, command: () => ({ args: [`test/deep/cql/${runner}.js`, ...flags] }) }
    }),
}

/** Real nodes of the last release are upgraded under load. */
const upgrade = {
  name: 'upgrade',
  weight: 3,
  unit: 'steps',
  count: linesLike(/^passed: /),
  jobs: () =>
    Object.entries({ direct: [], trial: ['--trial', '--datacenters'], lanes: ['--lanes'] }).map(
      ([name, flags]) => ({
        name,
        command: () => ({
          args: ['test/deep/upgrade/run.js', ...flags],
          env: { CASSIO_TEST_DEEP: '1' },
        }),
      }),
    ),
}

/** Every feature is tried on real machines of two lanes. */
const laneFeatures = {
  name: 'lanes-features',
  weight: 2,
  unit: 'rows',
  count: linesLike(/^passed: /),
  jobs: () => [{ name: 'all', command: () => ({ args: ['test/deep/lanes/features.js'] }) }],
}

const STAGES = [
  jestStage('full', {
    weight: 15,
    files: () => testFilesThatImport('test/tiers.ts'),
    isRandom: false,
  }),
  jestStage('seeds', { weight: 8, files: randomFiles, amount: '2' }),
  worlds,
  jestStage('faults', {
    weight: 5,
    files: () =>
      testFilesThatImport(
        'packages/storage/test/crash-points.ts',
        'packages/storage/test/each-bit.ts',
      ),
    amount: 'all',
    isRandom: false,
  }),
  planted,
  simulationStage('simulate'),
  ...KINDS.map((kind) => simulationStage(kind, `--${kind}`)),
  simulationStage('programs', '--programs'),
  simulationStage('machines', '--lanes'),
  simulationStage('autopilot', '--autopilot'),
  simulationStage('datacenters', '--datacenters'),
  ...KINDS.map((kind) => simulationStage(`datacenters-${kind}`, '--datacenters', `--${kind}`)),
  ...Object.entries(FUZZED).map(fuzzStage),
  jestStage('consul', {
    weight: 2,
    files: () => ['test/conformance/consul-clients.test.ts'],
    amount: '10',
    isRandom: false,
  }),
  kubernetes,
  laptops,
  cqlOutside,
  laneFeatures,
  upgrade,
]

/** Returns all jobs of a pass, each with its `stage` and a unique `id`. */
function jobsOf(stages) {
  return stages.flatMap((stage) =>
    stage.jobs().map((job) => ({ ...job, stage, id: `${stage.name} ${job.name}` })),
  )
}

/**
 * Whether a job belongs to an area. An area is a stage, the start of the names of several stages
 * (`fuzz`), a package, a folder of `test`, or the start of a test file's path.
 */
function isInArea({ stage, path = '' }, area) {
  const [, folder] = path.split('/')
  if (area.includes('/')) return path.startsWith(area.replace(/^\.\//, ''))
  return stage.name === area || stage.name.startsWith(`${area}-`) || folder === area
}

module.exports = { ROOT, STAGES, isInArea, jobsOf }
