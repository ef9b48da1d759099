/** Exponential back-off: `minMs`, doubled `doublings` times, but at most `maxMs`. */
export function backoffMs(doublings: number, minMs: number, maxMs: number): number {
  return Math.min(maxMs, minMs * 2 ** doublings)
}

/**
 * Like `backoffMs`, but the upper half of the delay is random, so that peers that have failed
 * together do not retry together.
 * @param unit A random number in [0, 1).
 */
export function jitteredBackoffMs(
  doublings: number,
  minMs: number,
  maxMs: number,
  unit: number,
): number {
  const halfMs = backoffMs(doublings, minMs, maxMs) / 2
  return halfMs + halfMs * unit
}
