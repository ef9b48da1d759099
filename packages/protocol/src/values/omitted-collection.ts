import {
  CELL_HEADER_BYTES,
  cellKeyLength,
  cellValue,
  setCellKind,
  setCellSize,
  ValueKind,
} from '../cells/cell'
import { readUint48, writeUint48 } from '../common/bytes'
import { CassioError } from '../common/errors'
import { type CollectionSize, collectionSizeOf } from './collection-header'
import { DataType, ITEMS_TYPE_AT } from './stored-items'

/**
 * A collection that is too large to be one value is **omitted**: nodes send a placeholder with its
 * type and size. The placeholder has the kind `dataType` and a format version that no stored value
 * has. So released SDKs accept the cell, and report that its value cannot be decoded.
 * @see docs/internals/formats/data-types.md
 */
const OMITTED_VERSION = 255
const COUNT_AT = 4
const BYTES_AT = 10
const OMITTED_BYTES = 16

/** The type of a collection. */
export type CollectionType = 'hash' | 'list' | 'set' | 'sortedSet' | 'stream'

/** The type and size of a hash, list, set, sorted set or stream. */
export interface CollectionInfo {
  /** Its type. */
  readonly type: CollectionType
  /** How many fields, elements, members or entries it has. */
  readonly count: number
  /** The approximate size of their names and values. */
  readonly bytes: number
}

const TYPES = Object.keys(DataType) as readonly CollectionType[]
const WORDS: Readonly<Record<CollectionType, readonly [type: string, item: string]>> = {
  hash: ['hash', 'field'],
  list: ['list', 'element'],
  set: ['set', 'member'],
  sortedSet: ['sorted set', 'member'],
  stream: ['stream', 'entry'],
}

/** @throws RangeError for an unknown type. */
export function collectionInfoOf({ type, count, bytes }: CollectionSize): CollectionInfo {
  const name = TYPES.find((each) => DataType[each] === type)
  if (name === undefined) throw new RangeError(`unknown type of collection ${type}`)
  return { type: name, count, bytes }
}

/** Returns the placeholder for an omitted collection. */
export function omittedValue({ type, count, bytes }: CollectionSize): Buffer {
  const value = Buffer.alloc(OMITTED_BYTES)
  value[0] = OMITTED_VERSION
  value[ITEMS_TYPE_AT] = type
  writeUint48(value, COUNT_AT, count)
  writeUint48(value, BYTES_AT, bytes)
  return value
}

/** Copies a large collection's cell (without SERIAL record), with the placeholder as value. */
export function omittedCell(cell: Buffer): Buffer {
  const head = cell.subarray(0, CELL_HEADER_BYTES + cellKeyLength(cell, 0))
  const copy = Buffer.concat([head, omittedValue(collectionSizeOf(cellValue(cell, 0)))])
  setCellSize(copy, 0, copy.length)
  setCellKind(copy, 0, ValueKind.dataType)
  return copy
}

/** @returns undefined unless the value stands for an omitted collection. */
export function omittedIn(kind: number, value: Buffer): CollectionInfo | undefined {
  if (kind !== ValueKind.dataType || value.length !== OMITTED_BYTES) return undefined
  const type = value[ITEMS_TYPE_AT]!
  if (value[0] !== OMITTED_VERSION || type < DataType.hash || type > DataType.stream) {
    return undefined
  }
  const [count, bytes] = [readUint48(value, COUNT_AT), readUint48(value, BYTES_AT)]
  return collectionInfoOf({ type, count, bytes })
}

/** Returns a text such as 'a list of 1,200 elements'. */
export function describeCollection({ type, count }: CollectionInfo): string {
  const [name, item] = WORDS[type]
  const items = count === 1 ? item : `${item.replace(/y$/, 'ie')}s`
  return `a ${name} of ${String(count).replace(/\B(?=(\d{3})+$)/g, ',')} ${items}`
}

/**
 * The error for a caller that wants an omitted collection as one value.
 * @param how How to read it instead.
 */
export function omittedError(collection: CollectionInfo, how = 'client.items(key)'): CassioError {
  const message = `${describeCollection(collection)} is too large for one value; use ${how}`
  const advice = 'Read the collection in pages.'
  return new CassioError('CASSIO_VALUE_TOO_LARGE', message, { advice })
}

/** @throws the `omittedError` if the value stands for an omitted collection. */
export function checkNotOmitted(kind: number, value: Buffer, how?: string): void {
  const collection = omittedIn(kind, value)
  if (collection !== undefined) throw omittedError(collection, how)
}

/**
 * Checks that a client may store a value. A program that copies keys with an earlier SDK does not
 * notice an omitted collection, and must not overwrite a key with the placeholder.
 * @returns undefined if the value may be stored, otherwise why not.
 */
export function storedKindFault(kind: number, value: Buffer): string | undefined {
  if (kind > ValueKind.dataType) return 'unknown kind of value'
  const collection = omittedIn(kind, value)
  return collection && `the value only stands for ${describeCollection(collection)}`
}
