import {
  beginsWith,
  CassioError,
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  CellFlag,
  cellExpiryMs,
  cellFault,
  cellFlags,
  cellKey,
  cellKeyLength,
  cellKind,
  cellSize,
  cellValue,
  cellValueAt,
  cellValueEnd,
  checkNotOmitted,
  decodeFault,
  decodeResult,
  decodeValue,
  Found,
  formatStamp,
  isTombstone,
  MessageType,
  NotFound,
  readUint32,
  stampCounter,
  stampMs,
  WRITTEN_CONTENDED,
  WRITTEN_SUPERSEDED,
  Written,
  withoutKeyspace,
} from '@cassiopeia/protocol'
import { StoredValue, storedKind } from '../keys/stored-value'

/** Up to this length, a loop compares keys faster than a call of `Buffer.compare`. */
const SHORT_KEY_BYTES = 32

/** The form in which a call returns its answer. */
export const AnswerShape = Object.freeze({
  value: 0,
  entry: 1,
  presence: 2,
  receipt: 3,
  result: 4,
  /** Like `value` and `entry`, but the value is not decoded: it comes as a `StoredValue`. */
  storedValue: 5,
  storedEntry: 6,
  /** A copy of the whole cell: the key's version in its binary form. */
  cell: 7,
})
export type AnswerShape = (typeof AnswerShape)[keyof typeof AnswerShape]

export function isStoredShape(shape: AnswerShape): boolean {
  return shape === AnswerShape.storedValue || shape === AnswerShape.storedEntry
}

export function isEntryShape(shape: AnswerShape): boolean {
  return shape === AnswerShape.entry || shape === AnswerShape.storedEntry
}

/** The result of a successful write. */
export interface WriteReceipt {
  /** The write's stamp, which orders the versions of a key: MILLISECONDS-COUNTER-TAG. */
  readonly stamp: string
  /**
   * How many replicas had the write in their commit log when the node answered. 0 for a write with
   * a condition or at SERIAL.
   */
  readonly acknowledged: number
  /** How many replicas the consistency level required. 0 with a condition or at SERIAL. */
  readonly required: number
  /**
   * Whether the key already had a version newer than this write. That can only happen to writes
   * with a `timestamp`.
   */
  readonly superseded: boolean
  /**
   * Whether the write's condition held. If not, the key is unchanged. It is undefined for a write
   * without a condition, so test `applied === false` to cover both. A write that fails rejects, and
   * the error's `applied` is a different field: 'none' or 'unknown'.
   */
  readonly applied?: boolean
  /**
   * The current entry when the condition did not hold; absent when the key has no value. Its value
   * is undefined for a collection above 4 MiB.
   */
  readonly current?: Entry
}

/** A key's newest version. */
export interface Entry<T = unknown> {
  /** The value as it was set. */
  readonly value: T
  /** The stamp of the write that set it, for the option `ifStamp`. */
  readonly stamp: string
  /**
   * When the value expires, in milliseconds since the Unix epoch by the coordinator's clock. Absent
   * when it never does.
   */
  readonly expiresAtMs?: number
}

/** An error for an answer that is malformed or belongs to another request. */
export function protocolError(message: string, cause?: unknown): CassioError {
  return new CassioError(
    'CASSIO_PROTOCOL',
    message,
    {},
    cause === undefined ? undefined : { cause },
  )
}

/**
 * Reads a FOUND, NOT_FOUND, WRITTEN or RESULT message, whose body is `buffer[from..to)`. Pure.
 * @param key The requested key, for reads.
 * @throws CassioError CASSIO_PROTOCOL when the message is damaged or does not answer this request.
 */
export function readAnswer(
  shape: AnswerShape,
  key: Buffer | undefined,
  type: number,
  buffer: Buffer,
  from: number,
  to: number,
): unknown {
  switch (type) {
    case MessageType.FOUND:
      if (key === undefined) break
      checkFound(key, buffer, from + Found.cell, to)
      return readFound(shape, buffer, from + Found.cell)
    case MessageType.NOT_FOUND:
      if (key === undefined || to - from !== NotFound.bytes) break
      return shape === AnswerShape.presence ? false : undefined
    case MessageType.WRITTEN:
      if (shape !== AnswerShape.receipt || to - from !== Written.bytes) break
      return new Receipt(buffer, from)
    case MessageType.RESULT:
      if (shape !== AnswerShape.result) break
      return readResult(buffer.subarray(from, to))
  }
  throw protocolError(`message ${type} of ${to - from} bytes does not answer the request`)
}

/** Whether a valid answer reports that many of its node's writes conflict. */
export function isContended(type: number, buffer: Buffer, from: number): boolean {
  return type === MessageType.WRITTEN && (buffer[from + Written.flags]! & WRITTEN_CONTENDED) !== 0
}

/**
 * Decodes a node's error message (FAULT).
 * @throws CassioError CASSIO_PROTOCOL if it is damaged. The request's outcome is then unknown.
 */
export function readFault(body: Buffer): CassioError {
  const fault = decodeFault(body)
  if (fault.code === 'CASSIO_PROTOCOL') throw fault
  return fault
}

function checkFound(key: Buffer, buffer: Buffer, at: number, to: number): void {
  const fault = cellFault(buffer, at, to)
  if (fault !== undefined) throw protocolError(`the answer is damaged: ${fault}`)
  const keyAt = at + CELL_HEADER_BYTES
  const length = cellKeyLength(buffer, at)
  const isSame =
    length <= SHORT_KEY_BYTES
      ? length === key.length && beginsWith(buffer, keyAt, to, key)
      : key.compare(buffer, keyAt, keyAt + length) === 0
  if (!isSame) throw protocolError('the answer is about another key')
}

export function readFound(shape: AnswerShape, cell: Buffer, at: number): unknown {
  const isGone = isTombstone(cell, at)
  if (shape === AnswerShape.presence) return !isGone
  if (isGone) return undefined
  if (shape === AnswerShape.cell) return Buffer.from(cell.subarray(at, at + cellSize(cell, at)))
  const read = isStoredShape(shape) ? readStored : readValue
  return isEntryShape(shape) ? readEntry(cell, at, read) : read(cell, at)
}

/**
 * @throws CassioError CASSIO_CORRUPT when the stored value cannot be decoded;
 * CASSIO_VALUE_TOO_LARGE for a collection that was too large to send.
 */
export function readValue(cell: Buffer, at: number): unknown {
  try {
    return decodeValue(cellKind(cell, at), cell, cellValueAt(cell, at), cellValueEnd(cell, at))
  } catch (cause) {
    throw undecodableError(cellKey(cell, at), cause)
  }
}

/** The error for a value whose decoding has thrown `cause`. */
export function undecodableError(wholeKey: Buffer, cause: unknown): CassioError {
  if (cause instanceof CassioError) return cause
  const key = withoutKeyspace(wholeKey).toString('utf8')
  const message = `the value of ${JSON.stringify(key)} cannot be decoded`
  const advice = "Write the key again. Its bytes can be read with { valueEncoding: 'stored' }."
  return new CassioError('CASSIO_CORRUPT', message, { advice }, { cause })
}

/**
 * Copies the value as it is stored.
 * @throws CassioError CASSIO_VALUE_TOO_LARGE for a collection that was too large to send.
 */
export function readStored(cell: Buffer, at: number): StoredValue {
  const [kind, bytes] = [cellKind(cell, at), cellValue(cell, at)]
  checkNotOmitted(kind, bytes)
  return new StoredValue(storedKind(kind), Buffer.from(bytes))
}

export function readEntry(
  cell: Buffer,
  at: number,
  read: (cell: Buffer, at: number) => unknown,
): Entry {
  const expires = (cellFlags(cell, at) & CellFlag.expires) !== 0
  return {
    value: read(cell, at),
    stamp: formatStamp(cell, at + CELL_STAMP_AT),
    ...(expires ? { expiresAtMs: cellExpiryMs(cell, at) } : {}),
  }
}

function readResult(body: Buffer): unknown {
  try {
    return decodeResult(body)
  } catch (cause) {
    throw protocolError('the answer is damaged', cause)
  }
}

/**
 * A receipt that formats its stamp only when asked: writes are many, and few callers look at it.
 */
export class Receipt implements WriteReceipt {
  readonly acknowledged: number
  readonly required: number
  readonly superseded: boolean
  readonly stampMs: number
  readonly stampCounter: number
  private readonly tagHigh: number
  private readonly tagLow: number

  constructor(body: Buffer, at: number) {
    const stampAt = at + Written.stamp
    this.acknowledged = body[at + Written.acknowledged]!
    this.required = body[at + Written.required]!
    this.superseded = (body[at + Written.flags]! & WRITTEN_SUPERSEDED) !== 0
    this.stampMs = stampMs(body, stampAt)
    this.stampCounter = stampCounter(body, stampAt)
    this.tagHigh = readUint32(body, stampAt + 8)
    this.tagLow = readUint32(body, stampAt + 12)
  }

  get stamp(): string {
    const tag = hex32(this.tagHigh) + hex32(this.tagLow)
    return `${this.stampMs}-${this.stampCounter}-${tag}`
  }

  toJSON(): WriteReceipt {
    const { stamp, acknowledged, required, superseded } = this
    return { stamp, acknowledged, required, superseded }
  }

  [Symbol.for('nodejs.util.inspect.custom')](): WriteReceipt {
    return this.toJSON()
  }
}

function hex32(word: number): string {
  return word.toString(16).padStart(8, '0')
}
