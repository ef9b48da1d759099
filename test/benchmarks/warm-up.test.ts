const { allowsRatio, warmUp, warmUpText } = require('../../bench/common/warm-up')
const { summarize } = require('../../bench/requests/compare/summary')

test.each<[string, number[], number, boolean]>([
  ['is constant', [100], 6, true],
  ['falls for three windows', [900, 400, 200, 100], 9, true],
  ['rests for one window', [900, 800, 700, 600, 500, 500, 300, 100], 13, true],
  ['keeps falling slowly', Array.from({ length: 20 }, (_, i) => 0.97 ** i), 20, false],
  ['is unknown', [Number.NaN], 20, false],
  ['is infinite, since no call ends', [Number.POSITIVE_INFINITY], 20, false],
])('benchmarks: warm-up: a time for a call that %s', async (_, times, windows, isWarm) => {
  let at = 0
  const warmth = await warmUp(async () => times[Math.min(at++, times.length - 1)], 20)
  expect([warmth.micros.length, allowsRatio(warmth, 15)]).toEqual([windows, isWarm])
})

test('benchmarks: warm-up: short turns or no evidence: no ratio', () => {
  expect([allowsRatio({ isWarm: true }, 14), allowsRatio(undefined, 15)]).toEqual([false, false])
})

test('benchmarks: warm-up: the report shows each window', () => {
  expect(warmUpText({ micros: [1200, 94.31], isWarm: false })).toBe(
    '1,200 → 94.3 µs (not shown warm)',
  )
})

test.each([true, false])(
  'benchmarks: compare: isWarm is %s: only a warm peer has a ratio',
  (isWarm) => {
    const sample = {
      group: 'sdk-three',
      workload: 'set',
      round: 0,
      seconds: 15,
      figures: { rate: 1 },
    }
    const [{ workloads, warmUps }] = summarize([
      { ...sample, system: 'cassio x3 group' },
      { ...sample, system: 'cassandra x3', warmth: { micros: [1], isWarm } },
    ])
    expect(['cassandra x3' in workloads[0].ratios, warmUps.length]).toEqual([isWarm, 1])
  },
)
