/** Below this size a JavaScript loop is quicker than a call into native code. */
const LOOP_BYTES_MAX = 64

export function sameBytes(
  a: Buffer,
  aFrom: number,
  b: Buffer,
  bFrom: number,
  length: number,
): boolean {
  if (length > LOOP_BYTES_MAX)
    return a.compare(b, bFrom, bFrom + length, aFrom, aFrom + length) === 0
  for (let i = 0; i < length; i += 1) {
    if (a[aFrom + i] !== b[bFrom + i]) return false
  }
  return true
}

/** Compares two ranges of bytes as `Buffer.compare` does. */
export function compareBytes(
  a: Buffer,
  aFrom: number,
  aTo: number,
  b: Buffer,
  bFrom: number,
  bTo: number,
): number {
  const length = Math.min(aTo - aFrom, bTo - bFrom)
  if (length > LOOP_BYTES_MAX) return a.compare(b, bFrom, bTo, aFrom, aTo)
  for (let i = 0; i < length; i += 1) {
    const difference = a[aFrom + i]! - b[bFrom + i]!
    if (difference !== 0) return difference
  }
  return aTo - aFrom - (bTo - bFrom)
}

/** The longest prefix that all keys from `lower` to below `upper` share. */
export function commonBeginning(lower: Buffer, upper: Buffer | undefined): Buffer {
  let length = 0
  while (length < lower.length && lower[length] === upper?.[length]) length += 1
  // The range of all keys with a prefix ends at that prefix with its last byte raised by one.
  const isPrefix = length + 1 === lower.length && upper?.length === lower.length
  return isPrefix && upper[length] === lower[length]! + 1 ? lower : lower.subarray(0, length)
}
