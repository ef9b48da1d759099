import { nextTurn, type Timers } from '@cassiopeia/env'
import {
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  cellKeyLength,
  cellSize,
  keyHash,
  stampMs,
} from '@cassiopeia/protocol'
import { NO_SLOT } from '../../memtable/memtable'
import type { MemtableWithLog } from '../memtable-with-log'
import type { CellCache } from './cell-cache'

/** How many cells are copied in one turn of the event loop. They take less than a millisecond. */
const CELLS_PER_TURN = 1_024

export interface WarmCacheParts {
  readonly cells: CellCache
  readonly timers: Timers
  /** Oldest first; the first one is being flushed. */
  readonly memtables: readonly MemtableWithLog[]
  /** The time of the newest stamp in any table. */
  readonly tablesMaxStampMs: () => number
}

/**
 * Copies cells of the oldest memtable to the cache before the memtable is released. Otherwise all
 * of these keys would miss the cache at the same time, and a busy node would be slow for a second.
 *
 * A cached cell must be the newest version of its key. So a cell is copied only if its stamp is
 * above every stamp in the tables, and no newer memtable has its key. If a key is written
 * meanwhile, the write removes that key from the cache.
 */
export async function warmCache(parts: WarmCacheParts): Promise<void> {
  const { cells, timers, memtables, tablesMaxStampMs } = parts
  const { memtable } = memtables[0]!
  cells.prepare(memtable.keys, memtable.cellBytes)
  let bytes = 0
  // Begin with the newest keys, so that the oldest are left out when the cache is full.
  for (let slot = memtable.keys - 1; slot >= 0 && bytes < cells.capacity; slot -= 1) {
    const cell = memtable.cellOf(slot)
    const at = memtable.offsetOf(slot)
    const keyAt = at + CELL_HEADER_BYTES
    const keyEnd = keyAt + cellKeyLength(cell, at)
    const hash = keyHash(cell, keyAt, keyEnd)
    const isNewest =
      stampMs(cell, at + CELL_STAMP_AT) > tablesMaxStampMs() &&
      memtables.every(
        (other, i) => i === 0 || other.memtable.find(hash, cell, keyAt, keyEnd) === NO_SLOT,
      )
    if (isNewest) {
      cells.keep(hash, cell, at)
      bytes += cellSize(cell, at)
    }
    if (slot % CELLS_PER_TURN === 0) await nextTurn(timers)
  }
}
