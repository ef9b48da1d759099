import { cellSize, invariant } from '@cassiopeia/protocol'
import { BATCH_HEADER_BYTES, encodeBatchHeader, HINT_HEADER_BYTES } from './hint-format'

/**
 * Collects a batch of hints, already in the format of the file. So storing a hint costs only a copy
 * of its cell. Pure.
 */
export class GatheredBatch {
  /** Bytes in use, including the batch header. */
  bytes = BATCH_HEADER_BYTES
  private hints = 0
  private readonly buffer: Buffer

  /** @param keptMs When the batch's first hint was stored, by the wall clock. */
  constructor(
    capacityBytes: number,
    readonly keptMs: number,
  ) {
    this.buffer = Buffer.allocUnsafe(BATCH_HEADER_BYTES + capacityBytes)
  }

  /** Whether there is space for a hint whose cell has `size` bytes. */
  fits(size: number): boolean {
    return this.bytes + HINT_HEADER_BYTES + size <= this.buffer.length
  }

  /** Copies a cell into the batch. The caller has checked that there is space. */
  add(partition: number, cell: Buffer, at: number, size: number): void {
    invariant(this.fits(size), 'a hint fits into its batch')
    this.buffer.writeUInt32BE(partition, this.bytes)
    cell.copy(this.buffer, this.bytes + HINT_HEADER_BYTES, at, at + size)
    this.bytes += HINT_HEADER_BYTES + size
    this.hints += 1
  }

  /**
   * Encodes the batch for the file offset `position`. The result is a view of this object's memory.
   * The batch can be encoded again for another offset.
   */
  encode(seed: number, position: number): Buffer {
    const batch = this.buffer.subarray(0, this.bytes)
    encodeBatchHeader(batch, seed, position, this.hints, this.keptMs)
    return batch
  }

  forEach(visit: (partition: number) => void): void {
    for (let at = BATCH_HEADER_BYTES; at < this.bytes; ) {
      visit(this.buffer.readUInt32BE(at))
      at += HINT_HEADER_BYTES
      at += cellSize(this.buffer, at)
    }
  }
}
