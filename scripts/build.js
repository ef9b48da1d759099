/**
 * `npm run build`: compiles the packages and bundles the command, side by side. Each of the two
 * does nothing if its sources are unchanged. `npm run clean` makes them start anew.
 */
const { runSideBySide, tsc } = require('./side-by-side')

runSideBySide(tsc('-b'), ['scripts/bundle.js'])
