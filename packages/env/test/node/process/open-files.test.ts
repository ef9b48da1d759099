import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { testOnUnix } from '../../../../../test/needs'

testOnUnix('ulimit')('open files: no /proc: the limit is found without a report', () => {
  const program = `
    const { connectionsPossible } = require(process.argv[1])
    require('node:fs').readFileSync = () => { throw new Error('there is no /proc') }
    process.report.getReport = () => { throw new Error('a report asks DNS about each socket') }
    console.log(connectionsPossible())`
  const built = join(__dirname, '../../../dist/node/process/open-files.js')
  const args = ['-c', 'ulimit -n 200 && exec "$@"', 'sh', process.execPath, '-e', program, built]
  expect(spawnSync('sh', args, { encoding: 'utf8' })).toMatchObject({ stdout: '100\n', stderr: '' })
})
