const { existsSync, readFileSync } = require('node:fs')
const { number, table, whole } = require('../../common/markdown')
const { machineLine } = require('../../common/report')
const { writeResults } = require('../../common/write-results')

const nameOf = ({ library, system, kill }) =>
  `${library}, ${system}${kill === 'connected' ? ", the workers' node killed" : ''}`
const rateOf = ({ done, drain }) => done / drain.seconds
const seconds = (value) => (value === undefined ? '–' : `${number(value)} s`)
const mebibytes = (bytes) => `${whole(bytes / 2 ** 20)} MiB`

function overRedis(run, runs) {
  const peer = runs.find(
    ({ library, system, kill, jobs }) =>
      system === 'redis' && library === run.library && kill === run.kill && jobs === run.jobs,
  )
  return peer === undefined ? '–' : number(rateOf(run) / rateOf(peer))
}

const JOBS = {
  jobs: (run) => whole(run.jobs),
  done: (run) => whole(run.done),
  'still waiting': (run) => whole(run.waiting),
  missing: (run) => whole(run.missing),
  repeated: (run) => whole(run.repeated),
}
const TIMES = {
  fill: (run) => seconds(run.fill.seconds),
  drain: (run) => seconds(run.drain.seconds),
  'jobs a second': (run) => whole(rateOf(run)),
  'over Redis': overRedis,
  'killed at': (run) => seconds(run.drain.killedAt),
  'started at': (run) => seconds(run.drain.startedAgainAt),
  'longest pause': (run) => seconds(run.drain.longestPauseSeconds),
}
const COSTS = {
  'CPU, fill': (run) => seconds(run.fill.cpuSeconds),
  'CPU, drain': (run) => seconds(run.drain.cpuSeconds),
  'peak memory': (run) => mebibytes(run.peakMemoryBytes),
  'disk, full': (run) => mebibytes(run.fill.diskBytes),
  'disk, at the end': (run) => mebibytes(run.drain.diskBytes),
}

function markdownOf(runs) {
  const tableOf = (columns) =>
    table(
      ['', ...Object.keys(columns)],
      runs.map((run) => [nameOf(run), ...Object.values(columns).map((cell) => cell(run, runs))]),
    )
  const lineOf = (run) =>
    `- ${nameOf(run)}: ${run.library} ${run.version}, ${run.workers} x ${run.concurrency} jobs ` +
    `at a time; ${run.server}; ${machineLine(run.machine)}`
  return `# A backlog on three nodes, with one killed

${tableOf(JOBS)}

${tableOf(TIMES)}

CPU time and disk space are those of all three servers, memory is that of the largest.

${tableOf(COSTS)}

${runs.map(lineOf).join('\n')}
`
}

/** Adds a run to the report at `path`, in place of an earlier one of the same name. */
function saveRun(path, run) {
  const saved = existsSync(`${path}.json`) ? JSON.parse(readFileSync(`${path}.json`, 'utf8')) : []
  const runs = [...saved.filter((other) => nameOf(other) !== nameOf(run)), run]
  runs.sort((a, b) => nameOf(a).localeCompare(nameOf(b), 'en'))
  writeResults(path, markdownOf(runs), `${JSON.stringify(runs, null, 2)}\n`)
}

module.exports = { markdownOf, saveRun }
