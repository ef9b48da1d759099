import { execFileSync } from 'node:child_process'
import { deepTest } from '../tiers'

const TIMEOUT_MS = 120_000

deepTest(
  'benchmarks: slow node, small: it has figures before and after each fault',
  () => {
    const main = require.resolve('../../bench/cluster/slow-node/main')
    const args = [main, '--small', '--faults', 'link,processor']
    const report = execFileSync(process.execPath, args, { encoding: 'utf8', timeout: TIMEOUT_MS })
    for (const fault of ['link', 'processor']) {
      const row = new RegExp(`^\\| ${fault}: Cassiopeia +(\\| +[\\d.,]+ ){8}\\|$`, 'gm')
      expect(report.match(row)).toHaveLength(3)
    }
  },
  TIMEOUT_MS,
)
