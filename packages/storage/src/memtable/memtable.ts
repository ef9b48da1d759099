import {
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  cellKeyLength,
  cellSize,
  compareStamps,
  FIRST_LOCAL_PARTITION,
  invariant,
  isTombstone,
  type KeyHash,
  LOCAL_SLOTS,
  mix32,
  type Offset,
  type Partition,
  reconcile,
  STAMP_BYTES,
  stampMs,
} from '@cassiopeia/protocol'
import type { Arena } from './arena'
import { ChunkPool } from './chunk-pool'
import { sameBytes } from './key-bytes'
import { MemtableView } from './memtable-view'

/** Local constants, because calls through a package's exports are slower outside the bundle. */
const mix = mix32
const FIRST_LOCAL = FIRST_LOCAL_PARTITION

/** No slot: the key does not exist, or the list has ended. */
export const NO_SLOT = -1

/**
 * A slot is one key's entry in the index. It has five 32-bit words: the key's hash (its tag), the
 * chunk and the offset of its cell, and links to the next slot in its hash bucket and in its
 * partition. A link is a slot's number plus one; 0 ends a list.
 */
const SLOT_TAG = 0
export const SLOT_CHUNK = 1
export const SLOT_OFFSET = 2
const NEXT_IN_BUCKET = 3
export const SLOT_NEXT = 4
export const SLOT_WORDS = 5

/** Slots and buckets lie in pages, so that nothing is copied when the index grows. */
export const PAGE_BITS = 12
const PAGE_ENTRIES = 1 << PAGE_BITS
const PAGE_MASK = PAGE_ENTRIES - 1
const BUCKETS_MIN = PAGE_ENTRIES
const BUCKETS_MAX = 2 ** 31
const BUCKETS_PER_KEY = 2
const KEY_INDEX_BYTES = (SLOT_WORDS + BUCKETS_PER_KEY) * 4
/** Partitions that are equal in these bits share their entry of `latestMs`, which has 32 KiB. */
const LATEST_MASK = 4_095
const CACHE_LINE_BYTES = 64
/** The most keys to prefetch together: more would evict each other from the CPU cache. */
export const PREFETCH_MAX = 64

/**
 * The newest cell of every key that was written since the memtable was created: an index over its
 * arena. Each key has one slot, whose number never changes. Slots are linked in a hash table, for
 * reads, and in one list per partition, for scans and flushes. The memtable is not kept sorted:
 * readers and flushes sort a partition when they need its order.
 *
 * The hash table uses Litwin's linear hashing: it grows by one bucket at a time, so that no write
 * waits for a rehash of the whole table. Pure; an operation allocates nothing.
 *
 * @see Litwin, "Linear Hashing: A New Tool for File and Table Addressing", VLDB 1980.
 */
export class Memtable {
  keys = 0
  tombstones = 0
  /** The parts of `keys` and `tombstones` that lie in local partitions. */
  localKeys = 0
  localTombstones = 0
  /** Bytes of the newest cells of all keys. */
  cellBytes = 0
  /** The time of the largest stamp of any cell added so far; -1 without cells. */
  maxStampMs = -1
  /** Addresses of the cells with the smallest and the largest stamp. */
  private minChunk = 0
  private minOffset = 0
  private maxChunk = 0
  private maxOffset = 0
  private minStampMs = Number.POSITIVE_INFINITY
  private readonly slotPages: Uint32Array[] = []
  private readonly bucketPages: Uint32Array[]
  private buckets = BUCKETS_MIN
  /**
   * Selects the low bits of a key's tag, which are the number of its bucket. The mask is 2^n − 1,
   * with 2^n at least `buckets`. If the selected bucket does not exist yet, one bit less is used.
   */
  private bucketMask = BUCKETS_MIN * 2 - 1
  private partitionHeads = new Uint32Array(64)
  private readonly localHeads = new Map<Partition, number>()
  private readonly latestMs = new Float64Array(LATEST_MASK + 1)
  /** Never read. Storing the result keeps the compiler from removing the reads of `prefetch`. */
  prefetched = 0
  private readonly views: MemtableView[] = []
  private readonly prefetchLinks = new Uint32Array(PREFETCH_MAX)

  /** @param pool Provides the memory, and takes it back after `release`. */
  constructor(
    private readonly arena: Arena,
    private readonly pool = new ChunkPool(0),
  ) {
    this.bucketPages = [this.newBuckets()]
  }

  /** Bytes of all cells and of the index: this counts against the size of a memtable. */
  get usedBytes(): number {
    return this.arena.usedBytes + this.keys * KEY_INDEX_BYTES
  }

  /** The part of `usedBytes` that belongs to the newest cells; the rest was overwritten. */
  get liveBytes(): number {
    return this.cellBytes + this.keys * KEY_INDEX_BYTES
  }

  /** Allocated memory of the index. */
  get bytes(): number {
    const pages =
      this.slotPages.length * SLOT_WORDS * PAGE_ENTRIES + this.bucketPages.length * PAGE_ENTRIES
    return (pages + this.partitionHeads.length) * 4
  }

  /** Grows the index for `keys` keys. This is cheap while the index is empty. */
  reserve(keys: number): void {
    // Two buckets for each key keep the chains short, even in buckets that are not split yet.
    const buckets = Math.min(keys * BUCKETS_PER_KEY, BUCKETS_MAX)
    if (this.keys === 0 && buckets > this.buckets) this.begin(buckets)
    while (this.buckets < buckets) this.splitBucket()
  }

  /** Sets the number of buckets of an empty index: there are no slots to move. */
  private begin(buckets: number): void {
    invariant(this.keys === 0, 'only an empty index grows without splitting its buckets')
    this.buckets = buckets
    this.bucketMask = Math.max(this.bucketMask, 2 ** Math.ceil(Math.log2(buckets)) - 1)
    while (this.bucketPages.length * PAGE_ENTRIES < buckets)
      this.bucketPages.push(this.newBuckets())
  }

  /**
   * Loads the memory that `apply` or `find` will need for the hashes `hashes[from..to)`, at most
   * PREFETCH_MAX, into the processor's cache: first all buckets, then all slots, then all cells.
   * Within each step the loads do not depend on each other, so the processor does them in parallel.
   */
  prefetch(hashes: Float64Array, from: number, to: number): void {
    invariant(to - from <= PREFETCH_MAX, 'each prefetched key has a link')
    const { prefetchLinks, bucketPages, slotPages } = this
    const { buffers } = this.arena
    let seen = 0
    for (let i = from; i < to; i += 1) {
      const bucket = this.bucketOf(tagOf(hashes[i]!))
      prefetchLinks[i - from] = bucketPages[bucket >>> PAGE_BITS]![bucket & PAGE_MASK]!
    }
    for (let i = 0; i < to - from; i += 1) {
      if (prefetchLinks[i] === 0) continue
      const slot = prefetchLinks[i]! - 1
      seen ^= slotPages[slot >>> PAGE_BITS]![(slot & PAGE_MASK) * SLOT_WORDS]!
    }
    for (let i = 0; i < to - from; i += 1) {
      if (prefetchLinks[i] === 0) continue
      const slot = prefetchLinks[i]! - 1
      const page = slotPages[slot >>> PAGE_BITS]!
      const at = (slot & PAGE_MASK) * SLOT_WORDS
      const cell = buffers[page[at + SLOT_CHUNK]!]!
      const offset = page[at + SLOT_OFFSET]!
      // Touch the header, the key (usually in the next cache line), and the start of the value.
      seen ^= cell[offset]! ^ cell[offset + CELL_HEADER_BYTES]!
      if (offset + 2 * CACHE_LINE_BYTES < cell.length) seen ^= cell[offset + 2 * CACHE_LINE_BYTES]!
    }
    this.prefetched = seen
  }

  /** Loads the cells of the slots `[from..to)` into the processor's cache, as `prefetch` does. */
  prefetchCells(from: number, to: number): void {
    const { slotPages } = this
    const { buffers } = this.arena
    let seen = 0
    for (let slot = from; slot < to; slot += 1) {
      const page = slotPages[slot >>> PAGE_BITS]!
      const at = (slot & PAGE_MASK) * SLOT_WORDS
      const cell = buffers[page[at + SLOT_CHUNK]!]!
      const offset = page[at + SLOT_OFFSET]!
      seen ^= cell[offset]!
      // Most cells reach into the next cache line, so load that too.
      if (offset + CACHE_LINE_BYTES < cell.length) seen ^= cell[offset + CACHE_LINE_BYTES]!
    }
    this.prefetched = seen
  }

  /** @returns the slot of the key `key[from..to)`, or NO_SLOT. */
  find(hash: KeyHash, key: Buffer, from: number, to: number): number {
    const tag = tagOf(hash)
    const bucket = this.bucketOf(tag)
    let link = this.bucketPages[bucket >>> PAGE_BITS]![bucket & PAGE_MASK]!
    while (link !== 0) {
      const slot = link - 1
      const page = this.slotPages[slot >>> PAGE_BITS]!
      const at = (slot & PAGE_MASK) * SLOT_WORDS
      if (page[at + SLOT_TAG] === tag) {
        const cell = this.arena.buffers[page[at + SLOT_CHUNK]!]!
        const offset = page[at + SLOT_OFFSET]!
        if (
          cellKeyLength(cell, offset) === to - from &&
          sameBytes(cell, offset + CELL_HEADER_BYTES, key, from, to - from)
        ) {
          return slot
        }
      }
      link = page[at + NEXT_IN_BUCKET]!
    }
    return NO_SLOT
  }

  /**
   * Adds the cell at `offset` in `chunk` of the arena. It replaces the key's current cell, unless
   * that cell is newer.
   *
   * @returns NO_SLOT when the added cell is now the newest, otherwise the slot of the newer cell.
   */
  apply(hash: KeyHash, partition: Partition, chunk: number, offset: Offset): number {
    const cell = this.arena.buffers[chunk]
    invariant(cell !== undefined, 'a cell enters the arena before the index')
    this.noteStamp(partition, cell, chunk, offset)
    const keyAt = offset + CELL_HEADER_BYTES
    const slot = this.find(hash, cell, keyAt, keyAt + cellKeyLength(cell, offset))
    if (slot === NO_SLOT) {
      this.insert(tagOf(hash), partition, chunk, offset)
      this.count(partition, cell, offset, 1)
      return NO_SLOT
    }
    const page = this.slotPages[slot >>> PAGE_BITS]!
    const at = (slot & PAGE_MASK) * SLOT_WORDS
    const oldChunk = page[at + SLOT_CHUNK]!
    const oldOffset = page[at + SLOT_OFFSET]!
    const oldCell = this.arena.buffers[oldChunk]!
    if (reconcile(cell, offset, oldCell, oldOffset) < 0) return slot
    const { views } = this
    for (let i = 0; i < views.length; i += 1)
      views[i]!.onReplaced(partition, slot, oldCell, oldOffset)
    page[at + SLOT_CHUNK] = chunk
    page[at + SLOT_OFFSET] = offset
    this.count(partition, oldCell, oldOffset, -1)
    invariant(this.cellBytes >= 0 && this.tombstones >= 0, 'a replaced cell was counted')
    this.count(partition, cell, offset, 1)
    return NO_SLOT
  }

  /** Keeps the present cells of the partitions `first` to `last` readable until `closeView`. */
  openView(first: Partition, last: Partition): MemtableView {
    const view = new MemtableView(this, first, last)
    this.views.push(view)
    return view
  }

  closeView(view: MemtableView): void {
    const last = this.views.pop()!
    if (last !== view) this.views[this.views.indexOf(view)] = last
  }

  /** The buffer that holds the slot's current cell, at `offsetOf(slot)`. */
  cellOf(slot: number): Buffer {
    const page = this.slotPages[slot >>> PAGE_BITS]!
    return this.arena.buffers[page[(slot & PAGE_MASK) * SLOT_WORDS + SLOT_CHUNK]!]!
  }

  offsetOf(slot: number): number {
    const page = this.slotPages[slot >>> PAGE_BITS]!
    return page[(slot & PAGE_MASK) * SLOT_WORDS + SLOT_OFFSET]!
  }

  /** A view of the largest stamp that was passed to `apply`; undefined without cells. */
  maxStamp(): Buffer | undefined {
    return this.stampAt(this.maxChunk, this.maxOffset)
  }

  /** Like `maxStamp`, for the smallest stamp. */
  minStamp(): Buffer | undefined {
    return this.stampAt(this.minChunk, this.minOffset)
  }

  /** All partitions with cells are below this, except for local partitions. */
  get partitionsEnd(): number {
    return this.partitionHeads.length
  }

  /** A link (slot number plus one) to the newest slot of a partition; 0 when it has none. */
  firstLink(partition: Partition): number {
    if (partition >= FIRST_LOCAL) return this.localHeads.get(partition) ?? 0
    return this.partitionHeads[partition] ?? 0
  }

  /** False if the partition has no cell with a stamp after this time. */
  mayHaveAbove(partition: Partition, ms: number): boolean {
    return this.latestMs[partition & LATEST_MASK]! > ms && this.firstLink(partition) !== 0
  }

  /** A link to the next older slot of the same partition; 0 at the end. */
  linkAfter(slot: number): number {
    return this.slotPages[slot >>> PAGE_BITS]![(slot & PAGE_MASK) * SLOT_WORDS + SLOT_NEXT]!
  }

  /**
   * The pages of the slots and the heads of the partitions' lists. The caller must not change them.
   */
  get pages(): { readonly slots: readonly Uint32Array[]; readonly heads: Uint32Array } {
    invariant(this.bucketPages.length > 0, 'a released memtable is not read')
    return { slots: this.slotPages, heads: this.partitionHeads }
  }

  /** Each local partition that has cells, with its `firstLink`, in rising order. */
  get localLinks(): [Partition, number][] {
    return [...this.localHeads].sort(([a], [b]) => a - b)
  }

  /** Returns the memory of the index to the pool. The memtable may not be used afterwards. */
  release(): void {
    for (const { buffer } of this.slotPages) this.pool.give(buffer as ArrayBuffer)
    for (const { buffer } of this.bucketPages) this.pool.give(buffer as ArrayBuffer)
    this.slotPages.length = 0
    this.bucketPages.length = 0
  }

  private newBuckets(): Uint32Array {
    return new Uint32Array(this.pool.take(PAGE_ENTRIES * 4)).fill(0)
  }

  private stampAt(chunk: number, offset: Offset): Buffer | undefined {
    if (this.maxStampMs < 0) return undefined
    const at = offset + CELL_STAMP_AT
    return this.arena.buffers[chunk]!.subarray(at, at + STAMP_BYTES)
  }

  private noteStamp(partition: Partition, cell: Buffer, chunk: number, offset: Offset): void {
    const at = offset + CELL_STAMP_AT
    const ms = stampMs(cell, at)
    if (ms > this.latestMs[partition & LATEST_MASK]!) this.latestMs[partition & LATEST_MASK] = ms
    const { buffers } = this.arena
    if (
      ms > this.maxStampMs ||
      (ms === this.maxStampMs &&
        compareStamps(cell, at, buffers[this.maxChunk]!, this.maxOffset + CELL_STAMP_AT) > 0)
    ) {
      this.maxStampMs = ms
      this.maxChunk = chunk
      this.maxOffset = offset
    }
    if (
      ms < this.minStampMs ||
      (ms === this.minStampMs &&
        compareStamps(cell, at, buffers[this.minChunk]!, this.minOffset + CELL_STAMP_AT) < 0)
    ) {
      this.minStampMs = ms
      this.minChunk = chunk
      this.minOffset = offset
    }
  }

  private count(partition: Partition, cell: Buffer, offset: Offset, by: 1 | -1): void {
    this.cellBytes += by * cellSize(cell, offset)
    if (!isTombstone(cell, offset)) return
    this.tombstones += by
    if (partition >= FIRST_LOCAL) this.localTombstones += by
  }

  private insert(tag: number, partition: Partition, chunk: number, offset: Offset): void {
    const slot = this.keys
    if (slot >>> PAGE_BITS === this.slotPages.length) {
      this.slotPages.push(new Uint32Array(this.pool.take(SLOT_WORDS * PAGE_ENTRIES * 4)))
    }
    const page = this.slotPages[slot >>> PAGE_BITS]!
    const at = (slot & PAGE_MASK) * SLOT_WORDS
    page[at + SLOT_TAG] = tag
    page[at + SLOT_CHUNK] = chunk
    page[at + SLOT_OFFSET] = offset
    if (partition < FIRST_LOCAL) {
      if (partition >= this.partitionHeads.length) this.growPartitions(partition)
      page[at + SLOT_NEXT] = this.partitionHeads[partition]!
      this.partitionHeads[partition] = slot + 1
    } else {
      invariant(partition < FIRST_LOCAL + LOCAL_SLOTS, 'the partition exists')
      page[at + SLOT_NEXT] = this.firstLink(partition)
      this.localHeads.set(partition, slot + 1)
      this.localKeys += 1
    }
    this.linkIntoBucket(slot, page, at, this.bucketOf(tag))
    this.keys += 1
    this.reserve(this.keys)
  }

  private bucketOf(tag: number): number {
    const bucket = tag & this.bucketMask
    return bucket < this.buckets ? bucket : bucket & (this.bucketMask >>> 1)
  }

  private linkIntoBucket(slot: number, page: Uint32Array, at: Offset, bucket: number): void {
    const bucketPage = this.bucketPages[bucket >>> PAGE_BITS]!
    page[at + NEXT_IN_BUCKET] = bucketPage[bucket & PAGE_MASK]!
    bucketPage[bucket & PAGE_MASK] = slot + 1
  }

  /** Adds one bucket, and moves into it the slots of an existing bucket that now hash there. */
  private splitBucket(): void {
    if (this.buckets > this.bucketMask) this.bucketMask = this.bucketMask * 2 + 1
    const added = this.buckets
    const sibling = added & (this.bucketMask >>> 1)
    invariant(sibling < added, 'a new bucket takes its slots from an existing one')
    if (added >>> PAGE_BITS === this.bucketPages.length) {
      this.bucketPages.push(this.newBuckets())
    }
    const siblingPage = this.bucketPages[sibling >>> PAGE_BITS]!
    let link = siblingPage[sibling & PAGE_MASK]!
    siblingPage[sibling & PAGE_MASK] = 0
    this.buckets += 1
    while (link !== 0) {
      const slot = link - 1
      const page = this.slotPages[slot >>> PAGE_BITS]!
      const at = (slot & PAGE_MASK) * SLOT_WORDS
      link = page[at + NEXT_IN_BUCKET]!
      this.linkIntoBucket(slot, page, at, this.bucketOf(page[at + SLOT_TAG]!))
    }
  }

  private growPartitions(partition: Partition): void {
    const heads = new Uint32Array(2 ** Math.ceil(Math.log2(partition + 1)))
    heads.set(this.partitionHeads)
    this.partitionHeads = heads
  }
}

/** Mixes a 52-bit hash into 32 bits. The low bits alone may be weak, as with FNV. */
function tagOf(hash: KeyHash): number {
  const low = hash | 0
  const high = (hash / 2 ** 32) | 0
  return mix(low ^ Math.imul(high, 0x9e3779b1)) >>> 0
}
