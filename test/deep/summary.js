/** The summary with which the search ends: what has run, what has not, and what has failed. */

/** The jobs that are named for each reason why they are not done. */
const JOBS_NAMED_MAX = 10

const sumOf = (items, measure) => items.reduce((sum, item) => sum + measure(item), 0)
const inMinutes = (ms) => (ms / 60_000).toFixed(1)

/** @param jobs Those of the chosen areas. `allJobs` are those of the whole pass. */
function summarize(pass, jobs, allJobs) {
  const stages = [...new Set(jobs.map(({ stage }) => stage))].map((stage) => {
    const own = jobs.filter((job) => job.stage === stage)
    const total = (measure) => sumOf(own, (job) => measure(pass.recordOf(job)))
    const done = own.filter((job) => pass.isDone(job)).length
    return {
      name: stage.name,
      done,
      left: own.length - done,
      failures: total(({ replays }) => replays.length),
      ms: total(({ ms }) => ms),
      count: total(({ count }) => count),
      unit: stage.unit,
    }
  })
  const open = jobs.filter((job) => !pass.isDone(job))
  // A pass with a failure in another area is not clean either.
  const failures = allJobs.flatMap((job) =>
    pass.recordOf(job).replays.map((replay) => ({ job: job.id, replay })),
  )
  return {
    stages,
    stopped: open
      .map((job) => ({ job: job.id, afterMs: pass.recordOf(job).stoppedAfterMs }))
      .filter(({ afterMs }) => afterMs > 0),
    incomplete: open.filter((job) => pass.recordOf(job).leftOut > 0).map(({ id }) => id),
    failures,
    jobs: allJobs.length,
    jobsLeft: allJobs.filter((job) => !pass.isDone(job)).length,
  }
}

function formatSummary({ stages, stopped, incomplete, failures, jobs, jobsLeft }) {
  const rows = [
    ['stage', 'jobs done', 'not done', 'failures', 'minutes', 'tried'],
    ...stages.map(({ name, done, left, failures, ms, count, unit }) => [
      ...[name, done, left, failures].map(String),
      ...[inMinutes(ms), `${count} ${unit}`],
    ]),
  ]
  const widths = rows[0].map((_, i) => Math.max(...rows.map((row) => row[i].length)))
  const pad = (cell, i) => (i === 0 ? cell.padEnd(widths[i]) : cell.padStart(widths[i]))
  const verdict =
    jobsLeft === 0
      ? `The pass is whole: all ${jobs} jobs have run, with ${failures.length} failures.`
      : `${jobsLeft} of the pass's ${jobs} jobs are not done. Run the search again to continue.`
  return [
    rows.map((row) => row.map(pad).join('  ')).join('\n'),
    section(
      'Stopped before their end. They start first in the next run that has more time than this:',
      stopped.map((it) => `${it.job}: after ${inMinutes(it.afterMs)} minutes`),
    ),
    section('Not done, because this machine lacks a program. Their logs name it:', incomplete),
    section(
      'Failures, and how to replay them:',
      failures.map(({ job, replay }) => `${job}\n    ${replay}`),
      Number.POSITIVE_INFINITY,
    ),
    verdict,
  ]
    .filter((part) => part !== '')
    .join('\n\n')
}

function section(title, items, itemsMax = JOBS_NAMED_MAX) {
  if (items.length === 0) return ''
  const more = items.length > itemsMax ? [`and ${items.length - itemsMax} more`] : []
  return [title, ...items.slice(0, itemsMax), ...more].join('\n  ')
}

module.exports = { formatSummary, summarize }
