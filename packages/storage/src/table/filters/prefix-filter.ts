import { keyHash } from '@cassiopeia/protocol'
import { KeyFilter } from './bloom-filter'

/** A prefix filter is a Bloom filter that contains each key's prefixes of these lengths. */
const LENGTHS: readonly number[] = [1, 2, 4, 8]
/**
 * The filter also contains each key's *parts*: the prefixes that end with a separator (any
 * character but a letter or digit, as in `cart:42:apples`). It takes at most `PARTS_MAX` parts of a
 * key, within the first `PARTS_BYTES_MAX` bytes.
 */
const PARTS_MAX = 6
const PARTS_BYTES_MAX = 64

const NO_KEY = Buffer.alloc(0)
/** The filter is sized for this many prefixes per key. Most keys add only one or two new ones. */
const PREFIXES_PER_KEY = 2
const BITS_PER_PREFIX = 8
const CELLS_MIN = 1_024
/** Limits the filter to 2 MiB. With more cells than this, the filter has more false positives. */
const CELLS_MAX = 1024 * 1024

function prefixesOf(cells: number): number {
  return Math.min(CELLS_MAX, Math.max(CELLS_MIN, cells)) * PREFIXES_PER_KEY
}

export function prefixFilterBytes(cells: number): number {
  return (prefixesOf(cells) * BITS_PER_PREFIX) / 8
}

/**
 * Tells whether a table may have keys in a range, so that scans can skip the table. Pure.
 *
 * All keys of a range share a common prefix. The filter treats that common prefix like a key, and
 * looks up the prefixes that it would store for such a key. If any of them is missing from the
 * filter, the table has no key in the range.
 */
export class PrefixFilter {
  /** Its memory in bytes, roughly. */
  readonly bytes: number
  private readonly filter: KeyFilter
  private lowest: Buffer | undefined
  private highest = NO_KEY

  /** @param cells The number of keys that will be added. */
  constructor(cells: number) {
    this.filter = KeyFilter.sized(prefixesOf(cells), BITS_PER_PREFIX)
    this.bytes = prefixFilterBytes(cells)
  }

  /** Adds the key `bytes[from..to)`. */
  add(bytes: Buffer, from: number, to: number): void {
    if (this.lowest === undefined || this.lowest.compare(bytes, from, to) > 0) {
      this.lowest = Buffer.from(bytes.subarray(from, to))
    }
    if (this.highest.compare(bytes, from, to) < 0) {
      this.highest = Buffer.from(bytes.subarray(from, to))
    }
    eachPrefix(bytes, from, to, (hash) => {
      this.filter.add(hash)
      return true
    })
  }

  /**
   * @param prefix The prefix that all keys of the range share.
   * @returns false when there is certainly no key from `lower` to below `upper`.
   */
  mayHave(lower: Buffer, upper: Buffer | undefined, prefix: Buffer): boolean {
    if (this.lowest === undefined || this.highest.compare(lower) < 0) return false
    if (upper !== undefined && this.lowest.compare(upper) >= 0) return false
    return eachPrefix(prefix, 0, prefix.length, (hash) => this.filter.has(hash))
  }
}

/**
 * Hashes the prefixes of a key, shortest first, until `take` returns false.
 * @returns false when `take` did.
 */
function eachPrefix(
  bytes: Buffer,
  from: number,
  to: number,
  take: (hash: number) => boolean,
): boolean {
  const end = Math.min(to, from + PARTS_BYTES_MAX)
  let parts = 0
  for (let at = from; at < end; at += 1) {
    const isPart = parts < PARTS_MAX && !isWordByte(bytes[at]!)
    if (isPart) parts += 1
    if (!isPart && !LENGTHS.includes(at + 1 - from)) continue
    if (!take(keyHash(bytes, from, at + 1))) return false
  }
  return true
}

/** Letters, digits and all bytes outside ASCII. */
function isWordByte(byte: number): boolean {
  return (
    (byte >= 48 && byte <= 57) ||
    (byte >= 97 && byte <= 122) ||
    (byte >= 65 && byte <= 90) ||
    byte >= 128
  )
}
