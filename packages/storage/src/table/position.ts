import { CELL_HEADER_BYTES, cellKeyLength } from '@cassiopeia/protocol'

/** A position in the order of a store: partition, then the bytes of the key. */
export interface Position {
  readonly partition: number
  readonly key: Buffer
}

/** Negative, 0 or positive when `a` comes before, is equal to, or comes after `b`. */
export function comparePositions(a: Position, b: Position): number {
  return a.partition - b.partition || Buffer.compare(a.key, b.key)
}

/** The position of a cursor's current cell, with a copy of its key. */
export function positionOf(cursor: { partition: number; buffer: Buffer; at: number }): Position {
  const { partition, buffer, at } = cursor
  const keyAt = at + CELL_HEADER_BYTES
  return { partition, key: copyKey(buffer, keyAt, keyAt + cellKeyLength(buffer, at)) }
}

/**
 * Copies the key `bytes[from..to)` to memory of its own. Sending a view to another thread would
 * copy the whole memory behind it.
 */
export function copyKey(bytes: Buffer, from: number, to: number): Buffer {
  const key = Buffer.allocUnsafeSlow(to - from)
  bytes.copy(key, 0, from, to)
  return key
}
