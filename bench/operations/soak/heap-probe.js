/**
 * Is loaded into a node by `--require`, so that it works with every release. On SIGUSR2 it collects
 * the main thread's garbage, and prints the memory that is left as a line of JSON.
 */
const { isMainThread } = require('node:worker_threads')

let collect

function report() {
  collect ??= require('../../../packages/env/dist/node/v8/collect-when-idle').collectorOfV8()
  collect()
  // V8 frees buffers in the background, and waits for that when the next collection begins.
  collect({ type: 'minor' })
  console.log(JSON.stringify(process.memoryUsage()))
}

if (isMainThread) process.on('SIGUSR2', report)
