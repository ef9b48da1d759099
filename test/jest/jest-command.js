/** The variables that decide which cases a test runs: see `test/seed.ts`. */
const VARIABLES = [
  'CASSIO_TEST_DEEP',
  'CASSIO_TEST_WORLD',
  'CASSIO_TEST_AMOUNT',
  'CASSIO_TEST_SEED',
]

/** Returns the shell command that runs a file, or its test with this `title`, as `env` says. */
function jestCommand(env, path, title) {
  const settings = VARIABLES.filter((name) => env[name]).map((name) => `${name}=${env[name]}`)
  const pattern = title?.replace(/[.*+?^${}()|[\]\\]/g, '\\$&').replaceAll("'", '.')
  const filter = title === undefined ? [] : [`-t '${pattern}'`]
  return [...settings, 'npx jest', path, ...filter].join(' ')
}

module.exports = { jestCommand }
