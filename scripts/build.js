/**
 * `npm run build`: installs missing dependencies, then compiles the packages and bundles the
 * command, side by side. Each of the two does nothing if its sources are unchanged. `npm run clean`
 * makes them start anew.
 *
 *   node scripts/build.js [--no-check]
 *
 * --no-check: writes the same files without checking the types, which halves the compiler's work
 * and needs no devDependencies. `npm ci` and `npm start` use it. The next build without the flag
 * makes up for the check.
 */
require('./check-node')
const { install } = require('./install')
const { runSideBySide, tsc } = require('./side-by-side')

const checksTypes = !process.argv.includes('--no-check')

void install({ withDev: checksTypes }).then((hasInstalled) => {
  if (hasInstalled) console.error('Building...')
  runSideBySide(checksTypes ? tsc('-b') : tsc('-b', '--noCheck'), ['scripts/bundle.js'])
})
