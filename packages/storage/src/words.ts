const HOST_IS_LITTLE_ENDIAN = new Uint8Array(Uint32Array.of(1).buffer)[0] === 1

/** Converts big-endian 32-bit words to numbers, in place if `bytes` is aligned. */
export function wordsOf(bytes: Buffer): Uint32Array {
  const aligned = bytes.byteOffset % 4 === 0 ? bytes : Buffer.from(new Uint8Array(bytes).buffer)
  if (HOST_IS_LITTLE_ENDIAN) aligned.swap32()
  return new Uint32Array(aligned.buffer, aligned.byteOffset, aligned.length / 4)
}

/** Copies as much of `from` into `to` as fits, and returns `to`. */
export function resized<Words extends Uint8Array | Int32Array | Uint32Array | Float64Array>(
  from: Words,
  to: Words,
): Words {
  to.set(from.length <= to.length ? from : from.subarray(0, to.length))
  return to
}
