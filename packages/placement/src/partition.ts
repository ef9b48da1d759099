import {
  hasHashTags,
  hashTagOf,
  isColocatedKey,
  isKeyspaceKey,
  KEYSPACE_PREFIX_BYTES,
  type KeyHash,
  keyHash,
  keyspaceIdOfKey,
  keyspaceNumber,
  LOCAL_KEYSPACE_ID,
  localPartitionOf,
  mix32,
  type Partition,
  partitionOfToken,
  tokenOfKey,
} from '@cassiopeia/protocol'
import { axisOrigin, axisStep, KEY_AXES, normalise } from './vector'

/** A local alias: in unbundled code, a call through another package's exports is slower. */
const mix = mix32
/** Keyspace keys and colocated keys (which name a partition) begin with this non-UTF-8 byte. */
const RESERVED_BYTE = 0xff

/** A key hashes to a point with ten axes. Each axis gives a bit of the partition's number. */
export const PARTITION_BITS_MIN = KEY_AXES
/** An axis can give a second bit, but no more. */
export const PARTITION_BITS_MAX = 2 * KEY_AXES
export const DEFAULT_PARTITION_BITS = 12

/** @throws RangeError unless `partitionBits` is an integer from 10 to 20. */
export function checkPartitionBits(partitionBits: number): void {
  if (
    !Number.isInteger(partitionBits) ||
    partitionBits < PARTITION_BITS_MIN ||
    partitionBits > PARTITION_BITS_MAX
  ) {
    throw new RangeError(
      `partitionBits must be an integer from ${PARTITION_BITS_MIN} to ${PARTITION_BITS_MAX}, ` +
        `got ${partitionBits}`,
    )
  }
}

/**
 * Returns the partition of a hashed key. The hash yields a point with ten axes (`vector.ts`). A
 * grid divides the space of these points, and each cell of the grid is one partition. Use {@link
 * partitionOfKey} if the key may be colocated, or in a keyspace.
 *
 * Bit `i` of the partition (0 to 9) is the sign bit of axis `i`. If there are more than ten bits,
 * bit `10 + i` is the second highest bit of axis `i`. So a finer grid refines a coarser grid: the
 * low bits are the same.
 *
 * This runs for each request. So it computes only the upper 32 bits of each axis, allocates
 * nothing, and does not check `partitionBits`, which the cluster map keeps between 10 and 20.
 * @param hash The result of {@link keyHash}.
 */
export function partitionOf(hash: number, partitionBits: number): number {
  const step = axisStep(hash)
  const finerAxes = partitionBits - KEY_AXES
  let word = axisOrigin(hash)
  let partition = 0
  let axis = 0
  for (; axis < finerAxes; axis++) {
    const high = mix(word)
    partition |= ((high >>> 31) << axis) | (((high >>> 30) & 1) << (KEY_AXES + axis))
    word = (word + step) | 0
  }
  for (; axis < KEY_AXES; axis++) {
    partition |= (mix(word) >>> 31) << axis
    word = (word + step) | 0
  }
  return partition
}

/**
 * Returns the partition of any key: its keyspace's number × 2^`partitionBits`, plus the number of
 * its grid cell. A colocated key names its cell. Any other key is hashed, without its keyspace
 * prefix. In a keyspace with hash tags, only the key's `{tag}` is hashed, if it has one. A local
 * key gets its local partition, which no cluster map has, so that replicas refuse requests for it.
 */
export function partitionOfKey(key: Uint8Array, partitionBits: number): Partition {
  return partitionOfKeyAt(key, 0, key.length, keyHash(key, 0, key.length), partitionBits)
}

/** Like {@link partitionOfKey}, for the key `bytes[from..to)`, whose hash is known. */
export function partitionOfKeyAt(
  bytes: Uint8Array,
  from: number,
  to: number,
  hash: KeyHash,
  partitionBits: number,
): Partition {
  if (bytes[from] !== RESERVED_BYTE) return partitionOf(hash, partitionBits)
  const id = keyspaceIdOfKey(bytes, from, to)
  const block = keyspaceNumber(id) << partitionBits
  if (isColocatedKey(bytes, from, to)) {
    const local = id === LOCAL_KEYSPACE_ID ? localPartitionOf(bytes, from, to) : undefined
    return local ?? block + partitionOfToken(tokenOfKey(bytes, from), partitionBits)
  }
  if (id === 0) return partitionOf(hash, partitionBits)
  return block + partitionOf(positionHash(bytes, from, to), partitionBits)
}

/** The hash that selects the grid cell of the key `bytes[from..to)`. Not for colocated keys. */
export function positionHash(bytes: Uint8Array, from = 0, to: number = bytes.length): number {
  const id = keyspaceIdOfKey(bytes, from, to)
  const start = id === 0 ? from : from + KEYSPACE_PREFIX_BYTES
  const tag = hasHashTags(id) ? hashTagOf(bytes, start, to) : undefined
  return keyHash(bytes, tag?.from ?? start, tag?.to ?? to)
}

/**
 * Returns the partitions [`first`, `end`) that can hold keys with this prefix: all partitions of
 * the keyspace, or a single partition if the prefix contains a whole hash tag.
 */
export function partitionsOfPrefix(
  prefix: Uint8Array,
  partitionBits: number,
): { readonly first: number; readonly end: number } {
  const id = isKeyspaceKey(prefix) ? keyspaceIdOfKey(prefix) : 0
  const isTagged = hasHashTags(id) && hashTagOf(prefix, KEYSPACE_PREFIX_BYTES) !== undefined
  const first = isTagged
    ? partitionOfKey(prefix, partitionBits)
    : keyspaceNumber(id) << partitionBits
  return { first, end: first + (isTagged ? 1 : 2 ** partitionBits) }
}

/**
 * The partition whose cell of the grid contains a point. For the vector of a key this equals
 * {@link partitionOf} of its hash.
 * @param vector Ten coordinates in [-1, 1).
 */
export function partitionOfVector(vector: Float64Array, partitionBits: number): number {
  let partition = 0
  for (let axis = 0; axis < KEY_AXES; axis++) {
    const coordinate = vector[axis]!
    const negative = coordinate < 0
    if (negative) partition |= 1 << axis
    // An axis with two bits has four cells, divided at −1/2, 0 and 1/2.
    const upperHalf = negative ? coordinate >= -0.5 : coordinate >= 0.5
    if (upperHalf && axis < partitionBits - KEY_AXES) partition |= 1 << (KEY_AXES + axis)
  }
  return partition
}

/**
 * The point that represents a partition, as a unit vector. Before normalisation, each coordinate is
 * twice that of the grid cell's centre: ±1 in an axis with one bit, ±0.5 or ±1.5 with two bits.
 */
export function partitionVector(partition: number, partitionBits: number): Float64Array {
  const vector = new Float64Array(KEY_AXES)
  for (let axis = 0; axis < KEY_AXES; axis++) {
    const negative = ((partition >>> axis) & 1) === 1
    if (axis >= partitionBits - KEY_AXES) {
      vector[axis] = negative ? -1 : 1
    } else {
      const upperHalf = ((partition >>> (KEY_AXES + axis)) & 1) === 1
      const lowest = negative ? -1.5 : 0.5
      vector[axis] = upperHalf ? lowest + 1 : lowest
    }
  }
  return normalise(vector)
}
