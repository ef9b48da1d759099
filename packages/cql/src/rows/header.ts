import { CELL_HEADER_BYTES, CELL_STAMP_AT, cellSize, stampMs } from '@cassiopeia/protocol'
import { CqlError, CqlErrorCode } from '../common/errors'
import { timestampOfCell } from './cell-value'

/**
 * The *header* of a CQL partition is the value of an atomic key: see `headerKeyOf`. Conditional
 * writes and changes of counters take effect by replacing it.
 *
 *    0  u8   the form: the number of 8-byte fields that follow; plus `LASTING`
 *    1  i64  the highest timestamp that these writes have used
 *    9  i64  from form 2 on: `replacedLowest`
 *   17  i64  in form 3: `holdUntilMs`
 *            the listed cells, one after the other, each with its stamp
 *
 * @see docs/internals/conditions.md
 */
export interface PartitionHeader {
  readonly timestamp: bigint
  /** The cells of the last change. They are written as one mutation. */
  readonly cells: readonly Buffer[]
  /**
   * The `lowestTimestamp` of the header that this one replaces. A replica cannot tell whether its
   * header was decided. If it was not, the replaced header may become the present one again.
   * If one of this header's own cells has a lower timestamp, it is that timestamp.
   */
  readonly replacedLowest?: bigint | undefined
  /**
   * Set if an earlier change was completed with dated copies, which some replica may still lack.
   * Later headers keep this header's `replacedLowest` until a proof has reached this time.
   */
  readonly holdUntilMs?: number | undefined
  /**
   * Whether the change is completed at any age. Old headers lack this. Their change is given up
   * if a proof finds none of its cells, and a SERIAL read may have reported that.
   */
  readonly isLasting?: boolean | undefined
}

const Form = Object.freeze({ first: 1, replacing: 2, holding: 3 })
const LASTING = 4
const REPLACED_AT = 9
const HOLD_AT = 17

function fixedBytesOf(form: number): number {
  if (form < Form.first || form > Form.holding) throw unreadable()
  return 1 + 8 * form
}

export function encodeHeader(header: PartitionHeader): Buffer {
  const { timestamp, cells, replacedLowest, holdUntilMs, isLasting } = header
  const laterForm = holdUntilMs === undefined ? Form.replacing : Form.holding
  const form = replacedLowest === undefined ? Form.first : laterForm
  const fixed = Buffer.allocUnsafe(fixedBytesOf(form))
  fixed[0] = isLasting ? form | LASTING : form
  fixed.writeBigInt64BE(timestamp, 1)
  if (replacedLowest !== undefined) fixed.writeBigInt64BE(replacedLowest, REPLACED_AT)
  if (form === Form.holding) fixed.writeBigInt64BE(BigInt(holdUntilMs!), HOLD_AT)
  return Buffer.concat([fixed, ...cells])
}

/**
 * @param value The value of the header's key, as `liveValueOf` returns it without the record of
 * atomic operations. The listed cells are views of it.
 * @throws CqlError if the value has an unknown format.
 */
export function decodeHeader(value: Buffer): PartitionHeader {
  const cellsAt = fixedBytesOf((value[0] ?? 0) & ~LASTING)
  if (value.length < cellsAt) throw unreadable()
  const cells: Buffer[] = []
  for (let at = cellsAt; at < value.length; ) {
    const size = value.length - at < CELL_HEADER_BYTES ? 0 : cellSize(value, at)
    if (size < CELL_HEADER_BYTES || at + size > value.length) throw unreadable()
    cells.push(value.subarray(at, at + size))
    at += size
  }
  const replacedLowest = cellsAt > REPLACED_AT ? value.readBigInt64BE(REPLACED_AT) : undefined
  const holdUntilMs = cellsAt > HOLD_AT ? Number(value.readBigInt64BE(HOLD_AT)) : undefined
  const header = { timestamp: value.readBigInt64BE(1), cells, replacedLowest, holdUntilMs }
  return value[0]! & LASTING ? { ...header, isLasting: true } : header
}

/** Returns the time of the newest stamp among the listed cells; 0 if there are none. */
export function newestListedMs({ cells }: PartitionHeader): number {
  return cells.reduce((ms, cell) => Math.max(ms, stampMs(cell, CELL_STAMP_AT)), 0)
}

/** Returns the header's lowest timestamp. Each change of a group has a timestamp of its own. */
export function lowestTimestamp({ timestamp, cells }: PartitionHeader): bigint {
  return cells.map(timestampOfCell).reduce((low, each) => (each < low ? each : low), timestamp)
}

function unreadable(): CqlError {
  const message = 'A partition has a header in a format that this node does not know. Upgrade it.'
  return new CqlError(CqlErrorCode.server, message)
}
