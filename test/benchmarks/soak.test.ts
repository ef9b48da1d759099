const { expiring, TTL_MS } = require('../../bench/operations/soak/expiring')
const { LIMITS, trendOf } = require('../../bench/operations/soak/trends')

test.each([
  ['a low first period', [100, 500, 500, 500, 510, 510], true],
  ['a saw', [500, 400, 600, 400, 600, 400], true],
  ['a leak', [400, 440, 480, 520, 560, 600], false],
  ['a period without a call', [400, 400, undefined, 400, undefined, 800], false],
  ['two periods', [400, 800], undefined],
])('benchmarks: soak: the trend of %s', (_, values, isFlat) => {
  expect(trendOf(values, LIMITS.memory)?.isFlat).toBe(isFlat)
})

test.each([
  ['keeps values for their time to live', TTL_MS, 0, undefined],
  ['loses values', TTL_MS / 3, 0, /is lost/],
  ['keeps values for ever', Number.POSITIVE_INFINITY, 0, /has not expired/],
  ['changes values', TTL_MS, 1, /is wrong/],
])('benchmarks: soak: a store that %s', async (_, keptMs, cutBytes, fault) => {
  const values: Buffer[] = []
  let nowMs = 0
  const store = {
    perSecond: 1,
    write: (_n: number, value: Buffer) => values.push(value.subarray(cutBytes)),
    read: (n: number) => (nowMs < n * 1_000 + keptMs ? values[n] : undefined),
  }
  const program = expiring(store, () => nowMs)
  const run = async () => {
    for (; nowMs < 2 * TTL_MS; nowMs += 1_000) await program.call(nowMs / 1_000)
  }
  if (fault === undefined) await expect(run()).resolves.toBeUndefined()
  else await expect(run()).rejects.toThrow(fault)
})
