import { CELL_HEADER_BYTES, cellKeyLength } from './cell'
import type { KeyBounds, KeySpan } from './key-span'
import { inKeyspace, isKeyspaceKey, KEYSPACE_PREFIX_BYTES, withoutKeyspace } from './keyspace-keys'

/**
 * The prefix of keys under which the cluster stores the parts of files. Keys of users do not begin
 * like this: most are text, and 0xFF is not UTF-8. Scans leave these keys out, unless their own
 * prefix selects nothing else.
 */
export const FILE_KEY_PREFIX: Buffer = Buffer.from('\xff\0cassiopeia-files\0', 'latin1')
/**
 * The prefix of the records of files in a bucket. Nodes read and delete the objects that these
 * name with their own credentials, so only root may write them.
 */
export const COPY_KEY_PREFIX: Buffer = Buffer.concat([FILE_KEY_PREFIX, Buffer.from('b')])
/**
 * The prefix of the lists of the points that were taken of this cluster. They are hidden like the
 * parts of files, and the grant `backup` covers them.
 */
export const HISTORY_KEY_PREFIX: Buffer = Buffer.from('\xff\0cassiopeia-history\0', 'latin1')
/** The prefix of the records and heartbeats of leases. They are hidden like the parts of files. */
export const LEASE_KEY_PREFIX: Buffer = Buffer.from('\xff\0cassiopeia-leases\0', 'latin1')
/** The prefix of the records of transactions. Scans leave them out, whatever their prefix. */
export const RECORD_KEY_PREFIX: Buffer = Buffer.from('\xff\0cassiopeia-transactions\0', 'latin1')
/** All keys of the cluster itself begin like this. */
export const OWN_KEY_PREFIX: Buffer = Buffer.from('\xff\0cassiopeia-', 'latin1')

const FIRST_BYTE = 0xff

/** Whether `bytes[from..to)` is a key of the cluster itself, in any keyspace. */
export function isOwnKey(bytes: Uint8Array, from = 0, to: number = bytes.length): boolean {
  return beginsWith(bytes, afterKeyspace(bytes, from, to), to, OWN_KEY_PREFIX)
}

/** Whether a cell is the record of a transaction, in any keyspace. */
export function isTransactionRecord(cell: Buffer, at: number): boolean {
  const from = at + CELL_HEADER_BYTES
  if (cell[from] !== FIRST_BYTE) return false
  const to = from + cellKeyLength(cell, at)
  return beginsWith(cell, afterKeyspace(cell, from, to), to - 1, RECORD_KEY_PREFIX)
}

/** Where the rest of a key begins, after the 18 bytes of its keyspace. */
function afterKeyspace(bytes: Uint8Array, from: number, to: number): number {
  return isKeyspaceKey(bytes, from, to) ? from + KEYSPACE_PREFIX_BYTES : from
}

function beginsWith(bytes: Uint8Array, from: number, to: number, prefix: Buffer): boolean {
  for (let i = 0; i < prefix.length; i += 1) if (bytes[from + i] !== prefix[i]) return false
  return to - from >= prefix.length
}

const END = Buffer.from(LEASE_KEY_PREFIX)
END[END.length - 1] = 1

/** One range that contains both kinds. The keys between them are reserved for the cluster, too. */
export const HIDDEN_KEYS: KeySpan & { readonly lower: Buffer; readonly upper: Buffer } =
  Object.freeze({ lower: FILE_KEY_PREFIX, upper: END })

/** `HIDDEN_KEYS` within a keyspace. */
export function hiddenKeysOf(keyspaceId: number): typeof HIDDEN_KEYS {
  const { lower, upper } = HIDDEN_KEYS
  return { lower: inKeyspace(keyspaceId, lower), upper: inKeyspace(keyspaceId, upper) }
}

/** Whether a cell is not a value of a user: its key lies in the `HIDDEN_KEYS` of its keyspace. */
export function isHiddenCell(cell: Buffer, at: number): boolean {
  if (cell[at + CELL_HEADER_BYTES] !== FIRST_BYTE) return false
  const to = at + CELL_HEADER_BYTES + cellKeyLength(cell, at)
  const from = afterKeyspace(cell, at + CELL_HEADER_BYTES, to)
  const { lower, upper } = HIDDEN_KEYS
  return lower.compare(cell, from, to) <= 0 && upper.compare(cell, from, to) > 0
}

/** Whether a scan selects only hidden keys. */
export function wantsHiddenKeys({ prefix }: KeyBounds): boolean {
  if (prefix === undefined) return false
  return [FILE_KEY_PREFIX, LEASE_KEY_PREFIX].some((each) =>
    each.equals(withoutKeyspace(prefix).subarray(0, each.length)),
  )
}
