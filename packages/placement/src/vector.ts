import { mix32 } from '@cassiopeia/protocol'

/** A local alias: in unbundled code, a call through another package's exports is slower. */
const mix = mix32

/** A key's hash is expanded to a 64-bit coordinate on each of this many axes. */
export const KEY_AXES = 10

export const HIGH_WORD = 0x1_0000_0000
const SIGN_WORD = 0x8000_0000
/** 2^21. Of a coordinate's two 32-bit words, a double holds the high one and 21 bits of the low. */
const LOW_BITS_WORD = 0x20_0000
/** Large odd multipliers, which spread a counter over all bits of a word. */
export const SPREAD_A = 0x9e3779b1
const SPREAD_B = 0x85ebca77

/**
 * The high word of a key's axis `i` is `mix32(axisOrigin + i · axisStep)`, where the step is odd.
 * Origin and step come from two functions, so that the hot path allocates no object.
 */
export function axisOrigin(hash: number): number {
  return mix((hash | 0) ^ Math.imul((hash / HIGH_WORD) | 0, SPREAD_A))
}

export function axisStep(hash: number): number {
  return mix(((hash | 0) + Math.imul((hash / HIGH_WORD) | 0, SPREAD_B) + SPREAD_A) | 0) | 1
}

/**
 * Expands a key's hash to 640 bits: an unsigned high and low word for each of ten axes.
 * Mixing one 52-bit hash is far cheaper than a 640-bit FNV hash of the key, and no test finds a
 * dependence between the axes' bits.
 * @param hash The result of {@link keyHash}.
 */
export function axisWords(hash: number): Uint32Array {
  const words = new Uint32Array(2 * KEY_AXES)
  const origin = axisOrigin(hash)
  const step = axisStep(hash)
  for (let axis = 0; axis < KEY_AXES; axis++) {
    words[2 * axis] = mix((origin + Math.imul(axis, step)) | 0)
    words[2 * axis + 1] = mix(((step ^ SPREAD_B) + Math.imul(axis, origin | 1)) | 0)
  }
  return words
}

/**
 * A key as a point. Each axis has 64 bits, read as a signed 64-bit number and divided by 2^63.
 * It uses the axis's upper 53 bits, the precision of a double, so it is exact and lies in [-1, 1).
 */
export function keyVector(hash: number): Float64Array {
  const words = axisWords(hash)
  const vector = new Float64Array(KEY_AXES)
  for (let axis = 0; axis < KEY_AXES; axis++) {
    const high = words[2 * axis]! | 0
    const fraction = (words[2 * axis + 1]! >>> 11) / LOW_BITS_WORD
    vector[axis] = (high + fraction) / SIGN_WORD
  }
  return vector
}

/** Scales a vector to length 1, in place. */
export function normalise(vector: Float64Array): Float64Array {
  let squares = 0
  for (let axis = 0; axis < KEY_AXES; axis++) squares += vector[axis]! * vector[axis]!
  const length = Math.sqrt(squares)
  for (let axis = 0; axis < KEY_AXES; axis++) vector[axis] = vector[axis]! / length
  return vector
}

/**
 * How similar a node is to a partition: the largest inner product of one of the node's vectors with
 * the partition's vector. All are unit vectors, so this is the cosine of the smallest angle. The
 * order of the additions affects rounding, so it must stay axis by axis.
 */
export function similarity(
  vectorsOfNode: readonly Float64Array[],
  partitionVector: Float64Array,
): number {
  let largest = -2
  for (let i = 0; i < vectorsOfNode.length; i++) {
    const vector = vectorsOfNode[i]!
    let product = 0
    for (let axis = 0; axis < KEY_AXES; axis++) product += vector[axis]! * partitionVector[axis]!
    if (product > largest) largest = product
  }
  return largest
}
