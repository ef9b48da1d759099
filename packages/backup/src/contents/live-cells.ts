import {
  CELL_HEADER_BYTES,
  cellKey,
  cellSize,
  isLocked,
  isTombstone,
  keyBeginsWith,
  RESERVED_BYTE,
  withoutKeyspace,
} from '@cassiopeia/protocol'
import type { LockResolver } from '../cells/lock-resolver'

/** Visits the cells that have a value once their locks are resolved. */
export async function visitLiveCells(
  cells: Buffer,
  locks: LockResolver,
  visit: (cells: Buffer, at: number) => void,
): Promise<void> {
  for (let at = 0; at < cells.length; at += cellSize(cells, at)) {
    if (isTombstone(cells, at)) continue
    if (!isLocked(cells, at)) {
      visit(cells, at)
      continue
    }
    if (!locks.isLoaded) await locks.load()
    const unlocked = locks.resolve(cells, at)
    if (!isTombstone(unlocked, 0)) visit(unlocked, 0)
  }
}

/** Whether a cell's key has this prefix, ignoring the key's keyspace prefix if it has one. */
export function hasPrefix(cells: Buffer, at: number, prefix: Buffer): boolean {
  if (cells[at + CELL_HEADER_BYTES] !== RESERVED_BYTE) return keyBeginsWith(cells, at, prefix)
  return prefix.equals(withoutKeyspace(cellKey(cells, at)).subarray(0, prefix.length))
}
