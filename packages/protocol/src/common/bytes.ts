/**
 * Reads and writes big-endian numbers, which every request needs. `Buffer`'s own methods check
 * their arguments, which takes four times as long as the work itself (Node.js 20). The functions
 * here check nothing. The caller must know that the bytes exist: reading past the end returns
 * zeros, not an error.
 */
export function readUint16(bytes: Uint8Array, at: number): number {
  return (bytes[at]! << 8) | bytes[at + 1]!
}

export function readUint32(bytes: Uint8Array, at: number): number {
  return (
    ((bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!) >>> 0
  )
}

/** 48 bits, for times in milliseconds. */
export function readUint48(bytes: Uint8Array, at: number): number {
  return readUint16(bytes, at) * 2 ** 32 + readUint32(bytes, at + 2)
}

export function writeUint16(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >>> 8
  bytes[at + 1] = value
}

/** @param value 0 to 2^32 - 1. */
export function writeUint32(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >>> 24
  bytes[at + 1] = value >>> 16
  bytes[at + 2] = value >>> 8
  bytes[at + 3] = value
}

export function writeUint48(bytes: Uint8Array, at: number, value: number): void {
  const high = Math.floor(value / 2 ** 32)
  writeUint16(bytes, at, high)
  writeUint32(bytes, at + 2, value - high * 2 ** 32)
}

/** Up to this size, copying in a loop is faster than calling `set`. */
const LOOP_BYTES_MAX = 48

/** Copies `source[from..to)` to `target[at]` without the checks of `Buffer.copy`. */
export function copyBytes(
  source: Uint8Array,
  from: number,
  to: number,
  target: Uint8Array,
  at: number,
): void {
  if (to - from > LOOP_BYTES_MAX) {
    const isWhole = from === 0 && to === source.length
    target.set(
      isWhole ? source : new Uint8Array(source.buffer, source.byteOffset + from, to - from),
      at,
    )
    return
  }
  const by = at - from
  let i = from
  // Copying four bytes per iteration halves the time.
  for (; i < to - 3; i += 4) {
    target[i + by] = source[i]!
    target[i + by + 1] = source[i + 1]!
    target[i + by + 2] = source[i + 2]!
    target[i + by + 3] = source[i + 3]!
  }
  for (; i < to; i += 1) target[i + by] = source[i]!
}

/** Whether the bytes from `from` up to `to` begin with `prefix`. */
export function beginsWith(bytes: Uint8Array, from: number, to: number, prefix: Buffer): boolean {
  if (to - from < prefix.length) return false
  for (let i = 0; i < prefix.length; i += 1) if (bytes[from + i] !== prefix[i]) return false
  return true
}

/** Returns a Buffer on the same memory. A Buffer from another thread arrives as a Uint8Array. */
export function bufferOf(bytes: ArrayBufferView): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
}

/** Up to this size (the size of a stamp), `copyBytes` is faster than `Buffer.set`. */
const SHORT_COPY_BYTES = 16

/** Copies a short range into a new Buffer, without the view and checks of `Buffer.from`. */
export function copyOf(source: Buffer, from: number, to: number): Buffer {
  const copy = Buffer.allocUnsafe(to - from)
  if (to - from === source.length && source.length > SHORT_COPY_BYTES) copy.set(source)
  else copyBytes(source, from, to, copy, 0)
  return copy
}

/**
 * Writes an unsigned 32-bit number as a varint (LEB128), which has seven bits in each byte.
 * @returns the offset after it.
 */
export function writeVarint(target: Buffer, from: number, number: number): number {
  let at = from
  let rest = number
  for (; rest >= 0x80; rest >>>= 7) target[at++] = rest | 0x80
  target[at] = rest
  return at + 1
}
