/**
 * Jest's usual reporter, made safe for a run without workers, such as that of a single file. The
 * reporter then shares the realm with the tests, and its timers may fire while a simulation forbids
 * the real clock.
 */
const { DefaultReporter, VerboseReporter } = require('@jest/reporters')
const { withRealGlobals } = require('./real-globals')

module.exports = function createReporter(globalConfig) {
  const reporter = new (globalConfig.verbose ? VerboseReporter : DefaultReporter)(globalConfig)
  const status = reporter._status
  for (const name of ['_tick', '_emit']) {
    const method = status[name].bind(status)
    status[name] = () => withRealGlobals(method)
  }
  return reporter
}
