/**
 * A reporter for Jest that prints each test as it ends, in the lines that `run-jobs.js` reads.
 * Jest's own waits for the end of the file, which a job that is stopped does not reach.
 */
const { relative } = require('node:path')
const { jestCommand } = require('../jest/jest-command')

/** Tests run in this process, and replace `console` while they do. */
const write = process.stdout.write.bind(process.stdout)
const print = (line) => write(`${line}\n`)

module.exports = class EachTest {
  onTestCaseResult({ path }, { status, fullName, failureMessages }) {
    if (status === 'passed') print(`passed: ${fullName}`)
    if (status !== 'failed') return
    print(`FAILED: ${path}: ${fullName}\n${failureMessages.join('\n')}`)
    print(`replay: ${jestCommand(process.env, relative('', path), fullName)}`)
  }

  onTestFileResult({ path }, { testExecError, failureMessage, testResults }) {
    // With the gate's share of a file, most skipped tests are those that other stages run.
    const skipped = testResults.filter(({ status }) => status === 'pending')
    if (process.env.CASSIO_TEST_DEEP)
      for (const { fullName } of skipped) print(`left out: ${fullName}`)
    if (testExecError === undefined) return
    print(`FAILED: ${path}\n${failureMessage}`)
    print(`replay: ${jestCommand(process.env, relative('', path))}`)
  }
}
