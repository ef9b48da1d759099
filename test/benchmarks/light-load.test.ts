import { execFileSync } from 'node:child_process'
import { deepTest } from '../tiers'

const { shareDuring } = require('../../bench/requests/light-load/events')

const TIMEOUT_MS = 120_000

test('benchmarks: light load: a call counts once if any event overlaps it', () => {
  const spans = (...pairs: number[][]) => pairs.map(([fromMs, toMs]) => ({ fromMs, toMs }))
  const events = spans([30, 31], [10, 20], [11, 12])
  expect(shareDuring(spans([0, 40], [1, 2], [15, 16], [21, 29], [50, 51]), events)).toBe(2 / 5)
})

deepTest(
  'benchmarks: light load, small: it has figures and pauses, and no ratio without a warm peer',
  () => {
    const args = [require.resolve('../../bench/requests/light-load/main'), '--small']
    const report = execFileSync(process.execPath, args, { encoding: 'utf8', timeout: TIMEOUT_MS })
    expect(report).toMatch(/1,000\/s: p99 of set, ms +\| +\d.* – \|/)
    expect(report).toContain('replacing the file mark')
  },
  TIMEOUT_MS,
)
