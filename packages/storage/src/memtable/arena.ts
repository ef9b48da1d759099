import { copyBytes, invariant } from '@cassiopeia/protocol'
import { ChunkPool } from './chunk-pool'

/** Chunk sizes double from the first to the maximum, so that an idle store uses little memory. */
const CHUNK_BYTES_FIRST = 64 * 1024
const CHUNK_BYTES_MAX = 4 * 1024 * 1024
/** A chunk is at most this share of the arena's expected size, as the last may stay unused. */
const CHUNK_SHARE = 1 / 8
const CHUNK_BYTES_MIN = 4 * 1024

/** A large cell gets a larger chunk, in one of this many sizes per power of two. */
const LARGE_STEPS = 16

/** Rounds a large cell's chunk up to one of a few sizes, so that the pool can reuse it. */
function sizeForLarge(bytes: number): number {
  const step = 2 ** Math.floor(Math.log2(bytes)) / LARGE_STEPS
  return Math.ceil(bytes / step) * step
}

/**
 * Memory for encoded cells, in chunks to which cells are only appended. A cell's address is a chunk
 * and an offset. A cell never moves and never changes. The arena is released as a whole, once its
 * memtable has been written to a table.
 *
 * The arena is also the write buffer of the commit log: `takeRanges` returns the bytes that were
 * appended since its last call, and the log writes them from here. Pure.
 */
export class Arena {
  readonly buffers: Buffer[] = []
  /** Allocated memory, used or not. */
  bytes = 0
  /** Bytes of the cells in the arena. */
  usedBytes = 0
  private readonly used: number[] = []
  private tail = -1
  private takenTo = 0
  private ranges: Buffer[] = []
  private readonly chunkBytesMax: number

  /**
   * @param bytes The arena's expected size; it may be exceeded.
   * @param pool Provides the memory, and takes it back after `release`.
   */
  constructor(
    bytes = Number.POSITIVE_INFINITY,
    private readonly pool = new ChunkPool(0),
  ) {
    const share = Math.max(CHUNK_BYTES_MIN, Math.floor(bytes * CHUNK_SHARE))
    this.chunkBytesMax = Math.min(CHUNK_BYTES_MAX, share)
  }

  /**
   * Reserves `size` bytes for a cell that the caller will encode in place.
   * @returns the offset in `tailBuffer` at which `append` expects it.
   */
  reserve(size: number): number {
    if (size > this.freeBytes) this.addChunk(size)
    return this.used[this.tail]!
  }

  /**
   * Copies one or more cells into the arena, unless they were encoded in place.
   * @returns the offset within `tailChunk`.
   */
  append(cell: Buffer, at: number, size: number): number {
    if (size > this.freeBytes) this.addChunk(size)
    const { tail } = this
    const offset = this.used[tail]!
    const chunk = this.buffers[tail]!
    if (cell !== chunk) copyBytes(cell, at, at + size, chunk, offset)
    else invariant(at === offset, 'a cell is encoded at the offset that was reserved for it')
    this.used[tail] = offset + size
    this.usedBytes += size
    return offset
  }

  /** The last chunk, to which cells are appended; undefined before the first cell. */
  get tailBuffer(): Buffer | undefined {
    return this.buffers[this.tail]
  }

  /** The chunk of the last appended cell. */
  get tailChunk(): number {
    return this.tail
  }

  /** How many bytes `append` accepts without a new chunk. */
  get freeBytes(): number {
    return this.tail < 0 ? 0 : this.buffers[this.tail]!.length - this.used[this.tail]!
  }

  /** The used part of a chunk, as a view. */
  chunk(index: number): Buffer {
    return this.buffers[index]!.subarray(0, this.used[index]!)
  }

  /** Ends the current range, so that `takeRanges` returns later bytes in a separate buffer. */
  closeRange(): void {
    if (this.tail < 0) return
    const end = this.used[this.tail]!
    if (end > this.takenTo) this.ranges.push(this.buffers[this.tail]!.subarray(this.takenTo, end))
    this.takenTo = end
  }

  /** How many ranges `takeRanges` would return, without the current one. */
  get closedRanges(): number {
    return this.ranges.length
  }

  /** The bytes that were appended since the last call, in order, as views for the log. */
  takeRanges(): Buffer[] {
    this.closeRange()
    const ranges = this.ranges
    this.ranges = []
    return ranges
  }

  /** Returns the memory to the pool. No cell may be read afterwards. */
  release(): void {
    for (const { buffer } of this.buffers) this.pool.give(buffer as ArrayBuffer)
    this.buffers.length = 0
  }

  private addChunk(bytes: number): void {
    this.closeRange()
    const usual = Math.min(CHUNK_BYTES_FIRST * 2 ** this.buffers.length, this.chunkBytesMax)
    const size = bytes > usual ? sizeForLarge(bytes) : usual
    this.tail = this.buffers.length
    this.buffers.push(Buffer.from(this.pool.take(size)))
    this.used.push(0)
    this.takenTo = 0
    this.bytes += size
  }
}
