import { ValueKind } from '../cells/cell'
import { type Moment, NEVER, NO_STAMP, type StampText } from '../cells/serial-record'
import { pack, unpack } from './message-pack'
import type { StoredValue } from './value'

/**
 * A transaction record is stored under a key of its own, and decides whether a transaction takes
 * effect. The coordinator commits by writing the new values into the record. Any other node can
 * abort the transaction by marking it as barred in the record. The first of these writes wins.
 *
 * A record is reused for the next transaction once the previous one's values have reached all their
 * keys. A transaction within one keyspace has its record in that keyspace, so that it needs only
 * the keyspace's home datacenters. Other transactions have their record in keyspace 0.
 *
 * The record is MessagePack: [barred, transaction, [[key, value] …], renewal]. Each value in it is
 * null for a delete, and otherwise [bytes, kind, expiry], followed by true if `isDeletion` is set.
 * The renewal is optional: [transaction, count]. Records of earlier releases have neither.
 */
export interface TransactionRecord {
  /** An uncommitted transaction is aborted if the time in its id is not after this time. */
  readonly barred: Moment
  /** The latest committed transaction. */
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

export function decodeTransactionRecord({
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

export function encodeTransactionRecord(record: TransactionRecord): StoredValue {
  const { barred, transaction, writes, renewal } = record
  const packed = writes.map(({ key, value }): PackedWrite => {
    if (value === null) return [key, null]
    const { bytes, kind, expiryMs, isDeletion } = value
    return [key, isDeletion === true ? [bytes, kind, expiryMs, true] : [bytes, kind, expiryMs]]
  })
  const bytes = pack([barred, transaction, packed, ...(renewal === undefined ? [] : [renewal])])
  return { bytes, kind: ValueKind.messagePack, expiryMs: 0 }
}
