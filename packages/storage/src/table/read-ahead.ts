export const READ_AHEAD_BYTES_MAX = 256 * 1024
const NO_MEMORY = Buffer.alloc(0)

/**
 * How the read-ahead grows. 'doubling' begins with one block and doubles each time, for readers
 * that may stop soon; 'full' always reads as much as allowed, for readers of whole tables.
 */
export type ReadAheadGrowth = 'doubling' | 'full'

/**
 * The read-ahead memory of a table cursor, and the size of its next read. Cursors over consecutive
 * tables share this object one at a time, so that a new table does not reset the read size.
 */
export class ReadAhead {
  private memory: Buffer = NO_MEMORY
  private lastBytes = 0

  /** @param bytesMax The most to read at a time, unless a single block is larger. */
  constructor(
    private readonly bytesMax: number = READ_AHEAD_BYTES_MAX,
    private readonly growth: ReadAheadGrowth = 'doubling',
  ) {}

  /** The size limit of the next read. The cursor reads whole blocks, and always at least one. */
  get wantedBytes(): number {
    if (this.growth === 'full') return this.bytesMax
    return Math.min(this.lastBytes * 2, this.bytesMax)
  }

  /** Begins with small reads again, because the cursor has moved to another part of the table. */
  restart(): void {
    this.lastBytes = 0
  }

  /** Memory for a read of `bytes` bytes. Overwrites the previous read. */
  take(bytes: number): Buffer {
    const { bytesMax, wantedBytes } = this
    const { length } = this.memory
    // Allocate anew if the memory is too small, or is left over from an unusually large block.
    if (length < bytes || length > Math.max(bytes, bytesMax)) {
      this.memory = Buffer.allocUnsafeSlow(Math.max(bytes, wantedBytes))
    }
    // Count at least `wantedBytes`, or a table's short last read would shrink the next read.
    this.lastBytes = Math.max(bytes, wantedBytes)
    return this.memory.subarray(0, bytes)
  }

  free(): void {
    this.memory = NO_MEMORY
  }
}
