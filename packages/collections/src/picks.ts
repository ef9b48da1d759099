import { mix32, ownRefusal } from '@cassiopeia/protocol'

/** Returns a random number from a uniform distribution, 0 <= n < 1. */
export type Unit = () => number

/** Limits random picks that may repeat, or else a tiny request could ask for a huge reply. */
export const REPEATED_MAX = 100_000

/** Returns a function that draws a seed at its first call, and returns the same one afterwards. */
export function seedOnce(unit: Unit): () => number {
  let seed: number | undefined
  return () => {
    seed ??= pick(2 ** 32, unit)
    return seed
  }
}

/** Returns a deterministic generator: a Weyl sequence from `seed`, mixed as in SplitMix. */
export function seededUnit(seed: number): Unit {
  let state = seed
  return () => {
    state = (state + 0x9e3779b9) | 0
    return (mix32(state) >>> 0) / 2 ** 32
  }
}

export function pick(limit: number, unit: Unit): number {
  return Math.min(limit - 1, Math.floor(unit() * limit))
}

/**
 * Picks `count` different integers in [0, limit), or all if there are fewer, and sorts them.
 *
 * @see Bentley and Floyd, "A sample of brilliance", CACM 1987
 */
export function pickDistinct(limit: number, count: number, unit: Unit): number[] {
  if (count >= limit) return Array.from({ length: limit }, (_, i) => i)
  const picked = new Set<number>()
  for (let top = limit - count; top < limit; top += 1) {
    const found = pick(top + 1, unit)
    picked.add(picked.has(found) ? top : found)
  }
  return [...picked].sort((a, b) => a - b)
}

/**
 * Picks indexes as SRANDMEMBER and HRANDFIELD do. A negative count asks for exactly `-count`
 * indexes, which may repeat.
 * @throws ReplyError if `-count` exceeds REPEATED_MAX.
 */
export function pickCounted(limit: number, count: number, unit: Unit): number[] {
  if (count >= 0) return pickDistinct(limit, count, unit)
  if (count < -REPEATED_MAX) {
    throw ownRefusal(`value is out of range: a negative count must be at least -${REPEATED_MAX}`)
  }
  return limit === 0 ? [] : Array.from({ length: -count }, () => pick(limit, unit))
}
