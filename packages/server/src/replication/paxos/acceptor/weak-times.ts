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
/** The hashes of a bucket fill one cache line. */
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
  /** The hash of each entry's key, plus 1. A free entry has 0. */
  private readonly owners: Float64Array
  private readonly stamps: Buffer

  constructor(private readonly buckets: number = BUCKETS) {
    this.owners = new Float64Array(buckets * WAYS)
    this.stamps = Buffer.alloc(buckets * WAYS * STAMP_BYTES)
  }

  /** Returns 0 if the key has no such write. */
  newestMs(hash: KeyHash): number {
    const entry = this.find(hash, hash + 1)
    return Math.max(this.slots[hash & (SLOTS - 1)]!, entry < 0 ? 0 : this.msOf(entry))
  }

  /** Adds a weak write with the stamp at `source[at]`. */
  add(hash: KeyHash, source: Buffer, at: Offset): void {
    let entry = this.find(hash, hash + 1)
    if (entry >= 0 && compareStamps(source, at, this.stamps, entry * STAMP_BYTES) <= 0) return
    if (entry < 0) entry = this.find(hash, 0)
    if (entry < 0) entry = this.evict(hash)
    this.owners[entry] = hash + 1
    copyBytes(source, at, at + STAMP_BYTES, this.stamps, entry * STAMP_BYTES)
  }

  /** Raises the key's time for good. */
  raise(hash: KeyHash, ms: number): void {
    if (ms > this.slots[hash & (SLOTS - 1)]!) this.slots[hash & (SLOTS - 1)] = ms
  }

  /** A majority has accepted the key's write with the stamp at `source[at]`. */
  onChosen(hash: KeyHash, source: Buffer, at: Offset): void {
    const entry = this.find(hash, hash + 1)
    if (entry >= 0 && compareStamps(source, at, this.stamps, entry * STAMP_BYTES) >= 0) {
      this.owners[entry] = 0
    }
  }

  /** Returns the entry of `owner` in the key's bucket, or -1. */
  private find(hash: KeyHash, owner: number): number {
    const first = (hash & (this.buckets - 1)) * WAYS
    for (let entry = first; entry < first + WAYS; entry += 1) {
      if (this.owners[entry] === owner) return entry
    }
    return -1
  }

  private evict(hash: KeyHash): number {
    const first = (hash & (this.buckets - 1)) * WAYS
    let oldest = first
    for (let entry = first + 1; entry < first + WAYS; entry += 1) {
      if (this.msOf(entry) < this.msOf(oldest)) oldest = entry
    }
    this.raise(this.owners[oldest]! - 1, this.msOf(oldest))
    return oldest
  }

  private msOf(entry: number): number {
    return stampMs(this.stamps, entry * STAMP_BYTES)
  }
}
