const PAGE_BYTES = 16 * 1024
/** Larger buffers get memory of their own, so at most this much of a page stays unused. */
const SHARED_BYTES_MAX = PAGE_BYTES / 8

/**
 * The memory of recorded changes. A small buffer from Node's pool keeps 8 KiB alive, which would
 * let a journal hold fifty times its limit. Changes are dropped in the order in which they came, so
 * pages that only they share become garbage one after the other.
 */
export class JournalPages {
  private page = Buffer.alloc(0)
  private used = 0

  /** Returns the same bytes in memory that nothing else keeps alive. They must not be changed. */
  keep(bytes: Buffer): Buffer {
    const { length } = bytes
    if (bytes.buffer.byteLength === length) return bytes
    if (length > SHARED_BYTES_MAX) return Buffer.alloc(length, bytes)
    if (this.used + length > this.page.length) {
      this.page = Buffer.allocUnsafeSlow(PAGE_BYTES)
      this.used = 0
    }
    this.used += bytes.copy(this.page, this.used)
    return this.page.subarray(this.used - length, this.used)
  }
}
