import { sha256Hex } from '@cassiopeia/protocol'

/**
 * An element's name begins with one of these bytes. 0 is reserved for the cell that holds the
 * user's key (see `Generation`).
 * @see docs/internals/formats/collections.md
 */
export const ElementKind = Object.freeze({
  position: 1,
  member: 2,
  order: 3,
  count: 4,
  entry: 5,
  group: 6,
  pending: 7,
  consumer: 8,
  sweep: 9,
})

/** In an element's name, a longer field or member is cut to this size and followed by its hash. */
export const WHOLE_NAME_BYTES_MAX = 1_024

/** Returns a field, member or other user-given name as it appears in an element's name. */
export function shortName(name: Buffer): Buffer {
  if (name.length <= WHOLE_NAME_BYTES_MAX) return name
  const digest = Buffer.from(sha256Hex(name), 'hex')
  return Buffer.concat([name.subarray(0, WHOLE_NAME_BYTES_MAX), digest])
}

/** Returns an element's value: `data`, preceded by the whole member if `shortName` truncates it. */
export function memberValue(member: Buffer, data: Buffer): Buffer {
  if (member.length <= WHOLE_NAME_BYTES_MAX) return data
  const length = Buffer.allocUnsafe(4)
  length.writeUInt32BE(member.length)
  return Buffer.concat([length, member, data])
}

/**
 * Recovers the whole member from an element that was built with `shortName` and `memberValue`.
 * @param at The offset in `name` of the member's `shortName`, which runs to the end of `name`.
 */
export function memberIn(name: Buffer, value: Buffer, at: number): Buffer {
  return isCutOff(name, at) ? value.subarray(4, 4 + value.readUInt32BE(0)) : name.subarray(at)
}

/** Returns the data that `memberValue` was given. */
export function dataIn(name: Buffer, value: Buffer, at: number): Buffer {
  return isCutOff(name, at) ? value.subarray(4 + value.readUInt32BE(0)) : value
}

function isCutOff(name: Buffer, at: number): boolean {
  return name.length > at + WHOLE_NAME_BYTES_MAX
}

/** Returns the bounds of all names of one kind. */
export function allOf(kind: number): { readonly lower: Buffer; readonly upper: Buffer } {
  return { lower: Buffer.of(kind), upper: Buffer.of(kind + 1) }
}
