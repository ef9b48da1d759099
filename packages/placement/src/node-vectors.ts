import { mix32 } from '@cassiopeia/protocol'
import { fast1a64 } from 'fnv-plus'
import { HIGH_WORD, KEY_AXES, normalise, SPREAD_A } from './vector'

/** A local alias: in unbundled code, a call through another package's exports is slower. */
const mix = mix32

/** How many unit vectors a node has for each unit of its weight. */
export const VECTORS_PER_WEIGHT = 16

const DRAWS_PER_GAUSSIAN = 12

/**
 * Returns a node's `weight × 16` unit vectors. Each partition has a unit vector too. Where
 * placement has a choice, a node gets the partitions whose vectors are closest to the node's. Each
 * vector is drawn from a Gaussian distribution and normalised, so the directions are spread evenly
 * over the sphere. The vectors depend only on the node's id. A higher weight adds vectors and keeps
 * the earlier ones.
 *
 * A Gaussian number is approximated by the sum of twelve uniform numbers minus six (Irwin–Hall).
 * That is close enough, and gives the same result everywhere, unlike `Math.log` and `Math.cos`.
 */
export function nodeVectors(nodeId: string, weight: number): Float64Array[] {
  // The library returns 16 hexadecimal digits here, although its types say number.
  const digits = String(fast1a64(nodeId))
  const seedHigh = Number.parseInt(digits.slice(0, 8), 16)
  const seedLow = Number.parseInt(digits.slice(8), 16)
  const vectors: Float64Array[] = []
  let draw = 0
  for (let i = 0; i < weight * VECTORS_PER_WEIGHT; i++) {
    const vector = new Float64Array(KEY_AXES)
    for (let axis = 0; axis < KEY_AXES; axis++) {
      let sum = 0
      for (let k = 0; k < DRAWS_PER_GAUSSIAN; k++) {
        const word = mix((seedHigh + Math.imul(draw, SPREAD_A)) | 0)
        sum += mix(word ^ seedLow) >>> 0
        draw += 1
      }
      vector[axis] = sum / HIGH_WORD - DRAWS_PER_GAUSSIAN / 2
    }
    vectors.push(normalise(vector))
  }
  return vectors
}
