import {
  decodeTransactionRecord,
  encodeTransactionRecord,
  invariant,
  type KeyWrite,
  keyspacePrefix,
  momentOf,
  RECORD_KEY_PREFIX,
  type StampText,
  type TransactionRecord,
} from '@cassiopeia/protocol'
import type { Effect, KeyState } from '../paxos/operations/advance'

// Atomic operations on a transaction record: the key whose write commits a transaction. A node that
// finds a stale lock *bars* (aborts) the lock's transaction by writing to that record. The record's
// format is in the package `protocol`.

/** @param nodeId In hex digits. */
export function recordKeyOf(nodeId: string, slot: number, keyspaceId = 0): Buffer {
  return Buffer.concat([
    keyspacePrefix(keyspaceId),
    RECORD_KEY_PREFIX,
    Buffer.from(nodeId, 'hex'),
    Buffer.of(slot >> 8, slot & 0xff),
  ])
}

/** Whether a transaction is aborted, so that another node may have removed its locks. */
export function isBarred({ barred }: TransactionRecord, transaction: StampText): boolean {
  return momentOf(transaction) <= barred
}

export function renewalsOf({ renewal }: TransactionRecord, transaction: StampText): number {
  return renewal?.[0] === transaction ? renewal[1] : 0
}

/** @returns an operation that asks other nodes to wait longer for a transaction. */
export function renewing(transaction: StampText) {
  return (keyState: KeyState): Effect => {
    const record = decodeTransactionRecord(keyState)
    const renewal = [transaction, renewalsOf(record, transaction) + 1] as const
    return { next: encodeTransactionRecord({ ...record, renewal }), result: undefined }
  }
}

/** @returns an operation that commits a transaction and returns true, or false if it is barred. */
export function committing(transaction: StampText, writes: readonly KeyWrite[]) {
  invariant(writes.length > 0, 'only a transaction that writes is committed')
  return (keyState: KeyState): Effect => {
    const record = decodeTransactionRecord(keyState)
    if (record.transaction === transaction) return { result: true }
    if (isBarred(record, transaction)) return { result: false }
    return {
      next: encodeTransactionRecord({ barred: record.barred, transaction, writes }),
      result: true,
    }
  }
}

/**
 * @returns an operation that bars a transaction, unless it is committed. Its result is the writes
 * of a committed transaction, else undefined.
 */
export function barring(transaction: StampText) {
  return (keyState: KeyState): Effect => {
    const record = decodeTransactionRecord(keyState)
    if (record.transaction === transaction) return { result: record.writes }
    if (isBarred(record, transaction)) return { result: undefined }
    return {
      next: encodeTransactionRecord({ ...record, barred: momentOf(transaction) }),
      result: undefined,
    }
  }
}

/** @returns an operation that clears the record's writes. Run it once they are all applied. */
export function emptying(transaction: StampText) {
  return (keyState: KeyState): Effect => {
    const record = decodeTransactionRecord(keyState)
    if (record.transaction !== transaction) return { result: undefined }
    return { next: encodeTransactionRecord({ ...record, writes: [] }), result: undefined }
  }
}

/** Returns roughly how many bytes the writes take in the record. */
export function writesBytes(writes: readonly KeyWrite[]): number {
  return writes.reduce((sum, { key, value }) => sum + key.length + (value?.bytes.length ?? 0), 0)
}
