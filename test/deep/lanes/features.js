/**
 * Tries every feature on three real machines of two lanes, and prints a table of the outcomes. It
 * needs Linux and `npm run build`, and takes some minutes.
 *
 *   node test/deep/lanes/features.js
 */
require('../../sim/load-typescript')

// Some helpers of the tests read Jest's `test` when they are loaded. Nothing calls it here.
globalThis.test = {}
require('./trial.ts')
  .main()
  .then((hasPassed) => process.exit(hasPassed ? 0 : 1))
