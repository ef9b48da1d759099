/**
 * The postings of a vector index, and the scores by which vectors are ranked.
 *
 *   term:  01 | u32 a hash of the vector
 *   value: f32 unit | for each dimension an i8 in that unit
 *
 * Below `BYTES_FROM` dimensions, or if the unit is negative, the value has an f32 for each instead.
 *
 * A *point* is a vector in doubles. Under the cosine it has the length 1, so that the Euclidean
 * distance gives the same order. A *score* is the dot product, or else minus half the squared
 * distance. It rises with Cassandra's similarity, but is not rounded to a float.
 */
import { invalid } from '../../common/errors'
import type { SimilarityName } from '../../schema'
import type { Predicate } from './candidates'

const { abs, floor, imul } = Math

export const VECTOR_TERM_TAG = 1
export const VECTOR_TERM_BYTES = 5
/** With fewer dimensions, neighbours lie so close together that only floats tell them apart. */
export const BYTES_FROM = 128
/** As in Cassandra. The squares of larger numbers may overflow a float. */
const ELEMENT_MAX = 1e17
/** Twice the standard deviation of the rounding to a unit. */
const ROUNDING = 0.58

export interface VectorSpace {
  readonly dimensions: number
  readonly similarity: SimilarityName
}

/** Asks for the rows with the highest scores among those that may satisfy all predicates. */
export interface NearestRequest {
  readonly kind: 'nearest'
  readonly index: string
  readonly vector: Buffer
  readonly count: number
  /** If set, only candidates whose upper bounds are lower. */
  readonly below: number | null
  readonly predicates: readonly Predicate[]
  /** The first four bytes of the lowest and the highest row. */
  readonly tokens: readonly [number, number]
  /** Whether an earlier answer had too few good rows. Its postings may be stale. */
  readonly isRepeat: boolean
  /** Whether a replica that is loading the index waits, instead of leaving the call to others. */
  readonly waits: boolean
}

/** A candidate, a nearly certain lower bound of its score, and a likely upper one. */
export type Neighbour = readonly [row: string, lower: number, upper: number]
/**
 * By falling upper bounds. Fewer than `count` are all that the replica has. 'scarce' means that the
 * nearest vectors have too few matches, so the coordinator should read the matching rows.
 */
export type NearestAnswer = readonly Neighbour[] | 'loading' | 'scarce'

/** Fills `point` from a serialized vector. @returns false if the vector cannot be ranked. */
export function readPoint(space: VectorSpace, vector: Buffer, point: Float64Array): boolean {
  if (vector.length !== 4 * point.length) return false
  const floats = new DataView(vector.buffer, vector.byteOffset, vector.length)
  let squares = 0
  for (let at = 0; at < point.length; at++) {
    const element = floats.getFloat32(4 * at)
    if (!(abs(element) <= ELEMENT_MAX)) return false
    point[at] = element
    squares += element * element
  }
  if (space.similarity !== 'cosine') return true
  const factor = 1 / Math.sqrt(squares)
  for (let at = 0; at < point.length; at++) point[at]! *= factor
  return squares > 0
}

/** Like `readPoint`, for a client's vector. */
export function checkedPoint(
  space: VectorSpace,
  vector: Buffer,
  point: Float64Array = new Float64Array(space.dimensions),
): Float64Array {
  if (readPoint(space, vector, point)) return point
  throw invalid(
    readPoint({ ...space, similarity: 'euclidean' }, vector, point)
      ? 'Zero vectors cannot be indexed or queried with cosine similarity'
      : 'Vectors cannot be indexed or queried unless all elements lie between -1e17 and 1e17',
  )
}

export function dotOf(a: Float64Array, b: Float64Array): number {
  let sum = 0
  for (let at = 0; at < a.length; at++) sum += a[at]! * b[at]!
  return sum
}

export function squaredDistanceOf(a: Float64Array, b: Float64Array): number {
  let sum = 0
  for (let at = 0; at < a.length; at++) {
    const difference = a[at]! - b[at]!
    sum += difference * difference
  }
  return sum
}

export function scoreOf({ similarity }: VectorSpace, a: Float64Array, b: Float64Array): number {
  return similarity === 'dot_product' ? dotOf(a, b) : -squaredDistanceOf(a, b) / 2
}

/** Returns how far the score of a posting's point probably lies from that of its vector. */
export function marginOf(
  space: VectorSpace,
  queryLength: number,
  score: number,
  unit: number,
): number {
  const lever = space.similarity === 'dot_product' ? queryLength : Math.sqrt(-2 * score)
  const bias = space.similarity === 'dot_product' ? 0 : (unit * space.dimensions) / 16
  return unit * (ROUNDING * lever + bias)
}

/** Allocating a point for each write would cost more than making its posting. */
const scratchPoints = new WeakMap<VectorSpace, Float64Array>()

/** Returns memory for a point, which is valid until the next call. */
export function scratchPointOf(space: VectorSpace): Float64Array {
  if (!scratchPoints.has(space)) scratchPoints.set(space, new Float64Array(space.dimensions))
  return scratchPoints.get(space)!
}

/** Returns the vector's posting, or none if the vector cannot be ranked. */
export function vectorPostings(
  space: VectorSpace,
  vector: Buffer,
  row: Buffer,
): { term: Buffer; row: Buffer; value: Buffer }[] {
  const point = scratchPointOf(space)
  if (!readPoint(space, vector, point)) return []
  const { length } = point
  let largest = 2 ** -100
  let hash = 0
  const words = new DataView(vector.buffer, vector.byteOffset, vector.length)
  for (let at = 0; at < length; at++) {
    if (abs(point[at]!) > largest) largest = abs(point[at]!)
    hash = imul(hash ^ words.getInt32(4 * at), 0x9e3779b1)
    hash = imul(hash ^ (hash >>> 16), 0x85ebca6b)
    hash ^= hash >>> 13
  }
  const term = Buffer.allocUnsafe(VECTOR_TERM_BYTES)
  term[0] = VECTOR_TERM_TAG
  term.writeInt32BE(hash, 1)
  const hasBytes = length >= BYTES_FROM && !isFinerThan(largest / 127, point)
  const unit = Math.fround(largest / (hasBytes ? 127 : 2 ** 22))
  const value = Buffer.allocUnsafe(4 + (hasBytes ? 1 : 4) * length)
  value.writeFloatBE(hasBytes || length < BYTES_FROM ? unit : -unit)
  for (let at = 0; at < length; at++) {
    if (hasBytes) value[4 + at] = floor(point[at]! / unit + 0.5)
    else value.writeFloatBE(point[at]!, 4 + 4 * at)
  }
  return [{ term, row, value }]
}

/** Whether most elements differ by less than a unit, as beside a huge offset or a huge element. */
function isFinerThan(unit: number, point: Float64Array): boolean {
  let votes = 0
  for (let at = 1; at < point.length; at++) {
    const difference = abs(point[at]! - point[at - 1]!)
    if (difference > 0) votes += difference < unit ? 1 : -1
  }
  return votes > 0
}

/** Fills `point` from the value of a posting at `bytes[from]`, and returns the value's unit. */
export function readPostedPoint(bytes: Buffer, from: number, point: Float64Array): number {
  const unit = bytes.readFloatBE(from)
  const { length } = point
  if (length >= BYTES_FROM && unit > 0) {
    for (let at = 0; at < length; at++) point[at] = ((bytes[from + 4 + at]! << 24) >> 24) * unit
  } else for (let at = 0; at < length; at++) point[at] = bytes.readFloatBE(from + 4 + 4 * at)
  return abs(unit)
}
