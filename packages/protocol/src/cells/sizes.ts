import { CassioError } from '../common/errors'
import { KEY_BYTES_MAX, ValueKind, valueBytesMax } from './cell'

/**
 * Checks the sizes of a key and of its value: the one rule for all protocols.
 * @param maxValueBytes The node's limit. Redis' collections may be larger: see `valueBytesMax`.
 * @returns the error for a size that is refused; undefined if both sizes are allowed.
 */
export function sizeFault(
  keyBytes: number,
  valueBytes = 0,
  kind: number = ValueKind.bytes,
  maxValueBytes = Number.POSITIVE_INFINITY,
): CassioError | undefined {
  if (keyBytes === 0 || keyBytes > KEY_BYTES_MAX) return keyLengthError(keyBytes)
  const bytesMax = valueBytesMax(kind, maxValueBytes)
  return valueBytes > bytesMax ? valueLengthError(valueBytes, bytesMax) : undefined
}

/** Like `sizeFault`. @throws CassioError CASSIO_INVALID, CASSIO_KEY_TOO_LARGE, CASSIO_VALUE_TOO_LARGE. */
export function checkSizes(
  key: Uint8Array,
  value?: Uint8Array,
  kind?: number,
  maxValueBytes?: number,
): void {
  const fault = sizeFault(key.length, value?.length, kind, maxValueBytes)
  if (fault !== undefined) throw fault
}

/** The error for an empty key (CASSIO_INVALID), or for one that is too long. */
export function keyLengthError(bytes: number): CassioError {
  const message = `the key has ${bytes} bytes; keys have 1 to ${KEY_BYTES_MAX}`
  if (bytes > 0) return new CassioError('CASSIO_KEY_TOO_LARGE', message)
  const advice = 'The key is empty; use one with at least one byte.'
  return new CassioError('CASSIO_INVALID', message, { advice })
}

export function valueLengthError(bytes: number, bytesMax: number): CassioError {
  const message = `the value has ${bytes} bytes, this node takes ${bytesMax}`
  return new CassioError('CASSIO_VALUE_TOO_LARGE', message)
}
