import { readHead, unpack } from './message-pack'

/**
 * Reads MessagePack that programs in other languages have written, and converts it for JSON. Pure.
 * Their output differs from our own packer's in two ways:
 *
 * - The keys of a map may be numbers. The keys 1 and "1" become the same property, so a map that
 *   has both would lose an entry.
 * - They write whole numbers from 2^32 on as u64. Our own packer writes such a `number` as f64, and
 *   a `bigint` as i64. So a u64 that fits in a `number` is read as a `number`.
 */

const MAP_16 = 0xde
const MAP_32 = 0xdf
const I64 = 0xd3

/**
 * @returns undefined when entries would be lost.
 * @throws RangeError when the bytes are not a valid message.
 */
export function unpackForJson(bytes: Buffer): unknown {
  const value = unpack(bytes)
  let entries = 0
  let hasSigned = false
  for (let at = 0; at < bytes.length; ) {
    const type = bytes[at]!
    const { next, children } = readHead(bytes, at, bytes.length)!
    const isMap = (type >= 0x80 && type < 0x90) || type === MAP_16 || type === MAP_32
    if (isMap) entries += children / 2
    if (type === I64) hasSigned = true
    at = next
  }
  const reader = new Reader(!hasSigned)
  const read = reader.read(value)
  return reader.entries === entries ? read : undefined
}

class Reader {
  /** The number of properties in all objects that were read so far. */
  entries = 0

  /** @param isUnsigned Whether each `bigint` of up to 64 bits was written as a u64. */
  constructor(private readonly isUnsigned: boolean) {}

  read(value: unknown): unknown {
    if (typeof value === 'bigint') {
      return this.isUnsigned && value <= Number.MAX_SAFE_INTEGER ? Number(value) : value
    }
    if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return value
    const part = (each: unknown) => this.read(each)
    if (Array.isArray(value)) return value.map(part)
    if (value instanceof Set) return new Set(Array.from(value, part))
    if (value instanceof Map) {
      return new Map(Array.from(value, ([key, each]) => [part(key), part(each)] as const))
    }
    if (Object.getPrototypeOf(value) !== Object.prototype) return value
    const properties = Object.entries(value)
    this.entries += properties.length
    return Object.fromEntries(properties.map(([name, each]) => [name, part(each)]))
  }
}
