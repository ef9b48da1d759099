/** The flags, the output and the end of a benchmark that makes one report. */
const { join, resolve } = require('node:path')
const { parseArgs } = require('node:util')
const { number } = require('./markdown')
const { writeResults } = require('./write-results')

/** Reads these options, and `--repository`, `--json` and `--out`. */
function readFlags(options) {
  const common = {
    repository: { type: 'string', default: join(__dirname, '../..') },
    json: { type: 'boolean', default: false },
    out: { type: 'string' },
  }
  return parseArgs({ options: { ...common, ...options } }).values
}

/** @param machine The result of `describeMachine`. */
function machineLine({ cores, cpu, system, node, load, at, commit }) {
  return `${cores} x ${cpu}, ${system}, Node ${node}; load ${load} at the start; ${at}, ${commit}`
}

/** Prints the report, or with `--json` its figures. With `--out` it saves both. */
function printReport(flags, markdown, figures) {
  const json = `${JSON.stringify(figures, null, 2)}\n`
  process.stdout.write(flags.json ? json : markdown)
  if (flags.out !== undefined) writeResults(resolve(flags.out), markdown, json)
}

/** Formats the median, and the quartiles in parentheses. */
function quartiles(numbers) {
  const sorted = numbers.toSorted((a, b) => a - b)
  const at = (share) => number(sorted[Math.round((sorted.length - 1) * share)])
  return `${at(0.5)} (${at(0.25)} to ${at(0.75)})`
}

function fail(error) {
  console.error(error)
  process.exit(1)
}

module.exports = { fail, machineLine, printReport, quartiles, readFlags }
