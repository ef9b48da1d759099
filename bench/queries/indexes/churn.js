// @ts-check
const assert = require('node:assert/strict')
const { setTimeout: pause } = require('node:timers/promises')
const { forEachNumber } = require('../../common/cql-nodes')
const { number, table } = require('../../common/markdown')
const { int } = require('./side')

const PERIODS = 10
/** Each step gives this many jobs the status "new", finds them by the index, and finishes them. */
const STEP_JOBS = 500
const UPDATE = 'UPDATE jobs SET status = ? WHERE id = ?'
const SELECT = 'SELECT id FROM jobs WHERE status = ?'

/** @param {number[]} numbers @param {number} share */
const quantile = (numbers, share) =>
  Number(numbers.toSorted((a, b) => a - b)[Math.floor((numbers.length - 1) * share)])

/**
 * Overwrites a status in two ways. All jobs pass through "new", so stale postings crowd under the
 * term that is queried. They end with a status that is never used again, so the index would grow.
 * @param {import('./side').Side} side @param {number} rows @param {number} minutes
 * @param {number} rate Updates a second.
 */
async function churn({ connection, micros, diskBytes, about }, rows, minutes, rate) {
  await connection.query('CREATE TABLE jobs (id int PRIMARY KEY, status text, body blob)')
  await connection.query("CREATE INDEX ON jobs (status) USING 'sai'")
  const insert = "INSERT INTO jobs (id, status, body) VALUES (?, 'idle', ?)"
  await forEachNumber(0, rows, 128, (/** @type {number} */ id) =>
    connection.execute(insert, [int(id), Buffer.alloc(100, `${id}`)]),
  )
  const startMs = performance.now()
  const periodMs = (60_000 * minutes) / PERIODS
  let jobs = 0
  /** Returns the milliseconds of the query. @param {Buffer} status */
  const giveAndFind = async (status) => {
    await forEachNumber(jobs, jobs + STEP_JOBS, 250, (/** @type {number} */ job) =>
      connection.execute(UPDATE, [status, int(job % rows)]),
    )
    const beforeMs = performance.now()
    assert.equal((await connection.execute(SELECT, [status])).rows.length, STEP_JOBS)
    return performance.now() - beforeMs
  }
  const periods = []
  for (let period = 1; period <= PERIODS; period += 1) {
    const [busyMs, freshMs, mib] = /** @type {[number[], number[], number[]]} */ ([[], [], []])
    const [microsBefore, jobsBefore] = [micros(), jobs]
    do {
      busyMs.push(await giveAndFind(Buffer.from('new')))
      freshMs.push(await giveAndFind(Buffer.from(`done ${jobs}`)))
      mib.push(diskBytes() / 2 ** 20)
      jobs += STEP_JOBS
      await pause(Math.max(0, startMs + (2_000 * jobs) / rate - performance.now()))
    } while (performance.now() < startMs + period * periodMs)
    periods.push({
      'up to minute': (period * minutes) / PERIODS,
      updates: 2 * jobs,
      'disk, MiB': quantile(mib, 0.5),
      'at most': quantile(mib, 1),
      '"new", ms': quantile(busyMs, 0.5),
      p99: quantile(busyMs, 0.99),
      'unused status, ms': quantile(freshMs, 0.5),
      'µs an update, with all else': (micros() - microsBefore) / (2 * (jobs - jobsBefore)),
    })
    console.error(JSON.stringify(periods.at(-1)))
  }
  const text = [
    `${about}. ${number(rows)} rows get ${number(rate)} updates of an indexed status a second. ` +
      `Each query finds ${STEP_JOBS} rows. Disk use includes the commit log. Figures are medians.`,
    table(
      Object.keys(periods[0] ?? {}),
      periods.map((period) => Object.values(period).map(number)),
    ),
  ].join('\n\n')
  return { text, periods }
}

module.exports = { churn }
