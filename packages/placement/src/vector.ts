import { mix32 } from '@cassiopeia/protocol'

/** A local alias: in unbundled code, a call through another package's exports is slower. */
const mix = mix32

/** A key's hash is expanded to this many 64-bit lanes, each one coordinate of its vector. */
export const KEY_LANES = 10

export const HIGH_WORD = 0x1_0000_0000
const SIGN_WORD = 0x8000_0000
/** 2^21. A lane is two 32-bit words. A double holds the high word and 21 bits of the low word. */
const LOW_BITS_WORD = 0x20_0000
/** Large odd multipliers, which spread a counter over all bits of a word. */
export const SPREAD_A = 0x9e3779b1
const SPREAD_B = 0x85ebca77

/**
 * The high word of a key's lane `i` is `mix32(laneOrigin + i · laneStep)`, where the step is odd.
 * Origin and step come from two functions, so that the hot path allocates no object.
 */
export function laneOrigin(hash: number): number {
  return mix((hash | 0) ^ Math.imul((hash / HIGH_WORD) | 0, SPREAD_A))
}

export function laneStep(hash: number): number {
  return mix(((hash | 0) + Math.imul((hash / HIGH_WORD) | 0, SPREAD_B) + SPREAD_A) | 0) | 1
}

/**
 * Expands a key's hash to 640 bits: ten lanes of 64 bits, each as an unsigned high and low word.
 * Mixing one 52-bit hash is far cheaper than a 640-bit FNV hash of the key, and no test finds a
 * dependence between the lanes' bits.
 * @param hash The result of {@link keyHash}.
 */
export function lanes(hash: number): Uint32Array {
  const words = new Uint32Array(2 * KEY_LANES)
  const origin = laneOrigin(hash)
  const step = laneStep(hash)
  for (let lane = 0; lane < KEY_LANES; lane++) {
    words[2 * lane] = mix((origin + Math.imul(lane, step)) | 0)
    words[2 * lane + 1] = mix(((step ^ SPREAD_B) + Math.imul(lane, origin | 1)) | 0)
  }
  return words
}

/**
 * A key as a point. Each coordinate is a lane, read as a signed 64-bit number and divided by 2^63.
 * It uses the lane's upper 53 bits, the precision of a double, so it is exact and lies in [-1, 1).
 */
export function keyVector(hash: number): Float64Array {
  const words = lanes(hash)
  const vector = new Float64Array(KEY_LANES)
  for (let lane = 0; lane < KEY_LANES; lane++) {
    const high = words[2 * lane]! | 0
    const fraction = (words[2 * lane + 1]! >>> 11) / LOW_BITS_WORD
    vector[lane] = (high + fraction) / SIGN_WORD
  }
  return vector
}

/** Scales a vector to length 1, in place. */
export function normalise(vector: Float64Array): Float64Array {
  let squares = 0
  for (let lane = 0; lane < KEY_LANES; lane++) squares += vector[lane]! * vector[lane]!
  const length = Math.sqrt(squares)
  for (let lane = 0; lane < KEY_LANES; lane++) vector[lane] = vector[lane]! / length
  return vector
}

/**
 * How similar a node is to a partition: the largest inner product of one of the node's vectors with
 * the partition's vector. All are unit vectors, so this is the cosine of the smallest angle. The
 * order of the additions affects rounding, so it must stay lane by lane.
 */
export function similarity(
  vectorsOfNode: readonly Float64Array[],
  partitionVector: Float64Array,
): number {
  let largest = -2
  for (let i = 0; i < vectorsOfNode.length; i++) {
    const vector = vectorsOfNode[i]!
    let product = 0
    for (let lane = 0; lane < KEY_LANES; lane++) product += vector[lane]! * partitionVector[lane]!
    if (product > largest) largest = product
  }
  return largest
}
