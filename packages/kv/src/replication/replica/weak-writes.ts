import {
  CELL_STAMP_AT,
  cellKind,
  cellRecordBytes,
  cellSize,
  HEADER_KIND,
  isSerial,
  NO_STAMP,
  type Offset,
  STAMP_BYTES,
  type StampText,
  serialRecordOf,
  versionOf,
  withoutRecord,
} from '@cassiopeia/protocol'
import { isLater } from './promises'

/**
 * A *weak* write is a plain write whose consistency level needs no majority, such as ONE. A Paxos
 * round can miss it, and stores the value that it has found under a new stamp even if it changes
 * nothing. Five rules keep such a round from undoing the write:
 *
 * 1. A replica that has the write refuses the round's cell, however it arrives, and begins a round
 *    that applies the write under its own stamp (`WeakGuard`). An acceptor may always refuse.
 * 2. A round applies a weak write that its prepare finds below the newest cell (`advance`).
 *    Otherwise a majority that needs this replica could never unlock the key.
 * 3. A request that needs more than a majority, and becomes atomic, first applies the weak writes
 *    of its replicas (`collectWeakWrite`).
 * 4. A replica that has the round's cell refuses the write's hint until a round has applied it.
 * 5. The coordinator keeps the write until a majority has it. A request at ALL waits for that, if a
 *    round may have missed the write (`HintedWrites`).
 *
 * The write is applied only over an older version, so it takes effect once and undoes no change.
 * Other plain cells are never applied late: their coordinator may have found that no quorum has
 * chosen them, and have sent the write again (`WriteCore`).
 *
 * The last bit of a plain cell's stamp is 0 exactly if the write is weak. Rejected: a flag in the
 * cell, which released clients would refuse.
 */

const LAST_AT = CELL_STAMP_AT + STAMP_BYTES - 1

export function markStrength(cell: Buffer, at: Offset, isWeak: boolean): void {
  cell[at + LAST_AT] = (cell[at + LAST_AT]! | 1) - Number(isWeak)
}

/** Sets the last bit of a node's tag, so that its stamps are weak only if they are marked so. */
export function strongTag(tag: Buffer): Buffer {
  tag[tag.length - 1]! |= 1
  return tag
}

export function isWeakCell(cell: Buffer, at: Offset): boolean {
  return (cell[at + LAST_AT]! & 1) === 0 && !isSerial(cell, at)
}

/** Whether a round has written the cell without giving it a version of its own. */
export function isUnchangedCell(cell: Buffer, at: Offset): boolean {
  return isSerial(cell, at) && isLater(cell, at + CELL_STAMP_AT, cell, changedAt(cell, at))
}

/** Returns the offset of `SerialRecord.changed`. */
export function changedAt(cell: Buffer, at: Offset): Offset {
  return at + cellSize(cell, at) - cellRecordBytes(cell, at)
}

/** @param stamp The stamp of a plain write. */
export function isWeakStamp(stamp: StampText): boolean {
  return Number.parseInt(stamp.at(-1)!, 16) % 2 === 0
}

/**
 * Returns a copy of the weak write whose value the cell has, if that write is newer than `version`.
 * A round's cell counts too: it may have replaced the write's only copy, and never be decided.
 */
export function weakWriteAbove(version: StampText, cell: Buffer, at: Offset): Buffer | undefined {
  const own = versionOf(cell, at)
  if (own <= version || !isWeakStamp(own) || cellKind(cell, at) === HEADER_KIND) return undefined
  if (!isSerial(cell, at)) return Buffer.from(cell.subarray(at, at + cellSize(cell, at)))
  // Only a plain cell is listed under its stamp.
  return serialRecordOf(cell, at).done[0]?.token === own ? withoutRecord(cell, at) : undefined
}

/** Returns the newest weak write among `cells` that is newer than the version of `base`. */
export function newestWeakWrite(
  cells: readonly (Buffer | undefined)[],
  base: Buffer | undefined,
): Buffer | undefined {
  let newest = base
  for (const cell of cells) {
    if (cell === undefined || cell === base) continue
    newest = weakWriteAbove(newest ? versionOf(newest, 0) : NO_STAMP, cell, 0) ?? newest
  }
  return newest === base ? undefined : newest
}
