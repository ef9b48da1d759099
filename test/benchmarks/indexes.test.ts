import { execFileSync } from 'node:child_process'
import { deepTest } from '../tiers'

const TIMEOUT_MS = 120_000

function reportOf(...flags: string[]): string {
  const args = [require.resolve('../../bench/queries/indexes/main'), '--small', ...flags]
  return execFileSync(process.execPath, args, { encoding: 'utf8', timeout: TIMEOUT_MS })
}

deepTest(
  'benchmarks: indexes, small: both reports have figures',
  () => {
    expect(reportOf()).toMatch(/equality, 10 rows +\| +\d.* – \|/)
    expect(reportOf('--churn', '0.1')).toMatch(/\| 0\.1 +\| +\d/)
  },
  TIMEOUT_MS,
)
