// @ts-check
/** Ends the process if Node is too old. This file and `build.js` must parse in Node 10. */
const oldest = require('../package.json').engines.node.replace('>=', '')
const running = process.versions.node

/** @param {string} version @returns {number} */
const rank = (version) => version.split('.').reduce((sum, n) => sum * 1000 + parseInt(n, 10), 0)

if (rank(running) < rank(oldest)) {
  console.error(`This is Node ${running}: install Node ${oldest} or later to run Cassiopeia.`)
  process.exit(1)
}
