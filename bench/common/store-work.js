/** What servers have read from the disk, and what our nodes' stores have done meanwhile. */
const { readFileSync } = require('node:fs')

/**
 * Returns the bytes that the processes have read from the disk, and not from the page cache.
 * @param {readonly number[]} pids
 * @returns {number} NaN where there is no /proc.
 */
function diskReadBytes(pids) {
  try {
    const bytesOf = (/** @type {number} */ pid) =>
      Number(/^read_bytes: (\d+)/m.exec(readFileSync(`/proc/${pid}/io`, 'latin1'))?.[1])
    return pids.reduce((sum, pid) => sum + bytesOf(pid), 0)
  } catch {
    return Number.NaN
  }
}

/** The values of the label `job` in the metric of background work. */
const JOBS = ['flush', 'merge', 'repair', 'sweep']

/**
 * @typedef {object} StoreWork
 * @property {number} runs The most sorted runs of any node.
 * @property {number} loggedBytes The mean of the nodes since their start, like the following.
 * @property {number} tableBytes What flushes and merges have written.
 * @property {number[]} jobSeconds In the order of `JOBS`.
 */

/**
 * Reads the metrics of our nodes. A figure is NaN if their version lacks it.
 * @param {readonly string[]} addresses
 * @returns {Promise<StoreWork>}
 */
async function storeWork(addresses) {
  const texts = await Promise.all(
    addresses.map(async (address) => (await fetch(`http://${address}/metrics`)).text()),
  )
  const valuesOf = (/** @type {string} */ name) =>
    texts.map((text) => Number(text.split(`\ncassiopeia_${name} `)[1]?.split('\n', 1)[0]))
  const meanOf = (/** @type {string} */ name) =>
    valuesOf(name).reduce((sum, value) => sum + value, 0) / texts.length
  return {
    runs: Math.max(...valuesOf('sorted_runs')),
    loggedBytes: meanOf('commit_log_bytes_total'),
    tableBytes: meanOf('flushed_bytes_total') + meanOf('merged_bytes_total'),
    jobSeconds: JOBS.map((job) => meanOf(`background_seconds_total{job="${job}"}`)),
  }
}

module.exports = { JOBS, diskReadBytes, storeWork }
