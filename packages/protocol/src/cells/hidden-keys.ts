import { cellKeyLength, keyBeginsWith } from './cell'
import type { KeyBounds, KeySpan } from './key-span'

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
/** The prefix of the records and heartbeats of leases. They are hidden like the parts of files. */
export const LEASE_KEY_PREFIX: Buffer = Buffer.from('\xff\0cassiopeia-leases\0', 'latin1')
/** The prefix of the records of transactions. Scans leave them out, whatever their prefix. */
export const RECORD_KEY_PREFIX: Buffer = Buffer.from('\xff\0cassiopeia-transactions\0', 'latin1')
/** All keys of the cluster itself begin like this. */
export const OWN_KEY_PREFIX: Buffer = Buffer.from('\xff\0cassiopeia-', 'latin1')

export function isTransactionRecord(cell: Buffer, at: number): boolean {
  return (
    keyBeginsWith(cell, at, RECORD_KEY_PREFIX) && cellKeyLength(cell, at) > RECORD_KEY_PREFIX.length
  )
}

const END = Buffer.from(LEASE_KEY_PREFIX)
END[END.length - 1] = 1

/** One range that contains both kinds. The keys between them are reserved for the cluster, too. */
export const HIDDEN_KEYS: KeySpan & { readonly lower: Buffer; readonly upper: Buffer } =
  Object.freeze({ lower: FILE_KEY_PREFIX, upper: END })

/** Whether a scan selects only hidden keys. */
export function wantsHiddenKeys({ prefix }: KeyBounds): boolean {
  if (prefix === undefined) return false
  return [FILE_KEY_PREFIX, LEASE_KEY_PREFIX].some((each) =>
    each.equals(prefix.subarray(0, each.length)),
  )
}
