/**
 * A buffer that can grow and shrink. Zeros that `resize` adds take no memory until they are viewed
 * or written, because each commit log preallocates far more than most simulations write.
 */
export class ByteLog {
  length = 0
  /** May be shorter than `length`. All bytes from `writtenTo` on are zeros. */
  private bytes = Buffer.alloc(0)
  private writtenTo = 0

  /** Returns a range that the caller may change. It is valid until the next call. */
  view(from = 0, to: number = this.length): Buffer {
    this.reserve(to)
    return this.bytes.subarray(from, to)
  }

  /** Fills `target` with the bytes from `at` on, as far as they go. @returns their number. */
  read(target: Buffer, at: number): number {
    const count = Math.max(0, Math.min(target.length, this.length - at))
    const stored = this.bytes.subarray(at, at + count)
    target.set(stored)
    if (stored.length < count) target.fill(0, stored.length, count)
    return count
  }

  append(more: Uint8Array): void {
    this.write(this.length, more)
  }

  /** Overwrites bytes, and extends the buffer if they go beyond its end. */
  write(at: number, bytes: Uint8Array): void {
    const end = at + bytes.length
    this.reserve(end)
    this.bytes.set(bytes, at)
    this.length = Math.max(this.length, end)
  }

  /** Cuts the buffer, or extends it with zeros, as ftruncate does. */
  resize(length: number): void {
    if (length < this.writtenTo) {
      this.bytes.fill(0, length, this.writtenTo)
      this.writtenTo = length
    }
    this.length = length
  }

  /** Makes the bytes before `end` writable. */
  private reserve(end: number): void {
    if (end > this.bytes.length) {
      const grown = Buffer.alloc(Math.max(end, 2 * this.bytes.length, 256))
      this.bytes.copy(grown, 0, 0, this.writtenTo)
      this.bytes = grown
    }
    this.writtenTo = Math.max(this.writtenTo, end)
  }
}
