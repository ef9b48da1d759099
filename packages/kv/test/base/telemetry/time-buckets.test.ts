import {
  bucketOf,
  lowestMs,
  percentileMs,
  TIME_BUCKETS,
} from '../../../src/base/telemetry/time-buckets'

describe('time buckets', () => {
  test('time buckets: bounds: each lies in its own bucket, and shorter times in the one before', () => {
    for (let bucket = 1; bucket < TIME_BUCKETS; bucket += 1) {
      const ms = lowestMs(bucket)
      expect([ms, bucketOf(ms), bucketOf(ms * 0.999_999)]).toEqual([ms, bucket, bucket - 1])
      // Beyond the first four, none is wider than a quarter of where it begins.
      if (bucket > 4) expect(ms / lowestMs(bucket - 1)).toBeLessThanOrEqual(1.25)
    }
  })

  test('time buckets: times out of range: go to the first or the last bucket', () => {
    expect([-1, 0, 600_000].map(bucketOf)).toEqual([0, 0, TIME_BUCKETS - 1])
  })

  test('time buckets: percentiles: an eighth off at most', () => {
    const counts = new Float64Array(TIME_BUCKETS)
    expect(percentileMs(counts, 0.5)).toBeNull()
    const times = Array.from({ length: 5_000 }, (_, i) => (0.2 * 1.002 ** i) % 9_000)
    for (const ms of times) counts[bucketOf(ms)]! += 1
    times.sort((a, b) => a - b)
    for (const share of [0.01, 0.5, 0.9, 0.99]) {
      const exactMs = times[Math.ceil(share * times.length) - 1]!
      expect(Math.abs(percentileMs(counts, share)! / exactMs - 1)).toBeLessThan(1 / 8)
    }
  })
})
