import { cellSize, isLocked, isTombstone } from '@cassiopeia/protocol'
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
