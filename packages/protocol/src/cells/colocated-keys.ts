import { readUint16, readUint32 } from '../common/bytes'
import { compareRanges } from '../common/compare-ranges'
import { CassioError } from '../common/errors'
import { CELL_HEADER_BYTES, cellKeyLength } from './cell'
import { KEY_KINDS, RESERVED_BYTE } from './key-kinds'
import { KEYSPACE_ID_AT, keyspaceIdOfKey } from './keyspace-keys'

/**
 * A colocated key is not hashed to a partition, but names its partition by a number, the token. So
 * keys that share a token have the same replicas, and lie next to each other in the store.
 *
 *    0  14 B  `COLOCATED_KEY_PREFIX`; scans skip it, as it lies in the range `HIDDEN_KEYS`
 *   14  u32   the id of the keyspace
 *   18  u32   table: a number that gives the kind of the key, see `KEY_KINDS`
 *   22  u32   token: its highest `partitionBits` bits are the partition within the keyspace
 *   26        the rest of the key
 *
 * Earlier releases let users store keys with this prefix. So a key is colocated only if it has the
 * whole layout. Shorter keys, and keys in which text follows the prefix, are hashed as before.
 *
 * @see docs/internals/formats/collections.md
 */
export const COLOCATED_KEY_PREFIX: Buffer = Buffer.from(KEY_KINDS.element.prefix, 'latin1')
export const COLOCATED_TABLE_AT = 18
export const COLOCATED_TOKEN_AT = 22
export const COLOCATED_REST_AT = 26

/** Whether `bytes[from..to)` is a colocated key. Most keys are ruled out by their first byte. */
export function isColocatedKey(bytes: Uint8Array, from = 0, to: number = bytes.length): boolean {
  if (bytes[from] !== RESERVED_BYTE || to - from < COLOCATED_REST_AT) return false
  const { length } = COLOCATED_KEY_PREFIX
  for (let i = 1; i < length; i += 1) if (bytes[from + i] !== COLOCATED_KEY_PREFIX[i]) return false
  return bytes[from + length] === 0 || keyspaceIdOfKey(bytes, from, to) !== 0
}

/**
 * Copies between stores keep this many bytes of a CQL partition together, so that no statement is
 * split: the largest mutation, and 1 MiB of other writes.
 */
export const WHOLE_BYTES_MAX: number = 5 * 1024 * 1024

const PARTITION_KEY_AT = 32
const BATCH_RECORDS = 0xffff_ffff

/**
 * Returns the length of the prefix that the key `bytes[from..to)` shares with all keys of its CQL
 * partition, or 0 if it belongs to none.
 * @see docs/internals/formats/rows.md
 */
export function cqlPrefixBytes(bytes: Buffer, from = 0, to: number = bytes.length): number {
  if (!isColocatedKey(bytes, from, to) || to - from <= PARTITION_KEY_AT) return 0
  const table = readUint32(bytes, from + COLOCATED_TABLE_AT)
  const length = PARTITION_KEY_AT + readUint16(bytes, from + PARTITION_KEY_AT - 2)
  return table === 0 || table === BATCH_RECORDS || length >= to - from ? 0 : length
}

/**
 * The format version of a row's cell from which a replica has left out entries for a reader. It is
 * below all others, so that such a cell loses against the stored one. It must never be stored.
 */
export const TRIMMED_VERSION = 0

/** @param cell A cell of a CQL row. */
export function isTrimmedCell(cell: Buffer): boolean {
  return cell[CELL_HEADER_BYTES + cellKeyLength(cell, 0)] === TRIMMED_VERSION
}

/** The flag of a row's cell that the sweep has rewritten. The flags follow the format version. */
export const SWEPT_FLAG = 1

export function shareCqlPartition(a: Buffer, b: Buffer | undefined): boolean {
  const length = cqlPrefixBytes(a)
  return (
    length > 0 &&
    b !== undefined &&
    b.length > length &&
    compareRanges(a, 0, length, b, 0, length) === 0
  )
}

/** The token of the colocated key that begins at `bytes[from]`. */
export function tokenOfKey(bytes: Uint8Array, from: number): number {
  return readUint32(bytes, from + COLOCATED_TOKEN_AT)
}

/** The refusal of a client's request that names a colocated key. */
export function colocatedKeyError(): CassioError {
  const message = 'the key is reserved for the elements of large collections'
  const advice = 'Use a key that does not begin with the bytes FF 00 and "cassiopeia-".'
  return new CassioError('CASSIO_INVALID', message, { advice })
}

/** Checks a key that a client has named. @throws CassioError CASSIO_INVALID if it is colocated. */
export function checkNotColocated(bytes: Uint8Array, from = 0, to: number = bytes.length): void {
  if (isColocatedKey(bytes, from, to)) throw colocatedKeyError()
}

export function tokenOfPartition(partition: number, partitionBits: number): number {
  return (partition << (32 - partitionBits)) >>> 0
}

export function partitionOfToken(token: number, partitionBits: number): number {
  return token >>> (32 - partitionBits)
}

/** Returns a new colocated key whose table number is 0. */
export function colocatedKey(token: number, rest: Uint8Array, keyspaceId = 0): Buffer {
  const key = Buffer.allocUnsafe(COLOCATED_REST_AT + rest.length)
  key.set(COLOCATED_KEY_PREFIX)
  key.fill(0, COLOCATED_KEY_PREFIX.length, COLOCATED_TOKEN_AT)
  key.writeUInt32BE(keyspaceId, KEYSPACE_ID_AT)
  key.writeUInt32BE(token, COLOCATED_TOKEN_AT)
  key.set(rest, COLOCATED_REST_AT)
  return key
}
