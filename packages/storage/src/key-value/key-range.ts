import { afterPrefix, KEY_BYTES_MAX, keyLengthError } from '@cassiopeia/protocol'
import { type Bytes, checkNames, notBytes } from './arguments'
import { UTF8_BYTES_PER_UNIT, writeText } from './write-bytes'

/** Selects the entries of an iteration. All given conditions must hold. */
export interface KeyRange {
  /** Only this partition, counted from 0. Default: all. */
  readonly partition?: number | undefined
  readonly gt?: Bytes | undefined
  readonly gte?: Bytes | undefined
  readonly lt?: Bytes | undefined
  readonly lte?: Bytes | undefined
  /** Only keys that begin with these bytes. */
  readonly prefix?: Bytes | undefined
  /** The maximum number of entries, 0 or more. Default: all. */
  readonly limit?: number | undefined
  /** Whether the iteration begins with the last entry. Default false. */
  readonly reverse?: boolean | undefined
}

/** A parsed `KeyRange`: in each partition, the keys from `lower` to below `upper`. */
export interface IterationBounds {
  readonly firstPartition: number
  readonly lastPartition: number
  /** The smallest key; undefined: no bound. */
  readonly lower: Buffer | undefined
  /** The smallest key that is too large; undefined: no bound. */
  readonly upper: Buffer | undefined
  readonly limit: number
  readonly reverse: boolean
}

const NAMES: ReadonlySet<string> = new Set([
  'partition',
  'gt',
  'gte',
  'lt',
  'lte',
  'prefix',
  'limit',
  'reverse',
])

/**
 * Copies the bytes of the bounds.
 * @throws TypeError, RangeError, CassioError CASSIO_KEY_TOO_LARGE.
 */
export function parseRange(range: KeyRange, partitions: number): IterationBounds {
  checkNames(range, NAMES, 'a range')
  const { partition, reverse = false } = range
  if (typeof reverse !== 'boolean') throw new TypeError('reverse must be true or false')
  if (partition !== undefined) checkWhole('partition', partition, partitions - 1)
  const limit = range.limit ?? Number.POSITIVE_INFINITY
  if (limit !== Number.POSITIVE_INFINITY) checkWhole('limit', limit, Number.MAX_SAFE_INTEGER)
  const prefix = boundOf('prefix', range.prefix)
  return {
    firstPartition: partition ?? 0,
    lastPartition: partition ?? partitions - 1,
    lower: larger(larger(prefix, boundOf('gte', range.gte)), keyAbove(boundOf('gt', range.gt))),
    upper: smaller(
      smaller(prefix && afterPrefix(prefix), boundOf('lt', range.lt)),
      keyAbove(boundOf('lte', range.lte)),
    ),
    limit,
    reverse,
  }
}

export function isEmptySpan({ lower, upper, limit }: IterationBounds): boolean {
  if (limit === 0 || upper?.length === 0) return true
  return lower !== undefined && upper !== undefined && Buffer.compare(lower, upper) >= 0
}

/** How many 0xff bytes `keyBelow` appends, to get close to the largest key below its argument. */
const PADDING_BYTES = 32

/**
 * Returns a key just below `lower`, so that a scan that starts after the result begins at `lower`.
 * Only very unusual keys lie between the result and `lower`.
 * @returns undefined when no key is below `lower`.
 */
export function keyBelow(lower: Buffer): Buffer | undefined {
  const end = lower.length - 1
  const last = lower[end]
  if (last === undefined) return undefined
  // No key lies between a key and the same key followed by a zero byte.
  if (last === 0) return end === 0 ? undefined : lower.subarray(0, end)
  const below = Buffer.alloc(Math.min(lower.length + PADDING_BYTES, KEY_BYTES_MAX), 0xff)
  lower.copy(below)
  below[end] = last - 1
  below.fill(0xff, end + 1)
  return below
}

/** Unlike a key, a bound may be empty: it is below every key, and a prefix of every key. */
function boundOf(name: string, bound: Bytes | undefined): Buffer | undefined {
  if (bound === undefined) return undefined
  const bytes = encode(name, bound)
  if (bytes.length > KEY_BYTES_MAX) throw keyLengthError(bytes.length)
  return bytes
}

function encode(name: string, bound: Bytes): Buffer {
  if (typeof bound === 'string') {
    const bytes = Buffer.allocUnsafe(bound.length * UTF8_BYTES_PER_UNIT)
    return bytes.subarray(0, writeText(bytes, 0, bound, name))
  }
  if (bound instanceof Uint8Array) return Buffer.from(bound)
  throw notBytes(name, bound)
}

/** The smallest key above `key`. */
export function keyAbove(key: Buffer | undefined): Buffer | undefined {
  return key && Buffer.concat([key, Buffer.alloc(1)])
}

function larger(a: Buffer | undefined, b: Buffer | undefined): Buffer | undefined {
  if (a === undefined || b === undefined) return a ?? b
  return Buffer.compare(a, b) >= 0 ? a : b
}

function smaller(a: Buffer | undefined, b: Buffer | undefined): Buffer | undefined {
  if (a === undefined || b === undefined) return a ?? b
  return Buffer.compare(a, b) <= 0 ? a : b
}

function checkWhole(name: string, value: number, max: number): void {
  if (Number.isInteger(value) && value >= 0 && value <= max) return
  throw new RangeError(`${name} must be a whole number from 0 to ${max}, not ${String(value)}`)
}
