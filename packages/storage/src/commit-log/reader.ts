import type { DiskFile } from '@cassiopeia/env'
import { BatchReader } from '../batch-reader'
import {
  BATCH_HEADER_BYTES,
  type BatchHeader,
  batchBytesAt,
  LOG_FRAMING,
  PREALLOCATED_BYTES_MAX,
  SEGMENT_HEADER_BYTES,
} from './format'

/** Bytes per read of the file, unless a batch is larger. Other work can run between reads. */
const WINDOW_BYTES = 1024 * 1024
const NO_BYTES = Buffer.alloc(0)

/** How the valid part of a segment ended. */
export interface SegmentEnd {
  /** The offset after the last batch before any damage. */
  readonly validBytes: number
  /** Whether the last valid batch is empty. It is written once all before it is durable. */
  readonly closed: boolean
  /** The fault at `validBytes`; undefined when the file ends there. */
  readonly fault: string | undefined
}

/** A read of one window of the file, which may still be running. */
interface Fetch {
  readonly offset: number
  readonly bytes: Buffer
  /** Resolves to the number of bytes read. */
  readonly read: Promise<number>
}

/**
 * Feeds one segment to a `BatchReader`, and stops at the first damage. The file is read in windows.
 * The next window is read while the batches of the current window are visited.
 */
export class SegmentReader {
  private readonly batches: BatchReader<BatchHeader>
  private ahead: Fetch | undefined
  private windowBytes = WINDOW_BYTES
  /** The memory of the current window and the memory for the next read; they swap roles. */
  private memory: Buffer = NO_BYTES
  private spare: Buffer = NO_BYTES

  /** @param seed The CRC of the segment's header. @param size Bytes of the file to read. */
  constructor(
    private readonly file: DiskFile,
    private readonly size: number,
    seed: number,
  ) {
    this.batches = new BatchReader(LOG_FRAMING, seed)
  }

  /**
   * Visits the cells of each batch in order, up to the end or the first damage. Other work can run
   * after each window.
   * @param visit Gets cells `bytes[from..to)`, valid during the call only.
   */
  async read(
    visit: (bytes: Buffer, from: number, to: number, batch: BatchHeader) => void,
  ): Promise<SegmentEnd> {
    let offset = SEGMENT_HEADER_BYTES
    let closed = false
    while (offset < this.size) {
      const batch = this.batches.examine(offset, this.size)
      if (typeof batch === 'number') {
        await this.load(offset, batch)
        this.readAhead()
        continue
      }
      if (typeof batch === 'string') return { validBytes: offset, closed, fault: batch }
      const from = offset - this.batches.offset + BATCH_HEADER_BYTES
      visit(this.batches.bytes, from, from + batch.cellBytes, batch)
      offset += BATCH_HEADER_BYTES + batch.cellBytes
      closed = batch.cells === 0
    }
    return { validBytes: offset, closed, fault: undefined }
  }

  /** Whether only preallocated zeros follow from `offset` on. */
  async isBlank(offset: number): Promise<boolean> {
    if (this.size - offset > PREALLOCATED_BYTES_MAX) return false
    for (let at = offset; at < this.size; at = this.batches.end) {
      if (!this.batches.holds(at, 1)) await this.load(at, 1)
      const bytes = this.batches.bytes.subarray(at - this.batches.offset)
      if (!bytes.equals(Buffer.alloc(bytes.length))) return false
    }
    return true
  }

  /**
   * How much of the segment had been synced, according to the valid batches after `offset`; 0 when
   * there are none.
   */
  durableAfter(offset: number): Promise<number> {
    return this.largestFrom(offset + 1, (batch) => batch.durableBytes)
  }

  /** Whether a valid batch with cells begins at `offset` or anywhere after it. */
  async hasCellsFrom(offset: number): Promise<boolean> {
    return (await this.largestFrom(offset, (batch) => batch.cells)) > 0
  }

  /**
   * The largest `field` of all valid batches that begin at `at` or later; 0 when there are none.
   */
  private async largestFrom(at: number, field: (batch: BatchHeader) => number): Promise<number> {
    let largest = 0
    while (at + BATCH_HEADER_BYTES <= this.size) {
      const batch = this.batches.examine(at, this.size)
      if (typeof batch === 'number') await this.load(at, batch)
      else if (typeof batch === 'string') at = this.batches.search(at)
      else {
        largest = Math.max(largest, field(batch))
        at += BATCH_HEADER_BYTES + batch.cellBytes
      }
    }
    return largest
  }

  /** Moves the window to `offset`, so that it holds at least `bytes` bytes from there on. */
  private async load(offset: number, bytes: number): Promise<void> {
    // Grow the window to the largest batch so far, so that a read-ahead holds a whole batch.
    this.windowBytes = Math.max(this.windowBytes, bytes)
    const { ahead } = this
    this.ahead = undefined
    // Wait even if the read-ahead is of no use, because its memory is about to be reused.
    await ahead?.read
    const isAhead = ahead?.offset === offset && ahead.bytes.length >= bytes
    const fetch = isAhead ? ahead : this.fetch(offset)
    const read = await fetch.read
    if (read < bytes) throw new Error(`the file ended at byte ${offset + read} while being read`)
    this.batches.setWindow(offset, fetch.bytes.subarray(0, read))
  }

  /** Begins to read the next window, from the first batch that is not wholly in this window. */
  private readAhead(): void {
    const { offset, bytes } = this.batches
    let next = offset
    while (this.batches.holds(next, BATCH_HEADER_BYTES)) {
      // The length is not verified yet. If it is wrong, the read-ahead is simply not used.
      const batchBytes = batchBytesAt(bytes, next - offset)
      if (!this.batches.holds(next, batchBytes)) break
      next += batchBytes
    }
    if (next > offset && next < this.size) this.ahead = this.fetch(next)
  }

  private fetch(offset: number): Fetch {
    const length = Math.min(this.windowBytes, this.size - offset)
    const memory = this.spare.length < length ? Buffer.allocUnsafeSlow(length) : this.spare
    this.spare = this.memory
    this.memory = memory
    const bytes = memory.subarray(0, length)
    const read = this.file.read(bytes, offset)
    // `load` reports a failure when it uses this window. Unused windows may fail silently.
    read.catch(() => {})
    return { offset, bytes, read }
  }
}
