import type { DiskFile } from '@cassiopeia/env'

const CHUNK_BYTES = 256 * 1024
const NO_CHUNK = Buffer.alloc(0)

/** A pool of chunks for output buffers. It keeps as many as were ever in use at the same time. */
export class OutputChunks {
  private readonly spare: Buffer[] = []

  /** Returns a chunk, or a buffer of exactly `bytes` bytes when a chunk is too small. */
  take(bytes: number): Buffer {
    if (bytes > CHUNK_BYTES) return Buffer.allocUnsafeSlow(bytes)
    return this.spare.pop() ?? Buffer.allocUnsafeSlow(CHUNK_BYTES)
  }

  /**
   * Returns a buffer from `take`, or a view of its start, to the pool. Do not use it afterwards.
   */
  give(chunk: Buffer): void {
    if (chunk.buffer.byteLength === CHUNK_BYTES) this.spare.push(Buffer.from(chunk.buffer))
  }
}

/**
 * Collects data to be appended to a file, in reused chunks. A piece that is larger than a chunk
 * gets a buffer of its own.
 */
export class OutputBuffer {
  /** Bytes in full chunks, which wait for `drainTo`. */
  finishedBytes = 0
  private chunk: Buffer = NO_CHUNK
  private filled = 0
  private finished: Buffer[] = []

  constructor(private readonly chunks: OutputChunks) {}

  /** Reserves the next `bytes` bytes. The caller must fill them before the next call. */
  reserve(bytes: number): Buffer {
    if (this.filled + bytes > this.chunk.length) {
      this.endChunk()
      this.chunk = this.chunks.take(bytes)
    }
    const from = this.filled
    this.filled += bytes
    return this.chunk.subarray(from, this.filled)
  }

  push(bytes: Buffer): void {
    bytes.copy(this.reserve(bytes.length))
  }

  /** Appends the finished chunks. Wait for the promise before the next call. */
  async drainTo(file: DiskFile): Promise<void> {
    const buffers = this.finished
    if (buffers.length === 0) return
    this.finished = []
    this.finishedBytes = 0
    // If the append fails, the chunks do not return to the pool.
    await file.append(buffers)
    for (const buffer of buffers) this.chunks.give(buffer)
  }

  /** Appends everything. */
  flushTo(file: DiskFile): Promise<void> {
    this.endChunk()
    return this.drainTo(file)
  }

  private endChunk(): void {
    if (this.filled === 0) return
    this.finished.push(this.chunk.subarray(0, this.filled))
    this.finishedBytes += this.filled
    this.chunk = NO_CHUNK
    this.filled = 0
  }
}
