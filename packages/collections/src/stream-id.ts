import { fault } from './items'

/** An entry's id: two numbers of 64 bits. The first one is usually the time in milliseconds. */
export interface StreamId {
  readonly ms: bigint
  readonly sequence: bigint
}

export const ID_BYTES = 16
export const ID_PART_MAX = 2n ** 64n - 1n
export const ID_MIN: StreamId = Object.freeze({ ms: 0n, sequence: 0n })
export const ID_MAX: StreamId = Object.freeze({ ms: ID_PART_MAX, sequence: ID_PART_MAX })

/** Returns the next higher id, or `ID_MAX` if there is none. */
export function after({ ms, sequence }: StreamId): StreamId {
  if (sequence < ID_PART_MAX) return { ms, sequence: sequence + 1n }
  return ms < ID_PART_MAX ? { ms: ms + 1n, sequence: 0n } : ID_MAX
}

/** Returns the next lower id, or `ID_MIN` if there is none. */
export function before({ ms, sequence }: StreamId): StreamId {
  if (sequence > 0n) return { ms, sequence: sequence - 1n }
  return ms > 0n ? { ms: ms - 1n, sequence: ID_PART_MAX } : ID_MIN
}

export function compareIds(a: StreamId, b: StreamId): number {
  if (a.ms !== b.ms) return a.ms < b.ms ? -1 : 1
  if (a.sequence === b.sequence) return 0
  return a.sequence < b.sequence ? -1 : 1
}

export function formatId({ ms, sequence }: StreamId): string {
  return `${ms}-${sequence}`
}

/** Encodes an id. Encoded ids sort like the ids themselves. */
export function idBytes(id: StreamId): Buffer {
  const bytes = Buffer.allocUnsafe(ID_BYTES)
  writeId(bytes, 0, id)
  return bytes
}

export function writeId(bytes: Buffer, at: number, { ms, sequence }: StreamId): void {
  bytes.writeBigUInt64BE(ms, at)
  bytes.writeBigUInt64BE(sequence, at + ID_BYTES / 2)
}

/** @throws RangeError if the id is incomplete. */
export function readIdAt(bytes: Buffer, at: number): StreamId {
  if (bytes.length < at + ID_BYTES) throw fault('id of a stream is cut off')
  return { ms: bytes.readBigUInt64BE(at), sequence: bytes.readBigUInt64BE(at + ID_BYTES / 2) }
}
