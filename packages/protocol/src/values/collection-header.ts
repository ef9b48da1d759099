import { colocatedKey } from '../cells/colocated-keys'
import { keyspaceIdOfKey } from '../cells/keyspace-keys'
import { readUint48 } from '../common/bytes'

/**
 * A large collection stores its elements in separate cells, and a header (`HEADER_KIND`) under its
 * own key. Below are the header's format version and the offsets of its fields. `type` is at the
 * same offset as in a small collection's value.
 * @see docs/internals/formats/collections.md
 */
export const HEADER_VERSION = 1
export const HeaderField = Object.freeze({
  version: 0,
  type: 1,
  token: 4,
  generation: 8,
  latest: 24,
  written: 40,
  count: 56,
  bytes: 62,
  summaryBytes: 68,
  summary: 70,
})

/** The type and size of a collection, as its header gives them. */
export interface CollectionSize {
  /** A `DataType`. */
  readonly type: number
  /** The number of fields, elements, members or entries. */
  readonly count: number
  /** The total size of their names and values. */
  readonly bytes: number
}

/** @throws RangeError if the bytes are not a header. */
export function collectionSizeOf(header: Buffer): CollectionSize {
  if (header.length < HeaderField.summary) throw headerFault('shorter than its fixed part')
  if (header[HeaderField.version] !== HEADER_VERSION) {
    throw headerFault(`unknown version ${header[HeaderField.version]}`)
  }
  return {
    type: header[HeaderField.type]!,
    count: readUint48(header, HeaderField.count),
    bytes: readUint48(header, HeaderField.bytes),
  }
}

/** Returns the prefix that the keys of all of this collection's elements share. */
export function generationPrefix(key: Buffer, header: Buffer): Buffer {
  const id = header.subarray(HeaderField.generation, HeaderField.latest)
  return colocatedKey(header.readUInt32BE(HeaderField.token), id, keyspaceIdOfKey(key))
}

export function headerFault(what: string): RangeError {
  return new RangeError(`header of a collection: ${what}`)
}
