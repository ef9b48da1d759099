/**
 * The serialized forms of values that consist of other values. The functions that split return
 * views of their argument, and throw `invalid` if it is malformed.
 */
import { invalid } from '../common/errors'
import type { CollectionType, Value } from './type'

/** A part of a composite partition key has its length in two bytes. */
const KEY_PART_BYTES_MAX = 0xffff

/**
 * Limits a value that is computed. It is more than a frame or a row can have, but stops nested
 * functions that double their argument again and again.
 */
const VALUE_BYTES_MAX = 32 * 1024 * 1024

export function checkSize(bytes: number): void {
  if (bytes > VALUE_BYTES_MAX) throw invalid(`A value may have at most ${VALUE_BYTES_MAX} bytes`)
}

/** The items of a serialized collection. For a map, keys and values alternate. */
export function splitCollection(type: CollectionType, value: Buffer): Buffer[] {
  if (value.length === 0) return []
  const items = splitWithNulls(type, value)
  if (items.includes(null)) throw invalid('null is not supported inside collections')
  return items as Buffer[]
}

export function splitWithNulls(type: CollectionType, value: Buffer): Value[] {
  if (value.length < 4) throw invalid(`Not enough bytes to read a ${type.kind}`)
  const count = value.readInt32BE(0) * (type.kind === 'map' ? 2 : 1)
  const items = readParts(value, 4, count, type.kind)
  if (items.length !== count) throw invalid(`Not enough bytes to read a ${type.kind}`)
  return items
}

export function joinCollection(type: CollectionType, items: readonly Value[]): Buffer {
  const value = writeParts(items, 4)
  value.writeInt32BE(type.kind === 'map' ? items.length / 2 : items.length, 0)
  return value
}

/** The parts of a serialized tuple or user type. It may have at most `countMax` of them. */
export function splitParts(value: Buffer, countMax = Number.POSITIVE_INFINITY): Value[] {
  return readParts(value, 0, countMax, 'tuple or user type')
}

export function joinParts(parts: readonly Value[]): Buffer {
  return writeParts(parts, 0)
}

function readParts(value: Buffer, start: number, countMax: number, what: string): Value[] {
  const parts: Value[] = []
  for (let at = start; at < value.length; ) {
    if (parts.length >= countMax) throw invalid(`Unexpected extraneous bytes after ${what} value`)
    if (at + 4 > value.length) throw invalid(`Not enough bytes to read a ${what}`)
    const length = value.readInt32BE(at)
    at += 4
    if (at + length > value.length) throw invalid(`Not enough bytes to read a ${what}`)
    parts.push(length < 0 ? null : value.subarray(at, at + length))
    if (length > 0) at += length
  }
  return parts
}

function writeParts(parts: readonly Value[], start: number): Buffer {
  let size = start
  for (const part of parts) size += 4 + (part?.length ?? 0)
  checkSize(size)
  const value = Buffer.allocUnsafe(size)
  let at = start
  for (const part of parts) {
    at = value.writeInt32BE(part?.length ?? -1, at)
    if (part === null) continue
    value.set(part, at)
    at += part.length
  }
  return value
}

/** One value as it is; several in Cassandra's composite form, from which the token is computed. */
export function joinPartitionKey(values: readonly Buffer[]): Buffer {
  if (values.length === 1) return values[0] as Buffer
  let size = 0
  for (const { length } of values) {
    if (length > KEY_PART_BYTES_MAX) {
      throw invalid(`Key length of ${length} is longer than maximum of ${KEY_PART_BYTES_MAX}`)
    }
    size += length + 3
  }
  const key = Buffer.allocUnsafe(size)
  let at = 0
  for (const value of values) {
    at = key.writeUInt16BE(value.length, at)
    key.set(value, at)
    at += value.length
    key[at++] = 0
  }
  return key
}

export function splitPartitionKey(key: Buffer, count: number): Buffer[] {
  if (count === 1) return [key]
  const values: Buffer[] = []
  let at = 0
  while (values.length < count && at + 3 <= key.length) {
    const end = at + 2 + key.readUInt16BE(at)
    values.push(key.subarray(at + 2, end))
    at = end + 1
  }
  if (values.length < count || at !== key.length) throw invalid('The partition key is malformed')
  return values
}
