import { resized } from '../../words'
import { BEGINNINGS_MAX, type BeginningRule, Beginnings } from './beginnings'
import { pieceFilter } from './bloom-filter'
import { emptyBloom, type Pieces } from './filter-pieces'
import { scramble } from './locator'

/**
 * An *outline* is a Bloom filter whose entries are selected prefixes of keys, their *beginnings*.
 * It has at most `ENTRIES_PER_KEY` entries per key, plus `ENTRIES_PER_PARTITION` per partition.
 *
 * Four entries per key are enough for consecutive decimal ids, where each digit ends a beginning.
 * With 4,096 partitions, neighbours in a partition are about 4,096 apart, so only their last 3.6
 * digits or so make new beginnings. The entries per partition are for the beginnings that all keys
 * share, which are stored once for each partition.
 */
const ENTRIES_PER_KEY = 4
const ENTRIES_PER_PARTITION = 8
/** An outline with fewer entries than its limit gives each up to this many times `bitsPerKey`. */
const BITS_FACTOR_MAX = 1.6
/** The most bits that one entry sets. More would make a flush slower, and save few reads. */
const PROBES_MAX = 3

/** The pieces of an outline that holds the first `depth` beginnings of each key. */
export interface Outline extends Pieces {
  readonly depth: number
}

/** The filter's hash for a beginning in a partition. `beginning` is the beginning's own hash. */
export function outlineHash(beginning: number, partition: number): number {
  return scramble(beginning ^ Math.imul(partition, 0x9e3779b1))
}

/**
 * Builds one outline for each section (group of blocks) of a table. Each beginning is hashed with
 * its partition. A scan for a prefix probes the outline for each partition, and reads blocks only
 * where there may be keys. Pure.
 *
 * Long random keys have many beginnings that no other key has. So an outline takes only the first
 * `depth` beginnings of each key, with the highest depth that keeps it within its size limit.
 */
export class OutlineBuilder {
  private readonly beginnings: Beginnings
  /** The hash of each entry, and its rank: its index among the beginnings of its key. */
  private hashes = new Int32Array(4_096)
  private ranks = new Uint8Array(4_096)
  private length = 0
  /** The number of entries with each rank. */
  private readonly counts = new Uint32Array(BEGINNINGS_MAX)
  private entriesMax = 0
  private partition = -1
  /** Only this many beginnings of a key are hashed: the previous outline had no space for more. */
  private depthMax = BEGINNINGS_MAX

  constructor(rules: readonly BeginningRule[]) {
    this.beginnings = new Beginnings(rules)
  }

  /** Adds `key[from..to)`, which shares `shared` bytes with the last key of its partition. */
  add(partition: number, key: Buffer, from: number, to: number, shared: number): void {
    const { beginnings, counts } = this
    const isFirst = partition !== this.partition
    this.partition = partition
    this.entriesMax += isFirst ? ENTRIES_PER_KEY + ENTRIES_PER_PARTITION : ENTRIES_PER_KEY
    beginnings.ofKey(key, from, to, isFirst ? 0 : shared, this.depthMax)
    let { length } = this
    if (length + BEGINNINGS_MAX > this.hashes.length) this.grow()
    const { hashes, ranks } = this
    for (let rank = beginnings.known; rank < beginnings.count; rank += 1) {
      hashes[length] = outlineHash(beginnings.hashes[rank]!, partition)
      ranks[length] = rank
      counts[rank]! += 1
      length += 1
    }
    this.length = length
  }

  /** Ends an outline, and begins the next. @returns undefined when no key has a beginning. */
  finish(bitsPerKey: number, pieceBytesMax: number): Outline | undefined {
    const { counts, hashes, ranks, length, entriesMax, depthMax } = this
    let depth = 0
    let entries = 0
    for (; depth < depthMax && entries + counts[depth]! <= entriesMax; depth += 1) {
      entries += counts[depth]!
    }
    this.depthMax = depth < depthMax ? depth + 1 : BEGINNINGS_MAX
    this.length = 0
    this.entriesMax = 0
    this.partition = -1
    counts.fill(0)
    if (entries === 0) return undefined
    const bits = Math.min(entriesMax, entries * BITS_FACTOR_MAX) * bitsPerKey
    const probes = Math.min(PROBES_MAX, Math.max(1, Math.floor((bits / entries) * Math.LN2)))
    const bloom = emptyBloom(bits, probes, pieceBytesMax)
    keepBelow(depth, ranks, hashes, length)
    pieceFilter.addAll(bloom, hashes, entries)
    return { ...bloom, depth }
  }

  private grow(): void {
    this.hashes = resized(this.hashes, new Int32Array(this.hashes.length * 2))
    this.ranks = resized(this.ranks, new Uint8Array(this.ranks.length * 2))
  }
}

/** Moves the hashes whose rank is below `depth` to the front. */
function keepBelow(depth: number, ranks: Uint8Array, hashes: Int32Array, length: number): void {
  let kept = 0
  for (let i = 0; i < length; i += 1) {
    hashes[kept] = hashes[i]!
    // Adds 1 if the rank is below `depth`, by the sign bit. A branch would often be mispredicted.
    kept += (ranks[i]! - depth) >>> 31
  }
}
