/**
 * Values of at least this size are allocated with spare space before and after them. The rest of
 * the cell (the stored record) is later written into that space, so the value need not be copied.
 * For values of megabytes such copies cost more than all other work, mainly because the garbage
 * collector has to run after every few of them.
 */
const VALUE_BYTES_MIN = 64 * 1024
/** Space for a cell's header and a key of usual length. */
const BEFORE_BYTES = 512
/** Space for the record that SERIAL operations add to a cell, enough for some 100 of them. */
const AFTER_BYTES = 4 * 1024

/** Memory whose extra space has not been used yet. */
const unused = new WeakSet<ArrayBufferLike>()

/** @returns an uninitialised buffer. */
export function allocateValue(bytes: number): Buffer {
  if (bytes < VALUE_BYTES_MIN) return Buffer.allocUnsafe(bytes)
  const memory = Buffer.allocUnsafeSlow(BEFORE_BYTES + bytes + AFTER_BYTES)
  unused.add(memory.buffer)
  return memory.subarray(BEFORE_BYTES, BEFORE_BYTES + bytes)
}

/**
 * Returns a buffer that includes the value and the space around it. Only the first call for a value
 * succeeds, because two cells around the same value would overwrite each other.
 * @returns undefined if the space is too small or already in use.
 */
export function spaceAround(value: Buffer, before: number, after: number): Buffer | undefined {
  if (value.length < VALUE_BYTES_MIN) return undefined
  const { buffer, byteOffset, length } = value
  const isOwnAllocation =
    byteOffset === BEFORE_BYTES && buffer.byteLength === BEFORE_BYTES + length + AFTER_BYTES
  if (!isOwnAllocation || before > BEFORE_BYTES || after > AFTER_BYTES) return undefined
  if (!unused.delete(buffer)) return undefined
  return Buffer.from(buffer, byteOffset - before, before + length + after)
}
