import { readUint16, readUint32, writeUint16, writeUint32 } from '../common/bytes'
/**
 * A stamp orders the versions of a key: hybrid logical time, then the coordinator's tag.
 *
 *  0  u48  milliseconds since the Unix epoch
 *  6  u16  counter within the millisecond
 *  8  8 B  node tag: the first 8 bytes of the coordinator's node id (a UUID), except that the
 *          last bit is 0 exactly if the write needs no majority
 *
 * Big-endian, so comparing the 16 bytes compares the stamps. They are not converted to BigInt,
 * because they are stored and compared inside buffers.
 * @see Kulkarni et al., "Logical Physical Clocks", OPODIS 2014.
 */
export const STAMP_BYTES = 16
export const STAMP_TAG_BYTES = 8
export const STAMP_MS_MAX = 2 ** 48 - 1
export const STAMP_COUNTER_MAX = 0xffff

/** @returns below 0, 0 or above 0, if the stamp at `a[aAt]` is older, equal or newer. */
export function compareStamps(a: Buffer, aAt: number, b: Buffer, bAt: number): number {
  for (let i = 0; i < STAMP_BYTES; i += 4) {
    const difference = readUint32(a, aAt + i) - readUint32(b, bAt + i)
    if (difference !== 0) return difference
  }
  return 0
}

export function stampMs(bytes: Buffer, at: number): number {
  const low = (bytes[at + 4]! << 8) | bytes[at + 5]!
  return (
    ((bytes[at]! << 8) | bytes[at + 1]!) * 2 ** 32 +
    ((bytes[at + 2]! << 8) | bytes[at + 3]!) * 2 ** 16 +
    low
  )
}

export function stampCounter(bytes: Buffer, at: number): number {
  return readUint16(bytes, at + 6)
}

/** @param tag 8 bytes, which are copied. */
export function writeStamp(
  bytes: Buffer,
  at: number,
  ms: number,
  counter: number,
  tag: Buffer,
): void {
  writeStampTime(bytes, at, ms, counter)
  // For so few bytes a loop is faster than `Buffer.copy`.
  for (let i = 0; i < STAMP_TAG_BYTES; i += 1) bytes[at + 8 + i] = tag[i]!
}

/** Like `writeStamp`, but leaves the tag as it is. */
export function writeStampTime(bytes: Buffer, at: number, ms: number, counter: number): void {
  const high = Math.floor(ms / 2 ** 32)
  writeUint16(bytes, at, high)
  writeUint32(bytes, at + 2, ms - high * 2 ** 32)
  writeUint16(bytes, at + 6, counter)
}

/**
 * The tag of a node: the first 8 bytes of its id. A cluster cannot be founded with two nodes that
 * have the same tag.
 */
export function nodeTag(nodeId: string): Buffer {
  return Buffer.from(nodeId.replaceAll('-', '').slice(0, STAMP_TAG_BYTES * 2), 'hex')
}

/** The stamp as text, `MILLISECONDS-COUNTER-TAG`, as errors and receipts contain it. */
export function formatStamp(bytes: Buffer, at: number): string {
  const tag = bytes.toString('hex', at + 8, at + STAMP_BYTES)
  return `${stampMs(bytes, at)}-${stampCounter(bytes, at)}-${tag}`
}

/**
 * Parses the text of `formatStamp`. A plain number of milliseconds gets 0 as counter and tag.
 * @returns a new buffer of 16 bytes.
 * @throws RangeError when `text` is not a stamp.
 */
export function parseStamp(text: string | number): Buffer {
  const match = /^(\d{1,15})(?:-(\d{1,5})-([0-9a-f]{16}))?$/.exec(String(text))
  const ms = Number(match?.[1])
  const counter = Number(match?.[2] ?? 0)
  if (match === null || ms > STAMP_MS_MAX || counter > STAMP_COUNTER_MAX) {
    throw new RangeError(
      `not a stamp: ${JSON.stringify(text)}; expected whole milliseconds since 1970, ` +
        'or MILLISECONDS-COUNTER-TAG as an earlier answer gave it',
    )
  }
  const bytes = Buffer.alloc(STAMP_BYTES)
  writeStamp(bytes, 0, ms, counter, Buffer.from(match[3] ?? '0000000000000000', 'hex'))
  return bytes
}
