import { copyBytes } from '@cassiopeia/protocol'

/** Longer keys are shown truncated. */
const SHOWN_BYTES_MAX = 256

/** A key with its number of reads and writes. The real numbers may be higher. */
export interface FrequentKey {
  readonly hash: number
  /** The first bytes of the key. */
  readonly key: Buffer
  readonly keyBytes: number
  readonly reads: number
  readonly writes: number
}

/**
 * Finds the most frequent keys in bounded memory: it counts at most `size` keys. A key that gets
 * more than 1/`size` of all requests is certainly among them. The data is in preallocated arrays,
 * because most keys are soon replaced by other keys. Pure.
 *
 * @see Metwally, Agrawal and El Abbadi, "Efficient Computation of Frequent and Top-k Elements in
 * Data Streams", ICDT 2005: Space-Saving.
 */
export class FrequentKeys {
  /** The number of calls of `add`. */
  all = 0
  /** From a key's hash to its index in the arrays. */
  private readonly indexes = new Map<number, number>()
  private readonly hashes: Float64Array
  private readonly reads: Uint32Array
  private readonly writes: Uint32Array
  /**
   * An upper bound for how often each key was added. A key inherits the count of the key that it
   * has replaced.
   */
  private readonly counts: Uint32Array
  private readonly keyBytes: Uint32Array
  private readonly keys: Buffer
  /** No count is below this. */
  private least = 1
  /** Where the search for the next key to replace begins. */
  private cursor = 0

  constructor(private readonly size: number) {
    this.hashes = new Float64Array(size)
    this.reads = new Uint32Array(size)
    this.writes = new Uint32Array(size)
    this.counts = new Uint32Array(size)
    this.keyBytes = new Uint32Array(size)
    this.keys = Buffer.alloc(size * SHOWN_BYTES_MAX)
  }

  /** Counts a request for the key `source[from..to)`. */
  add(hash: number, source: Buffer, from: number, to: number, isWrite: boolean): void {
    this.all += 1
    const index = this.indexes.get(hash) ?? this.begin(hash, source, from, to)
    const column = isWrite ? this.writes : this.reads
    column[index] = column[index]! + 1
    this.counts[index] = this.counts[index]! + 1
  }

  list(): readonly FrequentKey[] {
    return [...this.indexes.values()].map((index) => {
      const at = index * SHOWN_BYTES_MAX
      const keyBytes = this.keyBytes[index]!
      return {
        hash: this.hashes[index]!,
        key: Buffer.from(this.keys.subarray(at, at + Math.min(keyBytes, SHOWN_BYTES_MAX))),
        keyBytes,
        reads: this.reads[index]!,
        writes: this.writes[index]!,
      }
    })
  }

  private begin(hash: number, source: Buffer, from: number, to: number): number {
    const { indexes } = this
    const index = indexes.size < this.size ? indexes.size : this.takeRarest()
    indexes.set(hash, index)
    this.hashes[index] = hash
    this.reads[index] = 0
    this.writes[index] = 0
    this.keyBytes[index] = to - from
    const end = Math.min(to, from + SHOWN_BYTES_MAX)
    copyBytes(source, from, end, this.keys, index * SHOWN_BYTES_MAX)
    return index
  }

  /**
   * Removes one of the keys with the lowest count. @returns its index. Counts only grow, so the
   * search continues where the last one ended.
   */
  private takeRarest(): number {
    const { counts, size } = this
    let lowest = Number.POSITIVE_INFINITY
    for (let passed = 1; counts[this.cursor]! > this.least; passed += 1) {
      lowest = Math.min(lowest, counts[this.cursor]!)
      this.cursor = (this.cursor + 1) % size
      if (passed === size) this.least = lowest
    }
    this.indexes.delete(this.hashes[this.cursor]!)
    return this.cursor
  }
}
