import { hexOf16, writeHex } from '../common/byte-text'
import { copyBytes, readUint32, writeUint32 } from '../common/bytes'
import { invariant } from '../common/invariant'
import { spaceAround } from '../values/value-memory'
import {
  becomePlain,
  CELL_STAMP_AT,
  CellFlag,
  cellBytes,
  cellFlags,
  cellRecordBytes,
  cellSize,
  cellValueAt,
  cellWithoutValue,
  setCellExpiryMs,
  setCellFlags,
  setCellRecordBytes,
  setCellSize,
  writeCell,
} from './cell'
import { compareStamps, STAMP_BYTES } from './stamp'

/**
 * The history of a key's SERIAL (atomic) operations. It is stored in the cell, after the value:
 *
 *    0  16 B  the stamp of the key's last change; an operation that changes nothing leaves it
 *   16   8 B  the time since which all operations are in the list below
 *   24   8 B  the highest fencing token of all writes to the key
 *   32   u8   size of the lock that follows; 0 if no transaction has locked the key
 *       16 B  the transaction's name
 *             the key of the record that says whether the transaction takes effect
 *             then for each operation, the oldest first:
 *       16 B  its token (its unique id)
 *        8 B  when it took effect
 *        u8   size of its result, then the result
 *
 * The fields `owner` and `precedence` are stored before the operations, in this order. Each is
 * stored as a mark: an entry that looks like an operation from the year 1970, so that earlier
 * releases can still read the record.
 */
export interface SerialRecord {
  readonly changed: StampText
  readonly since: Moment
  readonly fence: Moment
  readonly owner?: KeyOwner | undefined
  /**
   * A non-atomic write replaces the value if its stamp is above this one, even if the stamp is
   * below `changed`. Undefined: the same as `changed`.
   */
  readonly precedence?: StampText | undefined
  readonly lock?: KeyLock | undefined
  readonly done: readonly DoneOperation[]
}

/**
 * The owner of a key's value: see `key-owner.ts`. 'lease': the lease session whose fencing token is
 * `fence`. 'none': no lease owns the value, and `fence` is left over from a deleted value. A
 * tombstone may have an owner too: see `keepsFence`.
 */
export type KeyOwner = 'lease' | 'none'

/** A record without its list of operations. */
export type SerialState = Omit<SerialRecord, 'done'>

/** A transaction's lock on a key. */
export interface KeyLock {
  readonly transaction: StampText
  /** The key of the record that says whether the transaction takes effect. */
  readonly recordKey: Buffer
}

export interface DoneOperation {
  readonly token: StampText
  readonly at: Moment
  /** Empty if it was too large to keep. */
  readonly result: Buffer
}

/** The first 8 bytes of a stamp, its time and counter, in hexadecimal. Compared as text. */
export type Moment = string
/**
 * A whole stamp in hexadecimal; or an operation's token (its unique id), which begins with a time
 * before the operation.
 */
export type StampText = string

export const NEVER: Moment = '0'.repeat(16)
export const NO_STAMP: StampText = '0'.repeat(32)
export const RESULT_BYTES_MAX = 255

const MOMENT_BYTES = 8
const NOTHING = Buffer.alloc(0)
const SINCE_AT = STAMP_BYTES
const FENCE_AT = SINCE_AT + MOMENT_BYTES
const LOCK_BYTES_AT = FENCE_AT + MOMENT_BYTES
const LOCK_AT = LOCK_BYTES_AT + 1
const DONE_HEADER_BYTES = STAMP_BYTES + MOMENT_BYTES + 1
/** The marks in hexadecimal. Each has an operation's layout: token, moment and result size. */
const MARKS = Object.freeze({
  none: `${NO_STAMP}${NEVER}00`,
  lease: `${'ff'.repeat(STAMP_BYTES - 1)}01${NEVER}00`,
  precedence: `${'ff'.repeat(STAMP_BYTES - 1)}02${NEVER}10`,
})

export function momentOf(stamp: StampText): Moment {
  return stamp.slice(0, MOMENT_BYTES * 2)
}

/** Returns the time of a stamp or a moment, in milliseconds since 1970. */
export function stampTextMs(text: StampText | Moment): number {
  return Number.parseInt(text.slice(0, 12), 16)
}

export function stampText(stamps: Buffer, at: number): StampText {
  const end = at + STAMP_BYTES
  return end <= stamps.length ? hexOf16(stamps, at) : stamps.toString('hex', at, end)
}

function momentAt(bytes: Buffer, at: number): Moment {
  const isNever = readUint32(bytes, at) === 0 && readUint32(bytes, at + 4) === 0
  return isNever ? NEVER : bytes.toString('hex', at, at + MOMENT_BYTES)
}

export function encodeSerialRecord(record: SerialRecord): Buffer {
  const rest = restText(record)
  const bytes = Buffer.allocUnsafe(LOCK_BYTES_AT + rest.length / 2)
  writeRecord(bytes, 0, record, rest)
  return bytes
}

function writeRecord(target: Buffer, at: number, record: SerialRecord, rest: string): void {
  const isWritten =
    record.changed.length === 2 * STAMP_BYTES &&
    writeHex(target, at, record.changed) &&
    writeMoment(target, at + SINCE_AT, record.since) &&
    writeMoment(target, at + FENCE_AT, record.fence) &&
    writeHex(target, at + LOCK_BYTES_AT, rest)
  invariant(isWritten, 'the fields of a record are hexadecimal')
}

function writeMoment(target: Buffer, at: number, moment: Moment): boolean {
  if (moment !== NEVER) return moment.length === NEVER.length && writeHex(target, at, moment)
  writeUint32(target, at, 0)
  writeUint32(target, at + 4, 0)
  return true
}

/**
 * Encodes the fields after `fence` as hexadecimal text. A busy key's record lists dozens of
 * operations, and each Paxos round rewrites them. One text lets the caller write them in one call.
 */
function restText({ owner, precedence, lock, done }: SerialRecord): string {
  let text = withSize(lock === undefined ? '' : lock.transaction + lock.recordKey.toString('hex'))
  if (owner !== undefined) text += MARKS[owner]
  if (precedence !== undefined) text += MARKS.precedence + precedence
  for (const { token, at, result } of done) {
    text += token + at + (result.length === 0 ? '00' : withSize(result.toString('hex')))
  }
  return text
}

/** Prefixes a hexadecimal field with its size in bytes, which is at most 255. */
function withSize(field: string): string {
  return field === '' ? '00' : (field.length / 2).toString(16).padStart(2, '0') + field
}

/** @throws RangeError when `bytes[from..to)` is not a record. */
export function decodeSerialRecord(
  bytes: Buffer,
  from = 0,
  to: number = bytes.length,
): SerialRecord {
  const { changed, since, fence, owner, precedence, lock } = decodeState(bytes, from, to)
  let doneAt = from + LOCK_AT + bytes[from + LOCK_BYTES_AT]!
  if (owner !== undefined) doneAt += DONE_HEADER_BYTES
  if (precedence !== undefined) doneAt += DONE_HEADER_BYTES + STAMP_BYTES
  const done = doneAt === to ? [] : decodeDone(bytes.subarray(doneAt, to))
  if (owner !== undefined || precedence !== undefined) {
    return { changed, since, fence, owner, precedence, lock, done }
  }
  return lock === undefined
    ? { changed, since, fence, done }
    : { changed, since, fence, lock, done }
}

function decodeState(bytes: Buffer, from: number, to: number): SerialState {
  const lockAt = from + LOCK_AT
  const marksAt = lockAt + (bytes[from + LOCK_BYTES_AT] ?? 0)
  if (Math.min(to, bytes.length) < marksAt) throw new RangeError('a SERIAL record is cut off')
  const fence = momentAt(bytes, from + FENCE_AT)
  const owner = fence === NEVER ? undefined : ownerAt(bytes, marksAt, to)
  const precedenceFrom = owner === undefined ? marksAt : marksAt + DONE_HEADER_BYTES
  return {
    changed: hexOf16(bytes, from),
    since: momentAt(bytes, from + SINCE_AT),
    fence,
    owner,
    precedence: precedenceAt(bytes, precedenceFrom, to),
    lock: marksAt === lockAt ? undefined : lockIn(bytes.subarray(lockAt, marksAt)),
  }
}

function markAt(bytes: Buffer, at: number, to: number): string | undefined {
  const end = at + DONE_HEADER_BYTES
  return end > to ? undefined : bytes.toString('hex', at, end)
}

function ownerAt(bytes: Buffer, at: number, to: number): KeyOwner | undefined {
  const mark = markAt(bytes, at, to)
  if (mark === MARKS.lease) return 'lease'
  return mark === MARKS.none ? 'none' : undefined
}

function precedenceAt(bytes: Buffer, at: number, to: number): StampText | undefined {
  if (at >= to || bytes[at] !== 0xff || markAt(bytes, at, to) !== MARKS.precedence) return undefined
  const stampAt = at + DONE_HEADER_BYTES
  if (to < stampAt + STAMP_BYTES) throw new RangeError('a SERIAL record is cut off')
  return stampText(bytes, stampAt)
}

function decodeDone(bytes: Buffer): DoneOperation[] {
  const text = bytes.toString('hex')
  const done: DoneOperation[] = []
  for (let at = 0; at < bytes.length; ) {
    const resultAt = at + DONE_HEADER_BYTES
    const end = resultAt + (bytes[resultAt - 1] ?? 0)
    if (end > bytes.length) throw new RangeError('an operation of a SERIAL record is cut off')
    const tokenEnd = at + STAMP_BYTES
    done.push({
      token: text.slice(at * 2, tokenEnd * 2),
      at: text.slice(tokenEnd * 2, (tokenEnd + MOMENT_BYTES) * 2),
      result: end === resultAt ? NOTHING : Buffer.from(bytes.subarray(resultAt, end)),
    })
    at = end
  }
  return done
}

function lockIn(bytes: Buffer): KeyLock {
  if (bytes.length <= STAMP_BYTES) throw new RangeError('the lock of a SERIAL record is cut off')
  return { transaction: stampText(bytes, 0), recordKey: Buffer.from(bytes.subarray(STAMP_BYTES)) }
}

export interface SerialCellParts {
  readonly key: Buffer
  /** Undefined: the key is deleted. */
  readonly value: Buffer | undefined
  readonly kind: number
  /** 0: it never expires. */
  readonly expiryMs: number
  /** 16 bytes. */
  readonly stamp: Buffer
  readonly record: SerialRecord
}

export function makeSerialCell(parts: SerialCellParts): Buffer {
  const { key, value, kind, expiryMs, stamp, record } = parts
  const rest = restText(record)
  const recordBytes = LOCK_BYTES_AT + rest.length / 2
  const isDead = value === undefined
  const expires = !isDead && expiryMs > 0
  const flags =
    CellFlag.serial |
    (record.lock === undefined
      ? (isDead ? CellFlag.tombstone : 0) | (expires ? CellFlag.expires : 0)
      : CellFlag.locked | (isDead ? CellFlag.absent : 0))
  const recordAt = cellBytes(key.length, value?.length ?? 0)
  const around = value && spaceAround(value, recordAt - value.length, recordBytes)
  const cell = around ?? Buffer.allocUnsafe(recordAt + recordBytes)
  writeCell(cell, 0, key, around === undefined && value ? value : NOTHING, flags, isDead ? 0 : kind)
  setCellSize(cell, 0, cell.length)
  writeRecord(cell, recordAt, record, rest)
  copyBytes(stamp, 0, STAMP_BYTES, cell, CELL_STAMP_AT)
  if (expires) setCellExpiryMs(cell, 0, expiryMs)
  setCellRecordBytes(cell, 0, recordBytes)
  return cell
}

export function isSerial(cell: Buffer, at: number): boolean {
  return (cellFlags(cell, at) & CellFlag.serial) !== 0
}

/**
 * @param cell A cell that a SERIAL operation has written.
 * @throws RangeError as `decodeSerialRecord` does.
 */
export function serialRecordOf(cell: Buffer, at: number): SerialRecord {
  const end = at + cellSize(cell, at)
  return decodeSerialRecord(cell, end - cellRecordBytes(cell, at), end)
}

/** Like `serialRecordOf`, and cheaper, for callers that do not need the operations. */
export function serialStateOf(cell: Buffer, at: number): SerialState {
  const end = at + cellSize(cell, at)
  return decodeState(cell, end - cellRecordBytes(cell, at), end)
}

/**
 * Whether the cell must stay when its value is deleted or has expired, because it has the fence
 * that a client gave with its write. Without the cell, a former holder could write the key.
 *
 * The fence of a lease need not stay, because the lease's record refuses late writes. The cells of
 * leases have an owner, or a precedence if the end of the lease has deleted them.
 */
export function keepsFence(cell: Buffer, at: number): boolean {
  const recordBytes = cellRecordBytes(cell, at)
  if (recordBytes < LOCK_AT) return false
  const end = at + cellSize(cell, at)
  const from = end - recordBytes
  if (momentAt(cell, from + FENCE_AT) === NEVER) return false
  const marksAt = from + LOCK_AT + cell[from + LOCK_BYTES_AT]!
  return (
    ownerAt(cell, marksAt, end) === undefined && markAt(cell, marksAt, end) !== MARKS.precedence
  )
}

/**
 * The tombstone that stands for an expired cell. It hides older versions as the cell did. The
 * SERIAL record stays if the cell `keepsFence`, or if its Paxos round has changed nothing. Without
 * the record, that tombstone would count as a delete at the time of the round, and undo the writes
 * that the round has missed.
 */
export function expiredTombstone(cell: Buffer, at: number): Buffer {
  const end = at + cellSize(cell, at)
  const recordAt = end - cellRecordBytes(cell, at)
  // A record begins with the stamp of the key's last change.
  const isUnchanged = recordAt < end && compareStamps(cell, recordAt, cell, at + CELL_STAMP_AT) < 0
  const tombstone =
    isUnchanged || keepsFence(cell, at)
      ? Buffer.concat([cell.subarray(at, cellValueAt(cell, at)), cell.subarray(recordAt, end)])
      : cellWithoutValue(cell, at)
  setCellSize(tombstone, 0, tombstone.length)
  setCellFlags(tombstone, 0, cellFlags(tombstone, 0) | CellFlag.tombstone)
  return tombstone
}

/** The stamp of the key's last change: the cell's own stamp, or `changed` of its record. */
export function versionOf(cell: Buffer, at: number): StampText {
  if (!isSerial(cell, at)) return stampText(cell, at + CELL_STAMP_AT)
  return stampText(cell, at + cellSize(cell, at) - cellRecordBytes(cell, at))
}

/** The stamp that a plain write must exceed to replace a cell's value. */
export function precedenceOf(cell: Buffer, at: number): StampText {
  if (!isSerial(cell, at)) return stampText(cell, at + CELL_STAMP_AT)
  const { precedence, changed } = serialStateOf(cell, at)
  return precedence ?? changed
}

/**
 * The cell as a plain write would have written it, with the stamp of the key's last change. For
 * clients, which do not need to know of SERIAL records.
 */
export function withoutRecord(cell: Buffer, at: number): Buffer {
  const recordBytes = cellRecordBytes(cell, at)
  const end = at + cellSize(cell, at)
  const plain = Buffer.from(cell.subarray(at, end - recordBytes))
  cell.copy(plain, CELL_STAMP_AT, end - recordBytes, end - recordBytes + STAMP_BYTES)
  setCellSize(plain, 0, plain.length)
  becomePlain(plain, 0)
  return plain
}
