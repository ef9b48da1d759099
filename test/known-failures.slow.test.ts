import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { KNOWN_FAILURES } from './known-failures'

/** Returns the titles of the tests that the gate runs in these files. */
function titlesIn(files: readonly string[]): string[] {
  const args = ['--collectTests', '--json', '--runInBand', '--runTestsByPath', ...files]
  const { stdout } = spawnSync(process.execPath, [require.resolve('jest/bin/jest'), ...args], {
    cwd: join(__dirname, '..'),
    env: { ...process.env, CASSIO_TEST_DEEP: '' },
    encoding: 'utf8',
  })
  const { testResults } = JSON.parse(stdout) as {
    testResults: { assertionResults: { title: string; status: string }[] }[]
  }
  const tests = testResults.flatMap(({ assertionResults }) => assertionResults)
  return tests.filter(({ status }) => status !== 'pending').map(({ title }) => title)
}

// `testSeeds` checks that each still fails. It would not notice an entry whose test has gone.
test('known failures: each names a test that the gate runs', () => {
  const files = [...new Set(KNOWN_FAILURES.map(({ file }) => file))]
  const titles = files.length === 0 ? [] : titlesIn(files)
  expect(KNOWN_FAILURES.filter(({ test }) => !titles.includes(test))).toEqual([])
})
