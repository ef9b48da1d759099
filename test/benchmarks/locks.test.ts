import { execFileSync } from 'node:child_process'

const TIMEOUT_MS = 120_000

test(
  'benchmarks: locks, small: it has figures for each number of callers, and none fails',
  () => {
    const args = [require.resolve('../../bench/requests/locks'), '--small']
    const report = execFileSync(process.execPath, args, { encoding: 'utf8', timeout: TIMEOUT_MS })
    expect(report.match(/^\| (1|10): Cassiopeia +\| +[\d.,]+ \| +0 \|$/gm)).toHaveLength(2)
  },
  TIMEOUT_MS,
)
