import {
  invariant,
  keyspacePrefix,
  type Moment,
  momentOf,
  NEVER,
  NO_STAMP,
  pack,
  RECORD_KEY_PREFIX,
  type StampText,
  type StoredValue,
  unpack,
  ValueKind,
} from '@cassiopeia/protocol'
import type { Effect, KeyState } from '../paxos/operations/advance'

/**
 * A transaction record is a key of its own, which decides whether a transaction takes place. The
 * node of the transaction writes the new values there to commit it. Any other node can write that
 * the transaction is barred. The first of these writes counts.
 *
 * A record serves one transaction after the other. It is used again once all keys have the values
 * of the transaction before. A transaction within one keyspace has its record there, so that it
 * needs only that one's home. Others have it in keyspace 0.
 *
 * The value is MessagePack: [barred, transaction, [[key, value] …], renewal]. A value is null for a
 * delete, and otherwise [bytes, kind, expiry], followed by true if it `isDeletion`. The renewal is
 * optional: [transaction, count]. Nodes of earlier releases ignore both, and drop them when they
 * write the record.
 */
export interface TransactionRecord {
  /**
   * Transactions named up to this moment will not take place, unless they were committed before.
   */
  readonly barred: Moment
  /** The latest transaction that takes place. */
  readonly transaction: StampText
  readonly writes: readonly KeyWrite[]
  /** The latest transaction that has renewed its locks, and how often. */
  readonly renewal?: Renewal | undefined
}

type Renewal = readonly [transaction: StampText, count: number]

export interface KeyWrite {
  readonly key: Buffer
  /** Null: the key is deleted. */
  readonly value: StoredValue | null
}

type PackedWrite = readonly [Buffer, null | readonly [Buffer, ValueKind, number, true?]]

const EMPTY: TransactionRecord = { barred: NEVER, transaction: NO_STAMP, writes: [] }

/** @param nodeId In hex digits. */
export function recordKeyOf(nodeId: string, slot: number, keyspaceId = 0): Buffer {
  return Buffer.concat([
    keyspacePrefix(keyspaceId),
    RECORD_KEY_PREFIX,
    Buffer.from(nodeId, 'hex'),
    Buffer.of(slot >> 8, slot & 0xff),
  ])
}

export function decodeRecord({
  value,
}: {
  readonly value: Pick<StoredValue, 'bytes'> | undefined
}): TransactionRecord {
  if (value === undefined) return EMPTY
  const packed = unpack(value.bytes) as [Moment, StampText, PackedWrite[], Renewal?]
  const [barred, transaction, writes, renewal] = packed
  return {
    barred,
    transaction,
    renewal,
    writes: writes.map(([key, given]) => {
      if (given === null) return { key, value: null }
      const [bytes, kind, expiryMs, isDeletion] = given
      return { key, value: { bytes, kind, expiryMs, ...(isDeletion && { isDeletion }) } }
    }),
  }
}

/** Whether another node may have removed locks of a transaction that is not committed. */
export function isBarred({ barred }: TransactionRecord, transaction: StampText): boolean {
  return momentOf(transaction) <= barred
}

export function renewalsOf({ renewal }: TransactionRecord, transaction: StampText): number {
  return renewal?.[0] === transaction ? renewal[1] : 0
}

/** @returns an operation that asks other nodes to wait longer for a transaction. */
export function renewing(transaction: StampText) {
  return (keyState: KeyState): Effect => {
    const record = decodeRecord(keyState)
    const renewal: Renewal = [transaction, renewalsOf(record, transaction) + 1]
    return { next: recordValue({ ...record, renewal }), result: undefined }
  }
}

/**
 * @returns an operation that commits a transaction, unless it is barred. Its result is whether the
 * transaction takes place.
 */
export function committing(transaction: StampText, writes: readonly KeyWrite[]) {
  invariant(writes.length > 0, 'only a transaction that writes is committed')
  return (keyState: KeyState): Effect => {
    const record = decodeRecord(keyState)
    if (record.transaction === transaction) return { result: true }
    if (isBarred(record, transaction)) return { result: false }
    return { next: recordValue({ barred: record.barred, transaction, writes }), result: true }
  }
}

/**
 * @returns an operation that bars a transaction, unless it is committed. Its result is the writes
 * of a committed transaction, else undefined.
 */
export function barring(transaction: StampText) {
  return (keyState: KeyState): Effect => {
    const record = decodeRecord(keyState)
    if (record.transaction === transaction) return { result: record.writes }
    if (isBarred(record, transaction)) return { result: undefined }
    return { next: recordValue({ ...record, barred: momentOf(transaction) }), result: undefined }
  }
}

/**
 * @returns an operation that removes a transaction's writes from the record. Use it once all keys
 * have them.
 */
export function emptying(transaction: StampText) {
  return (keyState: KeyState): Effect => {
    const record = decodeRecord(keyState)
    if (record.transaction !== transaction) return { result: undefined }
    return { next: recordValue({ ...record, writes: [] }), result: undefined }
  }
}

/** Returns roughly how many bytes the writes take in the record. */
export function writesBytes(writes: readonly KeyWrite[]): number {
  return writes.reduce((sum, { key, value }) => sum + key.length + (value?.bytes.length ?? 0), 0)
}

function recordValue({ barred, transaction, writes, renewal }: TransactionRecord): StoredValue {
  const packed = writes.map(({ key, value }): PackedWrite => {
    if (value === null) return [key, null]
    const { bytes, kind, expiryMs, isDeletion } = value
    return [key, isDeletion === true ? [bytes, kind, expiryMs, true] : [bytes, kind, expiryMs]]
  })
  const bytes = pack([barred, transaction, packed, ...(renewal === undefined ? [] : [renewal])])
  return { bytes, kind: ValueKind.messagePack, expiryMs: 0 }
}
