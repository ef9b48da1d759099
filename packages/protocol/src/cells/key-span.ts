/** Which keys a scan returns. A key must be within all bounds that are given. */
export interface KeyBounds {
  readonly prefix?: Buffer
  /** Only keys from this one on. */
  readonly from?: Buffer
  /** Only keys below this one. */
  readonly to?: Buffer
}

/** The keys from `lower` up to, but not including, `upper`. Undefined: no bound. */
export interface KeySpan {
  readonly lower: Buffer | undefined
  readonly upper: Buffer | undefined
}

/** The range of the keys that are within all bounds. */
export function spanOf({ prefix, from, to }: KeyBounds): KeySpan {
  return {
    lower: pick(prefix, from, 1),
    upper: pick(prefix && afterPrefix(prefix), to, -1),
  }
}

export function isWithin(key: Buffer, { lower, upper }: KeySpan): boolean {
  if (lower !== undefined && Buffer.compare(key, lower) < 0) return false
  return upper === undefined || Buffer.compare(key, upper) < 0
}

/** @returns the larger bound if `sign` is 1, the smaller bound if it is -1. */
function pick(a: Buffer | undefined, b: Buffer | undefined, sign: 1 | -1): Buffer | undefined {
  if (a === undefined || b === undefined) return a ?? b
  return Buffer.compare(a, b) * sign >= 0 ? a : b
}

/** The smallest key above all keys that begin with `prefix`; undefined if there is none. */
export function afterPrefix(prefix: Buffer): Buffer | undefined {
  let end = prefix.length
  while (end > 0 && prefix[end - 1] === 0xff) end -= 1
  if (end === 0) return undefined
  const after = Buffer.from(prefix.subarray(0, end))
  after[end - 1]! += 1
  return after
}
