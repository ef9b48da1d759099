const { untilSteady } = require('../../bench/common/steady')

test.each<[string, number[], number, number]>([
  ['is warm from the start', [100], 0, 8],
  ['rises for five turns', [10, 20, 40, 60, 80, 100], 5_000, 13],
  ['never stops rising', Array.from({ length: 99 }, (_, i) => 2 ** i), 38_000, 40],
])('benchmarks: warming up: a rate that %s', async (_, rates, reachedMs, turnCount) => {
  let turns = 0
  const turn = async () => ({ rate: rates[Math.min(turns++, rates.length - 1)] })
  expect([await untilSteady(turn, () => turns * 1_000), turns]).toEqual([reachedMs, turnCount])
})
