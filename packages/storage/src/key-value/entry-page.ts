import { CELL_HEADER_BYTES, cellKeyLength, cellRecordBytes, cellSize } from '@cassiopeia/protocol'

/** The parts of an entry that are copied from its cell. */
export interface EntryParts {
  readonly key: boolean
  readonly value: boolean
}

const NO_MEMORY = Buffer.alloc(0)

/**
 * Entries that were copied from a scan, one after the other in a buffer. Each page gets a new
 * buffer, because the caller keeps views into it; everything else is reused.
 */
export class EntryPage {
  count = 0
  private buffer = NO_MEMORY
  /** The total size of the page's entries. `used` counts only the bytes in the current `buffer`. */
  private bytes = 0
  private used = 0
  private entriesMax = 0
  private bytesMax = 0
  /** The memory that holds each entry: the page's buffer, or the cell's own memory. */
  private buffers: Buffer[] = []
  private readonly starts: number[] = []
  private readonly keyEnds: number[] = []
  private readonly ends: number[] = []
  private readonly partitions: number[] = []

  constructor(private readonly wanted: EntryParts) {}

  /** Removes all entries, and sets the limits of the next page. */
  restart(entriesMax: number, bytes: number): void {
    this.entriesMax = entriesMax
    this.bytesMax = bytes
    this.buffer = NO_MEMORY
    this.buffers = []
    this.bytes = 0
    this.used = 0
    this.count = 0
  }

  /** How many more entries the page takes. */
  get entriesLeft(): number {
    return this.entriesMax - this.count
  }

  get bytesLeft(): number {
    return this.bytesMax - this.bytes
  }

  /** Removes all entries and releases their memory. */
  clear(): void {
    this.restart(0, 0)
  }

  /**
   * @param isKept Whether the cell's memory is never overwritten, so that no copy is needed.
   * @returns whether the page has space for more. The entry that exceeds the limit is still added.
   */
  add(cell: Buffer, at: number, partition: number, isKept: boolean): boolean {
    const keyAt = at + CELL_HEADER_BYTES
    const valueAt = keyAt + cellKeyLength(cell, at)
    const from = this.wanted.key ? keyAt : valueAt
    const to = this.wanted.value ? at + cellSize(cell, at) - cellRecordBytes(cell, at) : valueAt
    const start = isKept ? from : this.copy(cell, from, to)
    const index = this.count
    this.buffers[index] = isKept ? cell : this.buffer
    this.starts[index] = start
    this.keyEnds[index] = start + valueAt - from
    this.ends[index] = start + to - from
    this.partitions[index] = partition
    this.count = index + 1
    this.bytes += to - from
    return this.bytes < this.bytesMax && this.count < this.entriesMax
  }

  key(index: number): Buffer {
    return this.buffers[index]!.subarray(this.starts[index], this.keyEnds[index])
  }

  value(index: number): Buffer {
    return this.buffers[index]!.subarray(this.keyEnds[index], this.ends[index])
  }

  partition(index: number): number {
    return this.partitions[index]!
  }

  /** Copies the bytes to `buffer`, which is replaced when full. Returns the offset of the copy. */
  private copy(cell: Buffer, from: number, to: number): number {
    const bytes = to - from
    if (this.used + bytes > this.buffer.length) {
      this.buffer = Buffer.allocUnsafeSlow(Math.max(bytes, this.bytesMax - this.bytes))
      this.used = 0
    }
    const start = this.used
    cell.copy(this.buffer, start, from, to)
    this.used = start + bytes
    return start
  }
}
