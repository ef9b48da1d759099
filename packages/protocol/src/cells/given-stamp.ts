import { crc32 } from '../common/checksum'
import {
  CELL_STAMP_AT,
  CellFlag,
  cellExpiryMs,
  cellFlags,
  cellKind,
  cellValue,
  isTombstone,
} from './cell'
import { STAMP_BYTES, STAMP_COUNTER_MAX, STAMP_TAG_BYTES, stampCounter, stampMs } from './stamp'

/**
 * A client may choose the time of its write's stamp, and two writes can easily get the same time.
 * But conditions, transactions, ETags, watches and mirrors all assume that a stamp identifies one
 * version. So the coordinator fills the stamp's last 8 bytes, its tag, from the write's content:
 *
 *  0  u8   0, so that a node's own stamp with the same time nearly always wins
 *  1  3 B  the first bytes of the value, padded with 0
 *  4  u32  CRC-32 of the value, its kind and its expiry
 *
 * A tombstone's tag is 0 and seven bytes FF, so it wins against every such value with the same
 * time. A write gets the same stamp through every node, so it is safe to repeat.
 *
 * Rejected: a tie-breaker in each place that compares stamps. Released clients compare stamps too,
 * and so do the users' own programs.
 */
const TAG_AT = CELL_STAMP_AT + STAMP_BYTES - STAMP_TAG_BYTES
const PREFIX_BYTES = 3

/** Whether a client has given the stamp. Only then can a different cell have the same stamp. */
export function hasGivenStamp(cell: Buffer, at: number): boolean {
  return (cellFlags(cell, at) & CellFlag.clientStamp) !== 0
}

export function hasEmptyTag(cell: Buffer, at: number): boolean {
  return cell.readUInt32BE(at + TAG_AT) === 0 && cell.readUInt32BE(at + TAG_AT + 4) === 0
}

/**
 * Fills the tag of a cell's stamp from its content. Call it before the time to live is converted to
 * an absolute expiry, which differs from attempt to attempt.
 */
export function tagByContent(cell: Buffer, at: number): void {
  const tag = cell.subarray(at + TAG_AT, at + TAG_AT + STAMP_TAG_BYTES)
  tag.fill(isTombstone(cell, at) ? 0xff : 0)
  tag[0] = 0
  if (isTombstone(cell, at)) return
  const value = cellValue(cell, at)
  const terms = Buffer.alloc(7)
  terms.writeUIntBE(cellExpiryMs(cell, at), terms.writeUInt8(cellKind(cell, at), 0), 6)
  tag.set(value.subarray(0, PREFIX_BYTES), 1)
  tag.writeUInt32BE(crc32(terms, crc32(value)), 1 + PREFIX_BYTES)
}

/** Advances a cell's stamp by one step of its counter, and fills the tag from the content. */
export function stampJustAfter(cell: Buffer, at: number): void {
  const stampAt = at + CELL_STAMP_AT
  const counter = stampCounter(cell, stampAt)
  const isLast = counter === STAMP_COUNTER_MAX
  const counterAt = cell.writeUIntBE(stampMs(cell, stampAt) + Number(isLast), stampAt, 6)
  cell.writeUInt16BE(isLast ? 0 : counter + 1, counterAt)
  tagByContent(cell, at)
}
