/** Runs a test file as Jest does, and adds its processor time to the result for the reporter. */
const { default: runFile } = require('jest-circus/runner')
const { processorMs } = require('./processor-ms')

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
