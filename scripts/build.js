/**
 * `npm run build`: compiles the packages and bundles the command, side by side. Each of the two
 * does nothing if its sources are unchanged. `npm run clean` makes them start anew.
 *
 *   node scripts/build.js [--no-check]
 *
 * --no-check: writes the same files without checking the types, which halves the compiler's work.
 * `npm ci` and `npm start` use it. The next build without the flag makes up for the check.
 */
const { runSideBySide, tsc } = require('./side-by-side')

const checks = process.argv.includes('--no-check') ? ['--noCheck'] : []

runSideBySide(tsc('-b', ...checks), ['scripts/bundle.js'])
