import {
  compareStamps,
  copyBytes,
  type KeyHash,
  type Offset,
  STAMP_BYTES,
  stampMs,
} from '@cassiopeia/protocol'

/** The size of the table of times, which keys share. A power of two. */
const SLOTS = 65_536
/** With `WAYS`, several times the writes that busy coordinators have in flight. A power of two. */
const BUCKETS = 4_096
/** The most entries of a bucket. */
const WAYS = 8

/**
 * Tells up to which time a key may have a weak write that no majority has. Pure.
 *
 * A key's newest weak write first gets an entry of its own, which goes when a coordinator reports
 * that a majority has accepted that write or a later one. If a bucket is full, the time of its
 * oldest entry moves to a slot that many keys share, and that never falls. So the answer may be too
 * high. It is too low only if two keys with weak writes have the same 52-bit hash.
 */
export class WeakTimes {
  private readonly slots = new Float64Array(SLOTS)
  private readonly sizes: Uint8Array
  /**
   * A bucket's entries are `buckets` apart. Most buckets have at most one, so the entries in use
   * lie together, and stay in the processor's cache.
   */
  private readonly hashes: Float64Array
  private readonly stamps: Buffer

  constructor(private readonly buckets: number = BUCKETS) {
    this.sizes = new Uint8Array(buckets)
    this.hashes = new Float64Array(buckets * WAYS)
    this.stamps = Buffer.alloc(buckets * WAYS * STAMP_BYTES)
  }

  /** Returns 0 if the key has no such write. */
  newestMs(hash: KeyHash): number {
    const entry = this.find(hash)
    return Math.max(this.slots[hash & (SLOTS - 1)]!, entry < 0 ? 0 : this.msOf(entry))
  }

  /** Adds a weak write with the stamp at `source[at]`. */
  add(hash: KeyHash, source: Buffer, at: Offset): void {
    const entry = this.find(hash)
    if (entry < 0) this.set(this.allocate(hash & (this.buckets - 1)), hash, source, at)
    else if (this.compare(source, at, entry) > 0) this.set(entry, hash, source, at)
  }

  /** Raises the key's time for good. */
  raise(hash: KeyHash, ms: number): void {
    if (ms > this.slots[hash & (SLOTS - 1)]!) this.slots[hash & (SLOTS - 1)] = ms
  }

  /** A majority has accepted the key's write with the stamp at `source[at]`. */
  onChosen(hash: KeyHash, source: Buffer, at: Offset): void {
    const entry = this.find(hash)
    if (entry < 0 || this.compare(source, at, entry) < 0) return
    const bucket = hash & (this.buckets - 1)
    this.sizes[bucket]! -= 1
    const last = bucket + this.sizes[bucket]! * this.buckets
    if (last !== entry) this.set(entry, this.hashes[last]!, this.stamps, last * STAMP_BYTES)
  }

  /** Returns the key's entry, or -1. */
  private find(hash: KeyHash): number {
    const bucket = hash & (this.buckets - 1)
    const end = this.sizes[bucket]! * this.buckets
    for (let entry = bucket; entry < end; entry += this.buckets) {
      if (this.hashes[entry] === hash) return entry
    }
    return -1
  }

  private allocate(bucket: number): number {
    const size = this.sizes[bucket]!
    if (size < WAYS) {
      this.sizes[bucket] = size + 1
      return bucket + size * this.buckets
    }
    let oldest = bucket
    for (let entry = bucket; entry < this.hashes.length; entry += this.buckets) {
      if (this.msOf(entry) < this.msOf(oldest)) oldest = entry
    }
    this.raise(this.hashes[oldest]!, this.msOf(oldest))
    return oldest
  }

  private set(entry: number, hash: KeyHash, source: Buffer, at: Offset): void {
    this.hashes[entry] = hash
    copyBytes(source, at, at + STAMP_BYTES, this.stamps, entry * STAMP_BYTES)
  }

  private compare(source: Buffer, at: Offset, entry: number): number {
    return compareStamps(source, at, this.stamps, entry * STAMP_BYTES)
  }

  private msOf(entry: number): number {
    return stampMs(this.stamps, entry * STAMP_BYTES)
  }
}
