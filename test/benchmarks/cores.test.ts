import { execFileSync } from 'node:child_process'
import { deepTest } from '../tiers'

const TIMEOUT_MS = 300_000

deepTest(
  'benchmarks: cores, small and throttled: each work has figures',
  () => {
    const flags = '--cores 2 --share 0.15 --scale 0.02 --rounds 1 --callers 2'.split(' ')
    const args = [require.resolve('../../bench/cluster/cores/main'), ...flags]
    const report = execFileSync(process.execPath, args, { encoding: 'utf8', timeout: TIMEOUT_MS })
    expect(report.match(/\| +2 (\| +[\d.,]+ ){5}\|/g)).toHaveLength(6)
  },
  TIMEOUT_MS,
)
