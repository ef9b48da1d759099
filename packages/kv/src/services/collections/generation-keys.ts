import { partitionOfKey } from '@cassiopeia/placement'
import {
  afterPrefix,
  COLOCATED_KEY_PREFIX,
  COLOCATED_REST_AT,
  COLOCATED_TABLE_AT,
  COLOCATED_TOKEN_AT,
  colocatedKey,
  HeaderField,
  RESERVED_BYTE,
  readUint32,
  STAMP_BYTES,
} from '@cassiopeia/protocol'

/** The key prefix of all cells of a generation: the elements of one large collection. */
export type GenerationPrefix = Buffer

export const PREFIX_BYTES: number = COLOCATED_REST_AT + STAMP_BYTES
const FIRST_NAME = Buffer.of(0)
const MARK_NAME = Buffer.of(0, 0)
const LOWEST_ELEMENT = Buffer.of(1)

/** The range of all colocated keys: hidden keys that name their own partition. */
export const COLOCATED_KEYS: { readonly lower: Buffer; readonly upper: Buffer } = Object.freeze({
  lower: COLOCATED_KEY_PREFIX,
  upper: afterPrefix(COLOCATED_KEY_PREFIX)!,
})

/** Returns the key range that contains all generations of a keyspace. */
export function generationKeysIn(keyspaceId: number): { lower: Buffer; upper: Buffer } {
  const table = colocatedKey(0, Buffer.alloc(0), keyspaceId).subarray(0, COLOCATED_TOKEN_AT)
  return { lower: table, upper: afterPrefix(table)! }
}

/** Whether the collection header at `bytes[at]` refers to the generation `prefix`. */
export function refersTo(bytes: Buffer, at: number, prefix: GenerationPrefix): boolean {
  // The partition token and the generation id are adjacent in a header, as in a key.
  const shift = at + HeaderField.token - COLOCATED_TOKEN_AT
  for (let i = COLOCATED_TOKEN_AT; i < PREFIX_BYTES; i += 1) {
    if (bytes[shift + i] !== prefix[i]) return false
  }
  return true
}

export function partitionOfPrefix(prefix: GenerationPrefix, partitionBits: number): number {
  return partitionOfKey(prefix, partitionBits)
}

/** The key of a generation's *first cell*, whose value is the key of the collection. */
export function firstKeyOf(prefix: GenerationPrefix): Buffer {
  return Buffer.concat([prefix, FIRST_NAME])
}

/** A quick test for the result of `firstKeyOf` or `markKeyOf`. It has false positives. */
export function mayBeFirstKey(bytes: Buffer, at: number, length: number): boolean {
  const isColocated = bytes[at] === RESERVED_BYTE && length > PREFIX_BYTES
  if (!isColocated || bytes[at + PREFIX_BYTES] !== FIRST_NAME[0]) return false
  // The rows of CQL tables have other table numbers.
  return readUint32(bytes, at + COLOCATED_TABLE_AT) === 0
}

/** The key of the *mark*, a cell whose stamp records when the elements were first deleted. */
export function markKeyOf(prefix: GenerationPrefix): Buffer {
  return Buffer.concat([prefix, MARK_NAME])
}

export function elementKeysOf(prefix: GenerationPrefix): { lower: Buffer; upper: Buffer } {
  return { lower: Buffer.concat([prefix, LOWEST_ELEMENT]), upper: afterPrefix(prefix)! }
}
