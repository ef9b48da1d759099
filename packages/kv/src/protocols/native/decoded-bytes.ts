/** An element of a message takes about this much memory once it is decoded, besides its bytes. */
const ELEMENT_BYTES = 96

/**
 * Estimates the memory that a call's decoded parameters take. This can be a hundred times their
 * size on the wire, where an empty object is one byte. Pure.
 * @param bytesMax Counting stops above this size, so it also stops for a cyclic value.
 */
export function decodedBytes(params: unknown, bytesMax: number): number {
  let bytes = ELEMENT_BYTES
  const left: unknown[] = [params]
  while (left.length > 0 && bytes <= bytesMax) {
    const value = left.pop()
    if (typeof value === 'string') bytes += value.length
    else if (ArrayBuffer.isView(value)) bytes += value.byteLength
    else if (typeof value === 'object' && value !== null) {
      const parts = Symbol.iterator in value ? (value as Iterable<unknown>) : Object.values(value)
      for (const part of parts) {
        bytes += ELEMENT_BYTES
        left.push(part)
      }
    }
  }
  return bytes
}
