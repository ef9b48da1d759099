/**
 * A reporter for Jest that ends a run with each tier's processor time, its slowest files, and all
 * files above the tier's bound. It fails nothing, because processor time varies with the machine.
 * With CASSIO_TEST_COSTS=FILE it also appends a line of JSON with the times of all files and tests.
 */
const { appendFileSync } = require('node:fs')
const { relative, sep } = require('node:path')

const FILES_SHOWN = 10
/** The processor time that one file of a tier may use in the gate. */
const BOUNDS_MS = { quick: 2_000, slow: 10_000 }
/** A file of smoke tests covers many capabilities, and must be in the quick tier. */
const SMOKE_BOUND_MS = 20_000
const ADVICE = {
  quick: 'rename it to .slow.test.ts',
  slow: 'leave a small case of each kind, and move the rest to the search with test/tiers.ts',
}

function boundOf({ path, tier }) {
  return path.startsWith('test/smoke/') ? SMOKE_BOUND_MS : BOUNDS_MS[tier]
}

const inSeconds = (ms) => (ms / 1_000).toFixed(1)
const sumOf = (files, field) => files.reduce((sum, file) => sum + file[field], 0)

/** @param files `{ path, tier, tests, ms, productLoadMs }` for each file of one tier. */
function describeTier(tier, files, { hasBounds }) {
  const isAbove = (file) => hasBounds && file.ms > boundOf(file)
  const shown = files
    .toSorted((a, b) => b.ms - a.ms)
    .filter((file, rank) => rank < FILES_SHOWN || isAbove(file))
  const total = inSeconds(sumOf(files, 'ms') + sumOf(files, 'productLoadMs'))
  const lines = [
    `${tier}: ${sumOf(files, 'tests')} tests in ${files.length} files, ${total} s of processor time`,
    ...shown.map((file) => {
      const mark = isAbove(file) ? `  (above ${boundOf(file) / 1_000} s)` : ''
      return `${inSeconds(file.ms).padStart(7)} s  ${file.path}${mark}`
    }),
  ]
  if (files.some(isAbove)) lines.push(`If a file stays above its bound, ${ADVICE[tier]}.`)
  return lines.join('\n')
}

module.exports = class CostsReporter {
  static describeTier = describeTier

  constructor({ rootDir }) {
    this.rootDir = rootDir
  }

  onRunComplete(_contexts, { testResults }) {
    const files = testResults
      // A file that could not be loaded has no time.
      .filter(({ perfStats }) => perfStats.processorMs !== undefined)
      .map(({ testFilePath, displayName, perfStats, ...result }) => ({
        path: relative(this.rootDir, testFilePath).replaceAll(sep, '/'),
        tier: displayName.name,
        tests: result.numPassingTests + result.numFailingTests,
        ms: perfStats.processorMs,
        productLoadMs: perfStats.productLoadMs,
        elapsedMs: perfStats.runtime,
        elapsedMsOfTests: result.testResults.map(({ fullName, duration }) => [fullName, duration]),
      }))
    const { CASSIO_TEST_DEEP, CASSIO_TEST_AMOUNT, CASSIO_TEST_COSTS } = process.env
    if (CASSIO_TEST_COSTS) appendFileSync(CASSIO_TEST_COSTS, `${JSON.stringify(files)}\n`)
    const hasBounds = !CASSIO_TEST_DEEP && !CASSIO_TEST_AMOUNT
    for (const tier of Object.keys(BOUNDS_MS)) {
      const ofTier = files.filter((file) => file.tier === tier)
      if (ofTier.length === 0) continue
      process.stderr.write(`\n${describeTier(tier, ofTier, { hasBounds })}\n`)
    }
  }
}
