/** Cassandra's order of values. `sort-keys.ts` has the same order as bytes. */
import { invalid, laterSchemaError } from '../common/errors'
import type { Work } from '../common/work'
import { splitParts } from './composites'
import { exactComparisonCost, paddingCost } from './costs'
import {
  compareDecimals,
  compareNumbers,
  compareRoughly,
  readDecimal,
  readFloating,
  readVarint,
} from './numbers'
import { type CollectionType, type CqlType, itemType } from './type'
import { UUID_TIME_ORDER, uuidVersion } from './uuids'
import { flatVectorType, splitVector } from './vectors'

/**
 * Compares two checked values. The empty value comes first in every type.
 * @param work Counts the numbers that are dear to compare. One pair can take a millisecond, so a
 *   caller needs it unless it compares each value only once.
 */
export function compareValues(type: CqlType, a: Buffer, b: Buffer, work?: Work): number {
  if (a.length === 0 || b.length === 0) return Math.sign(a.length - b.length)
  switch (type.kind) {
    case 'tinyint':
    case 'smallint':
    case 'int':
    case 'bigint':
    case 'counter':
    case 'timestamp':
      return Math.sign(a.readInt8(0) - b.readInt8(0)) || compareBytes(a, b, 1, 0)
    case 'varint':
    case 'decimal':
      return compareBigNumbers(type, a, b, work)
    case 'float':
    case 'double':
      return compareFloating(readFloating(a), readFloating(b))
    case 'boolean':
      return Number(a[0] !== 0) - Number(b[0] !== 0)
    case 'uuid':
      if (uuidVersion(a) !== uuidVersion(b)) return Math.sign(uuidVersion(a) - uuidVersion(b))
      return (uuidVersion(a) === 1 ? compareUuidTimes(a, b) : 0) || compareBytes(a, b, 0, 0)
    case 'timeuuid':
      // Unlike `uuid`, this type compares the last 8 bytes as signed numbers.
      return compareUuidTimes(a, b) || compareBytes(a, b, 8, 0x80)
    case 'list':
    case 'set':
    case 'map':
      return compareCollections(type, a, b, work)
    case 'tuple':
    case 'user':
      return compareParts(type.parts, a, b, work)
    case 'vector': {
      const flat = flatVectorType(type)
      const right = splitVector(flat, b)
      for (const [i, element] of splitVector(flat, a).entries()) {
        const order = compareValues(flat.element, element, right[i] as Buffer, work)
        if (order !== 0) return order
      }
      return 0
    }
    default:
      return Buffer.compare(a, b)
  }
}

function compareBigNumbers(type: CqlType, a: Buffer, b: Buffer, work?: Work): number {
  work?.countCost(paddingCost(type, a) + paddingCost(type, b))
  const order = compareRoughly(type.kind as 'varint' | 'decimal', a, b)
  if (order !== undefined) return order
  work?.countCost(exactComparisonCost(type, a, b))
  if (type.kind === 'varint') return compareNumbers(readVarint(a), readVarint(b))
  return compareDecimals(readDecimal(a), readDecimal(b))
}

/** Compares values of equal length from `start` on, after flipping the bits of `mask`. */
function compareBytes(a: Buffer, b: Buffer, start: number, mask: number): number {
  for (let at = start; at < a.length; at++) {
    if (a[at] !== b[at]) return ((a[at] as number) ^ mask) < ((b[at] as number) ^ mask) ? -1 : 1
  }
  return 0
}

/** As in Java, -0 is below 0, and all NaNs are equal and above infinity. */
function compareFloating(a: number, b: number): number {
  if (Number.isNaN(a) || Number.isNaN(b)) return Number(Number.isNaN(a)) - Number(Number.isNaN(b))
  return a === 0 && b === 0 ? compareNumbers(1 / a, 1 / b) : compareNumbers(a, b)
}

function compareUuidTimes(a: Buffer, b: Buffer): number {
  for (const at of UUID_TIME_ORDER) {
    if (a[at] !== b[at]) return (a[at] as number) < (b[at] as number) ? -1 : 1
  }
  return 0
}

/** Reads only up to the first difference, since a large value may be compared with many others. */
function compareCollections(type: CollectionType, a: Buffer, b: Buffer, work?: Work): number {
  let [atA, atB] = [4, 4]
  for (let i = 0; atA < a.length && atB < b.length; i++) {
    const [left, right] = [itemAt(a, atA), itemAt(b, atB)]
    const order = compareValues(itemType(type, i), left, right, work)
    if (order !== 0) return order
    atA += 4 + left.length
    atB += 4 + right.length
  }
  return Number(atA < a.length) - Number(atB < b.length)
}

function itemAt(collection: Buffer, at: number): Buffer {
  const length = collection.readInt32BE(at)
  // Only the lists that selectors make can hold null.
  if (length < 0) throw invalid('null is not supported inside collections')
  return collection.subarray(at + 4, at + 4 + length)
}

/** Null comes first, and a missing part counts as null. */
function compareParts(types: readonly CqlType[], a: Buffer, b: Buffer, work?: Work): number {
  const left = splitParts(a)
  const right = splitParts(b)
  const count = Math.max(left.length, right.length)
  if (count > types.length) throw laterSchemaError()
  for (let i = 0; i < count; i++) {
    const x = left[i]
    const y = right[i]
    const order = x && y ? compareValues(types[i] as CqlType, x, y, work) : Number(!y) - Number(!x)
    if (order !== 0) return order
  }
  return 0
}
