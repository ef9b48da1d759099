import { LuaError } from './lua-machine'

const INITIAL_BYTES = 1024
/**
 * Limits a script's memory, and the size of every string that it produces. Without the second
 * limit, a small table that contains the same string many times could be encoded as a huge string.
 */
export const SCRIPT_BYTES_MAX = 64 * 1024 * 1024
/** A buffer that has grown beyond this size is dropped instead of reused. */
const KEPT_BYTES_MAX = 256 * 1024

/** A growing buffer. The result of `take` is valid until the next `begin`. */
export class ByteOutput {
  bytes = Buffer.allocUnsafeSlow(INITIAL_BYTES)
  length = 0

  begin(): this {
    if (this.bytes.length > KEPT_BYTES_MAX) this.bytes = Buffer.allocUnsafeSlow(INITIAL_BYTES)
    this.length = 0
    return this
  }

  take(): Buffer {
    return this.bytes.subarray(0, this.length)
  }

  /** Reserves `count` bytes for the caller to fill, and returns their offset. @throws LuaError */
  grow(count: number): number {
    const start = this.length
    this.length += count
    if (this.length > this.bytes.length) {
      if (this.length > SCRIPT_BYTES_MAX) throw new LuaError('not enough memory')
      const larger = Buffer.allocUnsafeSlow(this.length * 2)
      this.bytes.copy(larger, 0, 0, start)
      this.bytes = larger
    }
    return start
  }

  byte(value: number): void {
    const at = this.grow(1)
    this.bytes[at] = value
  }

  /** @param text Must contain only characters up to 255. */
  text(text: string): void {
    const at = this.grow(text.length)
    for (let i = 0; i < text.length; i += 1) this.bytes[at + i] = text.charCodeAt(i)
  }

  copy(from: Uint8Array, start: number, end: number): void {
    const at = this.grow(end - start)
    if (end - start > 32) this.bytes.set(from.subarray(start, end), at)
    else for (let i = start; i < end; i += 1) this.bytes[at + i - start] = from[i]!
  }
}
