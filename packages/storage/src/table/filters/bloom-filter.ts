/**
 * All Bloom filters of SSTables. `BloomFilter` of the package `bloom-filters` sets and tests their
 * bits. The file format fixes which bits a hash selects, so each format gives the library its own
 * `Hashing`. The library's default would also hash each key again, as a string. Pure.
 *
 * - `PieceFilter` serves format 2, whose filters and outlines are divided into pieces.
 * - `KeyFilter` serves format 1, which has one filter for a whole table.
 *
 * @see docs/internals/formats/table.md for how a hash selects its bits.
 */

// Deep imports: the main module of `bloom-filters` would load all its structures and lodash.
import BloomFilter from 'bloom-filters/dist/bloom/bloom-filter'
import Hashing from 'bloom-filters/dist/hashing/hashing'
import { GOLDEN, type Pieces, scaled } from './filter-pieces'

/** A dummy for the library's `element` argument. The hash goes in a field of the `Hashing`. */
const UNUSED = ''
const NO_BYTES: Uint8Array = Buffer.alloc(0)

/** Selects the bits of a mixed hash in the piece that begins at the byte `base`. */
class PieceHashing extends Hashing {
  mixed = 0
  base = 0
  /** A reused array for each number of probes. */
  private readonly indexes: number[][] = []

  override getIndexes(_element: unknown, bits: number, probes: number): number[] {
    this.indexes[probes] ??= Array.from({ length: probes }, () => 0)
    const indexes = this.indexes[probes]
    let word = this.mixed
    for (let i = 0; i < probes; i += 1) {
      word = Math.imul(word, GOLDEN)
      // The highest 3 bits of the word choose the bit, and the next 16 the byte.
      const byte = Math.imul((word >>> 13) & 0xffff, bits >>> 3) >>> 16
      indexes[i] = (this.base + byte) * 8 + (word >>> 29)
    }
    return indexes
  }
}

/**
 * Points one filter of the library at a piece after another, wherever that piece lies. So a cached
 * piece needs no object of its own. It keeps no buffer after a call.
 */
class PieceFilter {
  private readonly hashing = new PieceHashing()
  private readonly bloom = new BloomFilter(8, 1)

  constructor() {
    this.bloom._hashing = this.hashing
  }

  /** Adds the first `count` mixed hashes, each to the piece that it chooses. */
  addAll({ bytes, pieces, pieceBytes, probes }: Pieces, hashes: Int32Array, count: number): void {
    const { bloom, hashing } = this
    this.pointAt(bytes, pieceBytes, probes)
    for (let i = 0; i < count; i += 1) {
      hashing.mixed = hashes[i]!
      hashing.base = scaled(hashing.mixed, pieces) * pieceBytes
      bloom.add(UNUSED)
    }
    bloom._filter.array = NO_BYTES
  }

  /** Whether the piece at `bytes[base..base + length)` may have the mixed hash. */
  has(bytes: Buffer, base: number, length: number, probes: number, mixed: number): boolean {
    const { bloom, hashing } = this
    this.pointAt(bytes, length, probes)
    hashing.mixed = mixed
    hashing.base = base
    const mayHave = bloom.has(UNUSED)
    bloom._filter.array = NO_BYTES
    return mayHave
  }

  private pointAt(bytes: Buffer, pieceBytes: number, probes: number): void {
    const { bloom } = this
    bloom._filter.array = bytes
    bloom._size = pieceBytes * 8
    bloom._nbHashes = probes
  }
}

/** All tables of a thread share this one: the library seeds a random generator for each filter. */
export const pieceFilter: PieceFilter = new PieceFilter()

/**
 * The payload of a filter block of format 1:
 *
 *   0  u32  number of bits, a multiple of 64
 *   4  u8   number of bits that each key sets
 *   5  3 B  zero
 *   8  the bits: bit i is bit i mod 8, from the lowest, of byte i / 8
 */
const FILTER_HEADER_BYTES = 8
const BITS_STEP = 64
/** Bit numbers stay below 2^31, so that integer arithmetic stays quick. */
const BITS_MAX = 2 ** 31 - BITS_STEP
const PROBES_MAX = 16

/**
 * Selects the bits for a hash that the caller has already computed, by double hashing into a reused
 * array. This takes 10 ns per key. The library's own method, which hashes a string, takes 6.6 µs.
 *
 * @see Kirsch and Mitzenmacher, "Less hashing, same performance", ESA 2006.
 */
class FilterHashing extends Hashing {
  hash = 0
  private readonly indexes: number[] = []

  override getIndexes(_element: unknown, bits: number, probes: number): number[] {
    const { hash, indexes } = this
    const low = hash >>> 0
    const high = (hash / 0x1_0000_0000) | 0
    let at = Math.imul(low ^ Math.imul(high, 0x9e3779b1), 0x85ebca6b)
    at = Math.imul(at ^ (at >>> 13), 0xc2b2ae35)
    at ^= at >>> 16
    let step = Math.imul(high ^ (low >>> 12) ^ (low << 20), 0x27d4eb2f)
    step = Math.imul(step ^ (step >>> 15), 0x165667b1)
    step = (step ^ (step >>> 14)) | 1
    // Scale 32 bits to the number of bits: a multiplication is quicker than a remainder.
    const scale = bits / 0x1_0000_0000
    for (let i = 0; i < probes; i += 1) {
      indexes[i] = ((at >>> 0) * scale) | 0
      at = (at + step) | 0
    }
    return indexes
  }
}

/** A filter in one array: that of a table of format 1, or its prefix filter in memory. */
export class KeyFilter {
  private readonly hashing = new FilterHashing()
  private readonly bloom: BloomFilter

  private constructor(bits: number, probes: number, array: Uint8Array | undefined) {
    // With a given `array`, create the smallest filter and replace its bits, to avoid allocating
    // them twice.
    this.bloom = new BloomFilter(array === undefined ? bits : BITS_STEP, probes)
    this.bloom._hashing = this.hashing
    this.hashing.getIndexes(UNUSED, bits, probes)
    if (array === undefined) return
    this.bloom._size = bits
    this.bloom._filter.array = array
  }

  /** An empty filter for `keys` keys. @param bitsPerKey 1 to 32. */
  static sized(keys: number, bitsPerKey: number): KeyFilter {
    const wanted = Math.ceil((keys * bitsPerKey) / BITS_STEP) * BITS_STEP
    const bits = Math.min(BITS_MAX, Math.max(BITS_STEP, wanted))
    const probes = Math.min(PROBES_MAX, Math.max(1, Math.floor(bitsPerKey * Math.LN2)))
    return new KeyFilter(bits, probes, undefined)
  }

  /** @param payload Belongs to the filter from now on. @returns undefined when it is malformed. */
  static decode(payload: Buffer): KeyFilter | undefined {
    if (payload.length < FILTER_HEADER_BYTES) return undefined
    const bits = payload.readUInt32BE(0)
    const probes = payload[4]!
    const isValid = bits > 0 && bits <= BITS_MAX && probes > 0 && probes <= PROBES_MAX
    if (!isValid || payload.length !== FILTER_HEADER_BYTES + bits / 8) return undefined
    return new KeyFilter(bits, probes, payload.subarray(FILTER_HEADER_BYTES))
  }

  /** @param hash 0 to 2^52 − 1. */
  add(hash: number): void {
    this.hashing.hash = hash
    this.bloom.add(UNUSED)
  }

  /** Returns false when no key with this hash was added. */
  has(hash: number): boolean {
    this.hashing.hash = hash
    return this.bloom.has(UNUSED)
  }
}
