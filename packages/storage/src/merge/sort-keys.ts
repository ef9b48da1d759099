/** Groups of up to this many keys use insertion sort, which compares keys byte by byte. */
const INSERTION_MAX = 12
/** Doubles represent integers of this many bits exactly. */
const EXACT_BITS = 53

/** Key `i` has `lengths[i]` bytes from `starts[i]` on in `buffers[bufferOf[i]]`. */
export interface KeyLocations {
  readonly buffers: readonly Uint8Array[]
  readonly bufferOf: Uint32Array
  readonly starts: Uint32Array
  readonly lengths: Uint16Array
}

/**
 * Sorts keys by their bytes, as `Buffer.compare` orders them, most significant bytes first.
 *
 * 1. Take a group of keys that begin with the same bytes. At first this is all keys.
 * 2. Skip any further bytes that they have in common.
 * 3. For each key, pack its next few bytes (the *window*) and its index in the group (its *rank*)
 *    into one double. Sort these numbers with `Float64Array.sort`.
 * 4. Keys with the same window form new groups. Repeat until every group has one key.
 *
 * This takes a few passes, whereas a sort by comparison would read each key some 20 times.
 *
 * Pure. All keys must be different.
 *
 * @see McIlroy, Bostic, McIlroy, "Engineering Radix Sort", Computing Systems 6, 1993.
 */
export class KeySorter {
  private readonly packed: Float64Array
  private readonly before: Uint32Array
  /** Groups still to be sorted, three numbers each: from, to, and the common prefix's length. */
  private readonly groups: number[] = []

  /** @param groupMax The most keys that `sort` may be given in one call. */
  constructor(
    private readonly keys: KeyLocations,
    groupMax: number,
  ) {
    this.packed = new Float64Array(groupMax)
    this.before = new Uint32Array(groupMax)
  }

  /** Sorts `order[from..to)`, whose elements are indexes of keys. */
  sort(order: Uint32Array, from: number, to: number): void {
    const { groups } = this
    groups.push(from, to, 0)
    while (groups.length > 0) {
      const depth = groups.pop()!
      const groupTo = groups.pop()!
      const groupFrom = groups.pop()!
      if (groupTo - groupFrom <= INSERTION_MAX) this.insertionSort(order, groupFrom, groupTo, depth)
      else
        this.sortByWindow(
          order,
          groupFrom,
          groupTo,
          depth + this.common(order, groupFrom, groupTo, depth),
        )
    }
  }

  private insertionSort(order: Uint32Array, from: number, to: number, depth: number): void {
    for (let i = from + 1; i < to; i += 1) {
      const key = order[i]!
      let j = i - 1
      while (j >= from && this.isAbove(order[j]!, key, depth)) {
        order[j + 1] = order[j]!
        j -= 1
      }
      order[j + 1] = key
    }
  }

  /** Whether key `a` comes after key `b`. Their first `depth` bytes are equal. */
  private isAbove(a: number, b: number, depth: number): boolean {
    const { buffers, bufferOf, starts, lengths } = this.keys
    const aBytes = buffers[bufferOf[a]!]!
    const bBytes = buffers[bufferOf[b]!]!
    const aStart = starts[a]!
    const bStart = starts[b]!
    const aLength = lengths[a]!
    const bLength = lengths[b]!
    const shorter = aLength < bLength ? aLength : bLength
    for (let i = depth; i < shorter; i += 1) {
      const difference = aBytes[aStart + i]! - bBytes[bStart + i]!
      if (difference !== 0) return difference > 0
    }
    return aLength > bLength
  }

  /** The number of bytes after the first `depth` that all keys of the group have in common. */
  private common(order: Uint32Array, from: number, to: number, depth: number): number {
    const { buffers, bufferOf, starts, lengths } = this.keys
    const first = order[from]!
    const firstBytes = buffers[bufferOf[first]!]!
    const firstStart = starts[first]! + depth
    let common = lengths[first]! - depth
    for (let i = from + 1; i < to && common > 0; i += 1) {
      const key = order[i]!
      const bytes = buffers[bufferOf[key]!]!
      const start = starts[key]! + depth
      if (lengths[key]! - depth < common) common = lengths[key]! - depth
      let same = 0
      while (same < common && bytes[start + same] === firstBytes[firstStart + same]) same += 1
      common = same
    }
    return common
  }

  private sortByWindow(order: Uint32Array, from: number, to: number, depth: number): void {
    const count = to - from
    const rankBits = 32 - Math.clz32(count - 1)
    const windowBytes = (EXACT_BITS - rankBits) >>> 3
    const ranks = 2 ** rankBits
    const packed = this.packed.subarray(0, count)
    const { before } = this
    for (let rank = 0; rank < count; rank += 1) {
      const key = order[from + rank]!
      before[rank] = key
      packed[rank] = this.window(key, depth, windowBytes) * ranks + rank
    }
    packed.sort()
    let tiesFrom = from
    let tiedWindow = -1
    for (let i = 0; i < count; i += 1) {
      const value = packed[i]!
      const window = Math.floor(value / ranks)
      order[from + i] = before[value - window * ranks]!
      if (window === tiedWindow) continue
      this.orderTies(order, tiesFrom, from + i, depth + windowBytes)
      tiesFrom = from + i
      tiedWindow = window
    }
    this.orderTies(order, tiesFrom, to, depth + windowBytes)
  }

  /** The key's bytes from `depth` on as one number. A shorter key is padded with zeros. */
  private window(key: number, depth: number, windowBytes: number): number {
    const { buffers, bufferOf, starts, lengths } = this.keys
    const bytes = buffers[bufferOf[key]!]!
    const start = starts[key]! + depth
    const left = lengths[key]! - depth
    const held = left < windowBytes ? left : windowBytes
    let window = 0
    for (let i = 0; i < held; i += 1) window = window * 256 + bytes[start + i]!
    return window * 256 ** (windowBytes - held)
  }

  /**
   * Orders the keys in `order[from..to)`, whose windows are equal and end at byte `depth`. A key
   * that ends within the window was padded with zeros, so it is a prefix of the longer keys. Such
   * keys come first, ordered by length. The other keys follow, as a group for the next pass.
   */
  private orderTies(order: Uint32Array, from: number, to: number, depth: number): void {
    if (to - from < 2) return
    const { lengths } = this.keys
    let endedTo = from
    for (let i = from; i < to; i += 1) {
      const key = order[i]!
      if (lengths[key]! > depth) continue
      order[i] = order[endedTo]!
      let j = endedTo - 1
      while (j >= from && lengths[order[j]!]! > lengths[key]!) {
        order[j + 1] = order[j]!
        j -= 1
      }
      order[j + 1] = key
      endedTo += 1
    }
    if (to - endedTo > 1) this.groups.push(endedTo, to, depth)
  }
}
