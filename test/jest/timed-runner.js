/** Runs a test file as Jest does, and adds its processor time to the result for the reporter. */
const { readFileSync } = require('node:fs')
const { default: runFile } = require('jest-circus/runner')

/** Linux reports times in ticks of this length, whatever the kernel's own rate is. */
const TICK_MS = 10

/**
 * Returns the processor time of this process. On Linux it includes the children that have ended.
 */
function processorMs() {
  const { user, system } = process.cpuUsage()
  const ownMs = (user + system) / 1_000
  if (process.platform !== 'linux') return ownMs
  const text = readFileSync('/proc/self/stat', 'latin1')
  // The fields after the program's name begin with the third; cutime and cstime are 16 and 17.
  const [childUser, childSystem] = text
    .slice(text.lastIndexOf(')') + 2)
    .split(' ')
    .slice(13)
  return ownMs + (Number(childUser) + Number(childSystem)) * TICK_MS
}

module.exports = async function runTimed(globalConfig, config, environment, runtime, ...rest) {
  const startMs = processorMs()
  const result = await runFile(globalConfig, config, environment, runtime, ...rest)
  const { productLoadMs } = runtime
  Object.assign(result.perfStats, {
    processorMs: processorMs() - startMs - productLoadMs,
    productLoadMs,
  })
  return result
}
