/**
 * A pass of the search: what each job has done on one version of the code, and which job is next.
 *
 * A pass outlasts a run of the command, so that the next run continues it. It is whole when each
 * job has finished once. Random jobs then go on with new seeds.
 */
const fs = require('node:fs')
const { dirname } = require('node:path')

const NOT_BEGUN = Object.freeze({
  /** How often the job has finished. */
  runs: 0,
  ms: 0,
  /** In the unit of the job's stage. */
  count: 0,
  /** How often its latest run has left something out, because the machine lacks a program. */
  leftOut: 0,
  /** How long the job had run when it was stopped, unless it has finished since. */
  stoppedAfterMs: 0,
  /** The commands that replay its failures. */
  replays: [],
})

class Pass {
  /** @param code Identifies the version of the code. */
  constructor(code, records = {}) {
    this.code = code
    this.records = records
  }

  /** @returns undefined if no pass is stored at `path`, or if it cannot be read. */
  static load(path) {
    try {
      const { code, records } = JSON.parse(fs.readFileSync(path, 'utf8'))
      return new Pass(code, records)
    } catch {
      return undefined
    }
  }

  save(path) {
    fs.mkdirSync(dirname(path), { recursive: true })
    fs.writeFileSync(`${path}.new`, JSON.stringify(this))
    fs.renameSync(`${path}.new`, path)
  }

  recordOf(job) {
    return this.records[job.id] ?? NOT_BEGUN
  }

  /** Whether the job has finished without leaving anything out. */
  isDone(job) {
    const { runs, leftOut } = this.recordOf(job)
    return runs > 0 && leftOut === 0
  }

  /** @param outcome See `runJob`. What a stopped job has found counts too. */
  add(job, { isFinished, ms, count, leftOut, replays }) {
    const before = this.recordOf(job)
    this.records[job.id] = {
      runs: before.runs + Number(isFinished),
      ms: before.ms + ms,
      count: before.count + count,
      leftOut: isFinished ? leftOut : before.leftOut,
      stoppedAfterMs: isFinished ? 0 : Math.max(ms, before.stoppedAfterMs),
      replays: [...new Set([...before.replays, ...replays])],
    }
  }

  /**
   * Chooses among `jobs`, or returns undefined if none is worth starting. In this order:
   *
   * 1. Jobs that the pass still needs, then those that have run least often.
   * 2. Jobs that were stopped, so that long ones get a whole budget. A job is not started with
   *    less time than it has already proved to need.
   * 3. The stage that has had the least time for its weight, so that short runs sample all stages.
   *
   * @param begun The ids of the jobs that this run of the command has begun.
   */
  next(jobs, { leftMs, begun }) {
    const usedMs = new Map()
    for (const job of jobs) {
      usedMs.set(job.stage, (usedMs.get(job.stage) ?? 0) + this.recordOf(job).ms)
    }
    const isWorthStarting = (job) => {
      // The missing program may have been installed since the last run of the command.
      const isNeeded = !this.isDone(job) && !begun.has(job.id)
      const isNew = job.isRandom && this.isDone(job)
      return (isNeeded || isNew) && this.recordOf(job).stoppedAfterMs < leftMs
    }
    const rankOf = (job) => {
      const { runs, stoppedAfterMs } = this.recordOf(job)
      return [
        this.isDone(job) ? runs : 0,
        -stoppedAfterMs,
        usedMs.get(job.stage) / job.stage.weight,
      ]
    }
    const ranked = jobs.filter(isWorthStarting).map((job) => ({ job, rank: rankOf(job) }))
    const compare = (a, b) => a.rank.map((value, i) => value - b.rank[i]).find(Boolean) ?? 0
    return ranked.sort(compare)[0]?.job
  }
}

module.exports = { Pass }
