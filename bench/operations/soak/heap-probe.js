/**
 * Is loaded into a node by `--require`, so that it works with every release. On SIGUSR2 it collects
 * the main thread's garbage, and writes the memory that is left to a file. A lane has no output.
 */
const { writeFileSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const { isMainThread } = require('node:worker_threads')

/** @param {number} pid */
const reportPath = (pid) => join(tmpdir(), `cassio-heap-${pid}.json`)

/** @type {((options?: { type: 'minor' }) => void) | undefined} */
let collect

function report() {
  collect ??= require('../../../packages/env/dist/node/v8/collect-when-idle').collectorOfV8()
  collect()
  // V8 frees buffers in the background, and waits for that when the next collection begins.
  collect({ type: 'minor' })
  writeFileSync(reportPath(process.pid), JSON.stringify(process.memoryUsage()))
}

if (isMainThread) process.on('SIGUSR2', report)

module.exports = { reportPath }
