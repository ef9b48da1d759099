/** A *code* is the form of a point in memory. It is never stored, so any release may change it. */
import { BYTES_FROM, dotOf, type VectorSpace } from '@cassiopeia/cql'
import { type CodedQuery, type CodeMemory, PAGE_BYTES } from './code-memory'

const { abs, clz32 } = Math

/** A rotation mixes groups of this many dimensions. Points are padded with zeros to a multiple. */
const MIXED = 128
/** The standard deviation of an estimate, divided by the query's length and the code's factor. */
const DEVIATION = 0.6
/** A score is the estimate plus this many standard deviations. More cost time, and fewer recall. */
const CONFIDENCE = 0.7

export interface Coder {
  /** How many codes a page has. */
  readonly slots: number
  write(memory: CodeMemory, page: number, slot: number, point: Float64Array): void
  prepare(query: Float64Array): CodedQuery
}

export function coderFor(space: VectorSpace, centre: Float64Array): Coder {
  return space.dimensions < BYTES_FROM ? new FloatCoder(space) : new SignCoder(space, centre)
}

/** Returns the median of each dimension. Unlike the mean, no single huge point can move it far. */
export function centreOf(points: readonly Float64Array[]): Float64Array {
  const column = new Float64Array(points.length)
  return points[0]!.map((_, at) => {
    for (let each = 0; each < column.length; each++) column[each] = points[each]![at]!
    return column.sort()[column.length >> 1]!
  })
}

/** A block has four points: first their first dimensions, then their second ones, and so on. */
class FloatCoder implements Coder {
  readonly slots: number

  constructor(private readonly space: VectorSpace) {
    this.slots = 4 * Math.floor(PAGE_BYTES / (16 * space.dimensions))
  }

  write({ floats }: CodeMemory, page: number, slot: number, point: Float64Array): void {
    const from = page / 4 + (slot & ~3) * point.length + (slot & 3)
    for (let at = 0; at < point.length; at++) floats[from + 4 * at] = point[at]!
  }

  prepare(query: Float64Array): CodedQuery {
    const bytes = new Uint8Array(new Float32Array(query).buffer)
    const isDot = Number(this.space.similarity === 'dot_product')
    const run: CodedQuery['run'] = (kernel, at, end, out) =>
      kernel.scoreFloats(at, end, out, bytes.length, isDot)
    return { bytes, shift: 0, blockSlots: 4, blockBytes: 4 * bytes.length, run }
  }
}

/**
 * Keeps one bit for each dimension, by the method known as RaBitQ. Let c be the centre, and r a
 * point minus c. The code has the signs s of r after a fixed rotation, which spreads r evenly. For
 * any rotated p, `factor * (p · s)` estimates p · r, where the factor is |r|² / (r · s).
 *
 * The error grows with |p|, so p is only the part of the query q that the centre does not explain:
 *
 *   distance:     p = q - c    score = p · r + offset - |p|² / 2      offset = -|r|² / 2
 *   dot product:  p = q - wc   score = p · r + w * offset + q · c     offset = c · r
 *
 * A block has 16 codes: their first bytes, their second bytes and so on; then their factors, and
 * their offsets. So one instruction looks up four signs of 16 codes in a table of the query.
 */
class SignCoder implements Coder {
  readonly slots: number
  private readonly blockBytes: number
  private readonly isDot: boolean
  private readonly rotated: Float64Array
  /** Pseudo-random signs, in the size that makes the rotation keep lengths. */
  private readonly flips: Float64Array

  constructor(
    { dimensions, similarity }: VectorSpace,
    private readonly centre: Float64Array,
  ) {
    this.isDot = similarity === 'dot_product'
    this.rotated = new Float64Array(MIXED * Math.ceil(dimensions / MIXED))
    this.blockBytes = 2 * this.rotated.length + 128
    this.slots = 16 * Math.floor(PAGE_BYTES / this.blockBytes)
    let state = 1
    this.flips = centre.map(() => {
      state = (Math.imul(state, 1_664_525) + 1_013_904_223) | 0
      return (state < 0 ? -1 : 1) / Math.sqrt(MIXED)
    })
  }

  write({ bytes, floats }: CodeMemory, page: number, slot: number, point: Float64Array): void {
    const { centre } = this
    const rest = this.rotate(point, 1)
    const block = page + (slot >> 4) * this.blockBytes
    let magnitudes = Number.MIN_VALUE
    let squares = 0
    for (let from = 0; from < rest.length; from += 8) {
      let signs = 0
      for (let at = from + 7; at >= from; at--) {
        const element = rest[at]!
        signs = (signs << 1) | +(element > 0)
        magnitudes += abs(element)
        squares += element * element
      }
      bytes[block + 2 * from + (slot & 15)] = signs
    }
    const at = (block + 2 * rest.length) / 4 + (slot & 15)
    floats[at] = squares / magnitudes
    floats[at + 16] = this.isDot ? dotOf(centre, point) - dotOf(centre, centre) : -squares / 2
  }

  prepare(query: Float64Array): CodedQuery {
    const { centre, isDot } = this
    const weight = isDot ? dotOf(query, centre) / (dotOf(centre, centre) || 1) : 1
    const rest = this.rotate(query, weight)
    const squares = dotOf(rest, rest)
    const tables = rest.length / 4
    // Entry 0 of a table stands for four negative signs. Each set bit adds an element twice.
    const sums = new Float64Array(16 * tables)
    let highest = 2 ** -100
    for (let at = 0; at < sums.length; at++) {
      const from = 4 * (at >> 4)
      const bit = 31 - clz32(at & 15)
      sums[at] =
        bit < 0
          ? -(rest[from]! + rest[from + 1]! + rest[from + 2]! + rest[from + 3]!)
          : sums[at - (1 << bit)]! + 2 * rest[from + bit]!
      if (sums[at]! > highest) highest = sums[at]!
    }
    const step = (2 * highest) / Math.min(63, Math.floor(0xffff / tables))
    const bytes = new Uint8Array(sums.length)
    for (let at = 0; at < sums.length; at++) bytes[at] = (sums[at]! + highest) / step + 0.5
    const base = CONFIDENCE * DEVIATION * Math.sqrt(squares) - tables * highest
    const { blockBytes } = this
    const run: CodedQuery['run'] = (kernel, at, end, out) =>
      kernel.scoreSigns(at, end, out, bytes.length, step, base, weight)
    return {
      bytes,
      shift: isDot ? dotOf(query, centre) : -squares / 2,
      blockSlots: 16,
      blockBytes,
      run,
    }
  }

  /**
   * Subtracts a multiple of the centre, and applies Hadamard's transform. The groups interleave,
   * since many models put most of a vector's length into its first dimensions.
   */
  private rotate(point: Float64Array, weight: number): Float64Array {
    const { rotated, centre, flips } = this
    const { length } = rotated
    for (let at = 0; at < point.length; at++) {
      rotated[at] = (point[at]! - weight * centre[at]!) * flips[at]!
    }
    rotated.fill(0, point.length)
    for (let stride = length >> 1, mixed = 1; mixed < MIXED; stride >>= 1, mixed *= 2) {
      for (let end = stride; end < length; end += 2 * stride) {
        for (let at = end - stride; at < end; at++) {
          const first = rotated[at]!
          const second = rotated[at + stride]!
          rotated[at] = first + second
          rotated[at + stride] = first - second
        }
      }
    }
    return rotated
  }
}
