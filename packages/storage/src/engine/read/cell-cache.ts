import {
  CELL_HEADER_BYTES,
  CellFlag,
  cellFlags,
  cellKeyLength,
  cellSize,
  copyBytes,
} from '@cassiopeia/protocol'
import { sameBytes } from '../../memtable/key-bytes'

/** The cache's hash table has about one slot for each `USUAL_CELL_BYTES` of memory. */
const USUAL_CELL_BYTES = 128
/** Cells larger than this share of the cache are not cached: they would evict too many others. */
const CELL_SHARE_MAX = 1 / 64
/** The slots that a key may use. With one slot per key, a third of the keys would collide. */
const WAYS = 4
const NONE = 0
/** The cache's initial size. When full below its limit, it is emptied and grows by `GROWTH`. */
const BYTES_FIRST = 64 * 1024
const GROWTH = 4

/**
 * Caches single cells that reads have found in tables, so that the next read of the key searches no
 * table. Once the cache is full, a cell is added when its key is read for the second time.
 *
 * Invariant: a cached cell is the newest version of its key in any table. Tables get new versions
 * only from memtables. So `forget` is called when a key is first written to a memtable, and `add`
 * is never called for a key that is in a memtable. Reads search the memtables first. Tombstones and
 * cells with an expiry are not cached, because merges may remove them. An ingestion bypasses the
 * memtables, so it calls `drop`.
 *
 * The cells lie in a ring buffer, in which new cells overwrite the oldest. Pure.
 */
export class CellCache {
  hits = 0
  private buffer: Buffer = Buffer.alloc(0)
  /** Indexed by slot: the low bits of the key's hash. */
  private tags = new Uint32Array(0)
  /**
   * Indexed by slot: the cell's address plus 1, or NONE. An address is the number of bytes that had
   * been written to the ring before the cell, so it does not wrap around.
   */
  private addresses = new Float64Array(0)
  /** The low bits of the hashes of keys that were read once. */
  private asked = new Uint32Array(0)
  /** Bytes written to the ring so far, including the gaps skipped when it wraps around. */
  private written = 0
  /** For each dropped partition, the address below which its cached cells are invalid. */
  private dropped: Map<number, number> | undefined
  /** The highest address in `dropped`. */
  private droppedTo = 0
  /** Current memory for cells and slots. */
  private size = 0
  private isPaused = false

  /**
   * @param bytesMax The most memory for cells and slots. It is allocated as cells are added.
   * @param onGrown Called when the cache has grown, so that the store can shrink other caches.
   */
  constructor(
    private readonly bytesMax: number,
    private readonly onGrown: () => void = () => {},
  ) {}

  /** Allocated memory, used or not. */
  get takenBytes(): number {
    return this.size
  }

  /** Memory in use. */
  get bytes(): number {
    return Math.min(this.written, this.buffer.length) + this.slotBytes
  }

  /** @returns the offset of the key's cell in `memory`, valid until the next `add`; else -1. */
  find(hash: number, partition: number, key: Buffer, from: number, to: number): number {
    if (this.written === 0) return -1
    const slot = this.slotOf(hash >>> 0)
    if (slot < 0) return -1
    const address = this.addresses[slot]! - 1
    if (address < this.written - this.buffer.length) return -1
    if (this.dropped !== undefined && address < (this.dropped.get(partition) ?? 0)) return -1
    const at = this.offsetOf(address)
    const isSame =
      cellKeyLength(this.buffer, at) === to - from &&
      sameBytes(this.buffer, at + CELL_HEADER_BYTES, key, from, to - from)
    if (!isSame) return -1
    this.hits += 1
    return at
  }

  get memory(): Buffer {
    return this.buffer
  }

  /** Memory for cells, whether free or not. */
  get capacity(): number {
    return this.buffer.length
  }

  /** Grows, within its limit, until `cells` cells of `bytes` bytes in total fit. */
  prepare(cells: number, bytes: number): void {
    // The factor 1.25 leaves memory for the slots. With twice as many slots as cells, few cells
    // evict each other.
    const wanted = Math.ceil(Math.max(bytes * 1.25, cells * 2 * USUAL_CELL_BYTES))
    const size = Math.min(this.bytesMax, wanted)
    if (size > this.size && !this.isPaused) this.begin(size)
  }

  /** While it is paused, the cache is empty and has no memory. */
  setPaused(isPaused: boolean): void {
    this.isPaused = isPaused
    if (isPaused && this.size > 0) this.allocate(0, 0)
  }

  /** Adds a copy of a key's newest cell in tables. A full cache adds it only on a second read. */
  add(hash: number, cell: Buffer, at: number): void {
    const size = cellSize(cell, at)
    if (!this.mayTake(cell, at, size)) return
    if (this.asked.length === 0 && !this.begin(Math.min(this.bytesMax, BYTES_FIRST))) return
    const tag = hash >>> 0
    const asked = tag & (this.asked.length - 1)
    // Once the ring is full, a key's first read is only noted, so that it evicts no other cell.
    if (this.asked[asked] !== tag && this.written + size > this.bytesMax) {
      this.asked[asked] = tag
      return
    }
    while (this.written + size > this.buffer.length && this.size < this.bytesMax) {
      if (!this.begin(Math.min(this.bytesMax, this.size * GROWTH))) return
    }
    this.put(tag, cell, at, size)
  }

  /** Adds a copy of a cell that is about to be flushed, and will then be the newest in tables. */
  keep(hash: number, cell: Buffer, at: number): void {
    const size = cellSize(cell, at)
    if (this.mayTake(cell, at, size) && size <= this.buffer.length)
      this.put(hash >>> 0, cell, at, size)
  }

  /** Removes all cells of these partitions. */
  drop(partitions: Iterable<number>): void {
    if (this.written === 0) return
    // Earlier drops are obsolete once all cells from before them are overwritten.
    if (this.droppedTo <= this.written - this.buffer.length) this.dropped = undefined
    this.dropped ??= new Map()
    this.droppedTo = this.written
    for (const partition of partitions) this.dropped.set(partition, this.written)
  }

  private mayTake(cell: Buffer, at: number, size: number): boolean {
    if ((cellFlags(cell, at) & (CellFlag.tombstone | CellFlag.expires)) !== 0) return false
    return !this.isPaused && size <= this.bytesMax * CELL_SHARE_MAX
  }

  private put(tag: number, cell: Buffer, at: number, size: number): void {
    const { buffer } = this
    const left = buffer.length - this.offsetOf(this.written)
    if (left < size) this.written += left
    copyBytes(cell, at, at + size, buffer, this.offsetOf(this.written))
    const slot = this.slotFor(tag)
    this.tags[slot] = tag
    this.addresses[slot] = this.written + 1
    this.written += size
  }

  /** Removes a key's cell, which is obsolete because the key was written. */
  forget(hash: number): void {
    if (this.written === 0) return
    const slot = this.slotOf(hash >>> 0)
    if (slot >= 0) this.addresses[slot] = NONE
  }

  /**
   * Converts an address to an offset in the ring. `| 0` makes the offset a small integer. Otherwise
   * V8 would treat it as a floating-point number, and recompile the functions that use it to slower
   * code.
   */
  private offsetOf(address: number): number {
    return (address % this.buffer.length) | 0
  }

  /** The slot with this tag and a cell; -1 when there is none. */
  private slotOf(tag: number): number {
    const { tags, addresses } = this
    const first = (tag * WAYS) & (tags.length - 1)
    for (let slot = first; slot < first + WAYS; slot += 1) {
      if (tags[slot] === tag && addresses[slot] !== NONE) return slot
    }
    return -1
  }

  /** The slot with this tag, or else the slot with the oldest cell among the tag's `WAYS`. */
  private slotFor(tag: number): number {
    const same = this.slotOf(tag)
    if (same >= 0) return same
    const { addresses } = this
    const first = (tag * WAYS) & (addresses.length - 1)
    let oldest = first
    for (let slot = first + 1; slot < first + WAYS; slot += 1) {
      if (addresses[slot]! < addresses[oldest]!) oldest = slot
    }
    return oldest
  }

  private get slotBytes(): number {
    return this.tags.byteLength + this.addresses.byteLength + this.asked.byteLength
  }

  /**
   * Empties the cache and gives it `bytes` of memory. The cache starts small, so that a store with
   * few reads uses little memory.
   *
   * @returns false if `onGrown` has paused the cache.
   */
  private begin(bytes: number): boolean {
    this.allocate(bytes, 2 ** Math.floor(Math.log2(Math.max(WAYS, bytes / USUAL_CELL_BYTES))))
    this.onGrown()
    return !this.isPaused
  }

  private allocate(bytes: number, slots: number): void {
    this.size = bytes
    this.written = 0
    this.dropped = undefined
    this.tags = new Uint32Array(slots)
    this.addresses = new Float64Array(slots)
    this.asked = new Uint32Array(slots)
    this.buffer = Buffer.allocUnsafeSlow(Math.max(1, bytes - this.slotBytes))
  }
}
