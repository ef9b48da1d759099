import { writeUint32, writeUint48 } from '../common/bytes'
import { crc32 } from '../common/checksum'
import { compareRanges } from '../common/compare-ranges'
import { CELL_STAMP_AT, CellFlag, cellExpiryMs, cellFlags, cellKind, cellValue } from './cell'
import { compareStamps, STAMP_BYTES } from './stamp'

/**
 * A vote is a summary of a replica's cell. A replica sends it instead of the cell if another
 * replica sends the whole cell.
 *
 *    0  16 B stamp
 *   16  u8   the cell's flags
 *   17  u8   its kind of value
 *   18  u48  its expiry
 *   24  u32  CRC-32 of its value; 0 unless the client gave the stamp
 *
 * A coordinator issues each stamp once, so equal stamps mean equal cells. But a client may give the
 * same stamp to two different cells, so cells with a client's stamp need the checksum.
 */
export const VOTE_BYTES = 28

export function writeVote(target: Buffer, at: number, cell: Buffer, cellAt: number): void {
  cell.copy(target, at, cellAt + CELL_STAMP_AT, cellAt + CELL_STAMP_AT + STAMP_BYTES)
  const flags = cellFlags(cell, cellAt)
  target[at + 16] = flags
  target[at + 17] = cellKind(cell, cellAt)
  writeUint48(target, at + 18, cellExpiryMs(cell, cellAt))
  const digest = (flags & CellFlag.clientStamp) === 0 ? 0 : crc32(cellValue(cell, cellAt))
  writeUint32(target, at + 24, digest)
}

export function votesAgree(a: Buffer, aAt: number, b: Buffer, bAt: number): boolean {
  return (
    compareStamps(a, aAt, b, bAt) === 0 &&
    compareRanges(a, aAt + 16, aAt + 28, b, bAt + 16, bAt + 28) === 0
  )
}
