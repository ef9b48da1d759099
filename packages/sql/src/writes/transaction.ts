import {
  CassioError,
  invariant,
  type StampText,
  type TransactionParams,
  ValueKind,
} from '@cassiopeia/protocol'
import { formatKibOrMib } from '../errors'
import { WRITE_BYTES_MAX, WRITE_KEYS_MAX } from '../options'
import { encodeRow, type Fields, type Row } from '../rows'
import type { Table } from '../schema/schema'
import { claimedOf, ownKindOf } from '../unique/own-keys'

/** A row, UNIQUE claim or sequence that a write changes, with the stamp that its statements saw. */
export interface TouchedKey {
  readonly name: string
  readonly table: Table
  readonly row: Row | undefined
  readonly stamp: StampText
  readonly isThere: boolean
  /** Fields to store besides the columns. If this and `row` are undefined, the key is deleted. */
  readonly kept: Fields | undefined
  readonly expiryMs: number
}

/**
 * In a write of several keys, a deleted row keeps its `WriteMark` for this long, so that views can
 * show the write's rows together. If it arrives later, it counts as a skip (`hold-back.ts`).
 */
const DELETED_MS = 60_000

/**
 * Builds the transaction that stores the keys, provided that they still have the stamps that the
 * statements saw.
 * @param writeId The id for the keys' `WriteMark`. Empty for a single key.
 * @throws CassioError CASSIO_REFUSED if the write is too large. Its `rowsMax` says what would fit.
 */
export function transactionOf(touched: readonly TouchedKey[], writeId: string): TransactionParams {
  invariant(
    touched.length > 1 === (writeId !== ''),
    'exactly the writes of several keys have marks',
  )
  const reads = touched.map(({ name, stamp, isThere }) => ({
    key: Buffer.from(name),
    stamp,
    isThere,
  }))
  let size = 0
  const writes = touched.map(({ table, row, stamp, isThere, kept, expiryMs }, i) => {
    const { key } = reads[i]!
    const isDeleted = row === undefined && kept === undefined
    if (isDeleted && writeId === '') return { key, value: null }
    const replaced = isThere ? stamp : ''
    const mark = writeId === '' ? undefined : { writeId, count: touched.length, replaced }
    const bytes = encodeRow(table, row, kept, mark)
    size += key.length + bytes.length
    const value = { kind: ValueKind.messagePack, bytes, expiryMs }
    return { key, value: isDeleted ? { ...value, ttlMs: DELETED_MS } : value }
  })
  if (size > WRITE_BYTES_MAX || touched.length > WRITE_KEYS_MAX) throw tooLarge(touched, size)
  return { reads, writes }
}

/** The error for a write that changes too many rows of this table. */
export function tooManyRows(table: Table): CassioError {
  const keysPerRow = 1 + claimedOf(table).length
  const rowsMax = Math.floor((WRITE_KEYS_MAX - Number(table.isAutoincrement)) / keysPerRow)
  return refusal(rowsMax < WRITE_KEYS_MAX ? KEYS_LIMIT : ROWS_LIMIT, rowsMax)
}

const ROWS_LIMIT = `a write may change ${WRITE_KEYS_MAX} rows`
const KEYS_LIMIT = `${ROWS_LIMIT}, and each changed UNIQUE value and AUTOINCREMENT counts as one`

function tooLarge(touched: readonly TouchedKey[], bytes: number): CassioError {
  const count = (kind: ReturnType<typeof ownKindOf>) =>
    touched.filter(({ name }) => ownKindOf(name) === kind).length
  const [rows, sequences] = [count(undefined), count('sequence')]
  const byKeys = (rows * (WRITE_KEYS_MAX - sequences)) / (touched.length - sequences)
  const byBytes = (rows * WRITE_BYTES_MAX) / bytes
  const bytesLimit = `the rows of a write may have ${formatKibOrMib(WRITE_BYTES_MAX)}`
  return refusal(byKeys < byBytes ? KEYS_LIMIT : bytesLimit, Math.floor(Math.min(byKeys, byBytes)))
}

function refusal(message: string, rowsMax: number): CassioError {
  const advice =
    rowsMax === 0
      ? 'Store large values as files.'
      : `Split it into writes of ${rowsMax} rows. \`cassio sql --batches\` and \`sql.writeInBatches\` do that for an UPDATE or DELETE.`
  return new CassioError('CASSIO_REFUSED', message, { advice, rowsMax })
}
