import { headOf } from '../memtable/key-bytes'

/**
 * The separators of a table's blocks, prepared for binary search. A block's separator is its entry
 * in the index: a position between the previous block's last cell and its own first cell. Pure.
 *
 * The separators of one partition form a *range*. Their keys mostly share a long prefix, so a
 * search compares the wanted key with that prefix only once. After that the search compares
 * numbers: each separator has a *head*, the 4 bytes after the prefix, padded with zeros. The
 * remaining bytes are compared only if the heads are equal.
 */
export class Separators {
  private readonly heads: Int32Array
  /** The partition of each range, in rising order. */
  private readonly rangePartitions: Uint32Array
  /** The end of each range, which is the start of the next. */
  private readonly rangeEnds: Uint32Array
  /**
   * For each range, the length of the prefix that its keys share. The separator of a partition's
   * first block has an empty key, which is left out of this.
   */
  private readonly rangeShared: Uint16Array

  /**
   * @param partitions The partition of each separator, ascending.
   * @param keyEnds For each separator the end of its key in `keys`, where the next key begins;
   *   ascending.
   */
  constructor(
    partitions: Uint32Array,
    private readonly keyEnds: Uint32Array,
    private readonly keys: Buffer,
  ) {
    const ends = rangeEndsOf(partitions)
    this.heads = new Int32Array(partitions.length)
    this.rangeEnds = ends
    this.rangePartitions = new Uint32Array(ends.length)
    this.rangeShared = new Uint16Array(ends.length)
    for (let range = 0; range < ends.length; range += 1) {
      this.rangePartitions[range] = partitions[ends[range]! - 1]!
      this.prepare(range)
    }
  }

  /** Memory in bytes, without the constructor's arguments. */
  get bytes(): number {
    const { heads, rangePartitions, rangeEnds, rangeShared } = this
    const ranges = rangePartitions.byteLength + rangeEnds.byteLength + rangeShared.byteLength
    return heads.byteLength + ranges
  }

  /**
   * The last separator at or below (partition, `key[from..to)`); -1 if all are in later partitions.
   */
  find(partition: number, key: Buffer, from: number, to: number): number {
    const range = this.rangeOf(partition)
    if (range < 0) return -1
    const end = this.rangeEnds[range]!
    if (this.rangePartitions[range] !== partition) return end - 1
    const shared = this.rangeShared[range]!
    let low = this.lowest(range)
    let high = end
    const order = this.compareToShared(end - 1, shared, key, from, to)
    if (order !== 0) return order < 0 ? low : end - 1
    const { heads } = this
    const rest = from + shared
    const head = headOf(key, rest, to)
    while (high - low > 1) {
      const middle = (low + high) >>> 1
      const other = heads[middle]!
      const above = other === head ? this.isAbove(middle, shared, key, rest, to) : other > head
      if (above) high = middle
      else low = middle
    }
    return low
  }

  keyOf(separator: number): Buffer {
    return this.keys.subarray(this.keyAt(separator), this.keyEnds[separator]!)
  }

  /** The last range whose partition is not above `partition`; -1 when all are above. */
  private rangeOf(partition: number): number {
    const { rangePartitions } = this
    let low = -1
    let high = rangePartitions.length
    while (high - low > 1) {
      const middle = (low + high) >>> 1
      if (rangePartitions[middle]! > partition) high = middle
      else low = middle
    }
    return low
  }

  /** The result of `find` for a key below all non-empty keys of the range. */
  private lowest(range: number): number {
    const start = range === 0 ? 0 : this.rangeEnds[range - 1]!
    return start === 0 || this.keyAt(start) === this.keyEnds[start] ? start : start - 1
  }

  private keyAt(separator: number): number {
    return separator === 0 ? 0 : this.keyEnds[separator - 1]!
  }

  /**
   * Compares the key with the first `shared` bytes of separator `last`; 0 if it begins with them.
   */
  private compareToShared(
    last: number,
    shared: number,
    key: Buffer,
    from: number,
    to: number,
  ): number {
    const { keys } = this
    const at = this.keyAt(last)
    const length = Math.min(shared, to - from)
    for (let i = 0; i < length; i += 1) {
      const difference = key[from + i]! - keys[at + i]!
      if (difference !== 0) return difference
    }
    return length - shared
  }

  /** Whether the separator is above the key. Compares only `key[rest..to)`, after the prefix. */
  private isAbove(
    separator: number,
    shared: number,
    key: Buffer,
    rest: number,
    to: number,
  ): boolean {
    const { keys } = this
    const end = this.keyEnds[separator]!
    let at = this.keyAt(separator) + shared
    for (let keyAt = rest; at < end; keyAt += 1) {
      if (keyAt === to) return true
      const difference = keys[at]! - key[keyAt]!
      if (difference !== 0) return difference > 0
      at += 1
    }
    return false
  }

  private prepare(range: number): void {
    const { heads, keyEnds, keys } = this
    const end = this.rangeEnds[range]!
    const first = this.lowest(range) + 1
    if (first >= end) return
    // All keys between two sorted keys share the prefix that those two share.
    const shared = this.sharedBytes(first, end - 1)
    this.rangeShared[range] = shared
    for (let i = first; i < end; i += 1)
      heads[i] = headOf(keys, this.keyAt(i) + shared, keyEnds[i]!)
  }

  private sharedBytes(a: number, b: number): number {
    const { keyEnds, keys } = this
    const aAt = this.keyAt(a)
    const bAt = this.keyAt(b)
    const length = Math.min(keyEnds[a]! - aAt, keyEnds[b]! - bAt)
    let i = 0
    while (i < length && keys[aAt + i] === keys[bAt + i]) i += 1
    return i
  }
}

function rangeEndsOf(partitions: Uint32Array): Uint32Array {
  const { length } = partitions
  let ranges = 0
  for (let i = 0; i < length; i += 1) if (partitions[i] !== partitions[i + 1]) ranges += 1
  const ends = new Uint32Array(ranges)
  let range = 0
  for (let i = 0; i < length; i += 1) {
    if (partitions[i] === partitions[i + 1]) continue
    ends[range] = i + 1
    range += 1
  }
  return ends
}
