/**
 * The number of buckets into which durations are sorted. Each doubling of the duration is divided
 * into four buckets, so a percentile is at most an eighth off. Durations are counted in units of
 * 1/64 ms, so that 1 ms, 2 ms, 4 ms and so on fall on bucket boundaries. Pure.
 */
export const TIME_BUCKETS = 77
const LAST = TIME_BUCKETS - 1
const UNITS = 64
const STEPS = 4

/** @param ms At most nine hours. Everything above 16 s is in the last bucket. */
export function bucketOf(ms: number): number {
  const units = (ms * UNITS) | 0
  if (units < STEPS) return units < 0 ? 0 : units
  const octave = 31 - Math.clz32(units)
  const bucket = (octave - 1) * STEPS + ((units >>> (octave - 2)) & (STEPS - 1))
  return bucket < LAST ? bucket : LAST
}

/** The shortest duration in a bucket, which is also the upper limit of the one before. */
export function lowestMs(bucket: number): number {
  if (bucket < STEPS) return bucket / UNITS
  const octave = Math.floor(bucket / STEPS) + 1
  return ((STEPS + (bucket % STEPS)) * 2 ** (octave - 2)) / UNITS
}

/**
 * @param counts The number of requests in each bucket.
 * @param share For example 0.99, for the duration that 99 % of the requests do not exceed.
 * @returns milliseconds; null if `counts` is all zero.
 */
export function percentileMs(counts: ArrayLike<number>, share: number): number | null {
  let all = 0
  for (let i = 0; i < TIME_BUCKETS; i += 1) all += counts[i]!
  if (all === 0) return null
  let left = all * share
  let bucket = 0
  while (bucket < LAST && left > counts[bucket]!) {
    left -= counts[bucket]!
    bucket += 1
  }
  const fromMs = lowestMs(bucket)
  // The last bucket has no upper limit.
  if (bucket === LAST) return fromMs
  return fromMs + (lowestMs(bucket + 1) - fromMs) * (left / counts[bucket]!)
}
