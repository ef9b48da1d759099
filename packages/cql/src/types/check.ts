/** Validates the values that clients send. All other code relies on checked values. */
import { isAscii, isUtf8 } from 'node:buffer'
import { invalid } from '../common/errors'
import type { Work } from '../common/work'
import { compareValues } from './compare'
import {
  joinCollection,
  joinParts,
  splitCollection,
  splitParts,
  splitWithNulls,
} from './composites'
import { numberCost } from './costs'
import { readDuration } from './durations'
import { NUMBER_BYTES_MAX, numberTooLong } from './numbers'
import {
  type CollectionType,
  type CqlType,
  itemType,
  type ListType,
  type Value,
  type VectorType,
} from './type'
import { uuidVersion } from './uuids'
import { checkVectorEnd, fixedBytesOf, flatVectorType, splitVector } from './vectors'

/** Below this size, a loop finds out faster than a native call that a text is ASCII. */
const SHORT_TEXT_BYTES = 48
/**
 * The elements of all collections and vectors within one value. They are checked and sorted in one
 * turn of the event loop. A frame has space for two million of them.
 */
const ELEMENTS_MAX = 131_072

/**
 * Validates a client's value. Returns it in canonical form: sets and maps are sorted and distinct,
 * and true is 1, except in composite elements of vectors. A canonical value is not copied.
 */
export function checkValue(type: CqlType, value: Buffer, work?: Work): Buffer {
  return checkPart(type, value, work, undefined)
}

/** Validates the list that is bound to `IN ?`, and returns its items. These may be null. */
export function checkChoices(type: ListType, list: Buffer, work?: Work): Value[] {
  const tally = { elements: list.length < 4 ? 0 : list.readInt32BE(0) }
  checkElements(tally.elements)
  const items = splitWithNulls(type, list)
  work?.countElements(items.length)
  return items.map((item) => item && checkPart(type.element, item, work, tally))
}

/** Whether no bytes at all are a value of the type. */
export function hasEmptyValue(type: CqlType): boolean {
  try {
    return checkValue(type, Buffer.alloc(0)).length === 0
  } catch {
    return false
  }
}

/** @param outer Counts the elements of the whole value, if this is a part of it. */
function checkPart(
  type: CqlType,
  value: Buffer,
  work: Work | undefined,
  outer: { elements: number } | undefined,
): Buffer {
  switch (type.kind) {
    case 'blob':
      return value
    case 'text':
      if (isShortAscii(value) || isUtf8(value)) return value
      throw invalid("String didn't validate. A text must be UTF-8; use a blob for other bytes.")
    case 'ascii':
      if (isShortAscii(value) || isAscii(value)) return value
      throw invalid('Invalid byte for ascii: all bytes must be below 128')
    case 'boolean':
      return (sized(type, value, 1, true)[0] ?? 0) > 1 ? Buffer.of(1) : value
    // Only the types that are older than Cassandra 2.2 have an empty value.
    case 'tinyint':
      return sized(type, value, 1, false)
    case 'smallint':
      return sized(type, value, 2, false)
    case 'date':
      return sized(type, value, 4, false)
    case 'time':
      return sized(type, value, 8, false)
    case 'int':
    case 'float':
      return sized(type, value, 4, true)
    case 'bigint':
    case 'counter':
    case 'double':
    case 'timestamp':
      return sized(type, value, 8, true)
    case 'uuid':
      return sized(type, value, 16, true)
    case 'timeuuid':
      if (sized(type, value, 16, true).length === 0 || uuidVersion(value) === 1) return value
      throw invalid('Invalid version for TimeUUID type: a timeuuid must have version 1')
    case 'inet':
      if (value.length === 4 || value.length === 16 || value.length === 0) return value
      throw invalid(`Expected 4 or 16 bytes for inet, but got ${value.length}`)
    case 'varint':
      if (value.length > NUMBER_BYTES_MAX) throw numberTooLong()
      work?.countCost(numberCost(type, value))
      return value
    case 'decimal':
      if (value.length > 4 + NUMBER_BYTES_MAX) throw numberTooLong()
      work?.countCost(numberCost(type, value))
      if (value.length === 0 || value.length >= 4) return value
      throw invalid(`Expected 0 or at least 4 bytes for decimal, but got ${value.length}`)
    case 'duration':
      readDuration(value)
      return value
    case 'list':
    case 'set':
    case 'map': {
      if (value.length === 0) throw invalid(`Not enough bytes to read a ${type.kind}`)
      const tally = outer ?? { elements: 0 }
      // A wrong count is left to `splitCollection`. Each element has at least four bytes.
      const count = value.length < 4 ? 0 : value.readInt32BE(0)
      tally.elements += Math.min(count, value.length / 4)
      checkElements(tally.elements)
      const given = splitCollection(type, value)
      work?.countElements(given.length)
      const checked = given.map((item, i) => checkPart(itemType(type, i), item, work, tally))
      const items = sortItems(type, checked, work)
      // Sorting costs more than all the rest.
      if (items !== checked) work?.countElements(count)
      return areSame(items, given) ? value : joinCollection(type, items)
    }
    case 'tuple':
    case 'user': {
      const given = splitParts(value, type.parts.length)
      const tally = outer ?? { elements: 0 }
      work?.countElements(given.length)
      const parts = given.map((part, i) => part && checkPart(type.parts[i]!, part, work, tally))
      return areSame(parts, given) ? value : joinParts(parts)
    }
    case 'vector':
      return checkVector(flatVectorType(type), value, work, outer ?? { elements: 0 })
  }
}

/** @throws CqlError if one value cannot have this many elements, counting nested ones. */
export function checkElements(count: number): void {
  if (count <= ELEMENTS_MAX) return
  throw invalid(`A value may have at most ${ELEMENTS_MAX} elements. Write them in parts.`)
}

function checkVector(
  type: VectorType,
  value: Buffer,
  work: Work | undefined,
  tally: { elements: number },
): Buffer {
  tally.elements += type.dimensions
  checkElements(tally.elements)
  const { element } = type
  const size = fixedBytesOf(type)
  // An embedding is checked by its size alone, since any bits are a float.
  if (size !== undefined && element.kind !== 'timeuuid') {
    checkVectorEnd(type, value, size)
    if (element.kind !== 'boolean' || value.every((byte) => byte <= 1)) return value
    return Buffer.from(value.map((byte) => Math.min(byte, 1)))
  }
  work?.countElements(type.dimensions)
  // As in Cassandra, a set or map inside a vector keeps the order in which it was sent. No
  // statement can look into a vector, and comparisons and sort keys both follow the stored order.
  for (const each of splitVector(type, value)) checkPart(element, each, work, tally)
  return value
}

function isShortAscii(value: Buffer): boolean {
  if (value.length > SHORT_TEXT_BYTES) return false
  let bits = 0
  for (let at = 0; at < value.length; at++) bits |= value[at] as number
  return bits < 0x80
}

function sized(type: CqlType, value: Buffer, size: number, mayBeEmpty: boolean): Buffer {
  if (value.length === size || (mayBeEmpty && value.length === 0)) return value
  const sizes = mayBeEmpty ? `${size} or 0` : size
  throw invalid(`Expected ${sizes} bytes for ${type.kind}, but got ${value.length}`)
}

function areSame(a: readonly unknown[], b: readonly unknown[]): boolean {
  return a.length === b.length && a.every((each, i) => each === b[i])
}

/** Serializes a collection in canonical form. The items are checked, but may have any order. */
export function collectionValue(
  type: CollectionType,
  items: readonly Buffer[],
  work?: Work,
): Buffer {
  return joinCollection(type, sortItems(type, items, work))
}

/** Of equal keys, the first key and the last value remain. */
function sortItems(
  type: CollectionType,
  items: readonly Buffer[],
  work: Work | undefined,
): readonly Buffer[] {
  if (type.kind === 'list') return items
  const step = type.kind === 'map' ? 2 : 1
  const keyType = itemType(type, 0)
  const compareAt = (i: number, j: number): number =>
    compareValues(keyType, items[i] as Buffer, items[j] as Buffer, work)
  let end = step
  while (end < items.length && compareAt(end - step, end) < 0) end += step
  if (end >= items.length) return items
  checkElements(items.length / step)

  const sorted: Buffer[] = []
  let previous = -1
  for (const at of Array.from({ length: items.length / step }, (_, i) => i * step).sort(
    compareAt,
  )) {
    const isNew = previous < 0 || compareAt(previous, at) !== 0
    if (isNew) sorted.push(items[at] as Buffer)
    if (step === 2) sorted[isNew ? sorted.length : sorted.length - 1] = items[at + 1] as Buffer
    previous = at
  }
  return sorted
}
