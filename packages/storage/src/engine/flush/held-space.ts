import { storedBytes, type TableInfo, TableKind } from '../../table/table-info'
import type { MemtableWithLog } from '../memtable-with-log'

/**
 * Estimates the bytes on disk that the tombstones in the memtables have deleted, from the average
 * size of a cell. Merges can free these bytes only after a flush, which may never come in a quiet
 * store, because tombstones are too small to fill the memtable.
 */
export function heldBytes(
  memtables: readonly MemtableWithLog[],
  tables: readonly { readonly info: TableInfo }[],
): number {
  const tombstones = memtables.reduce((sum, { memtable }) => sum + memtable.tombstones, 0)
  let cells = 0
  let bytes = 0
  for (const { info } of tables) {
    if (info.kind !== TableKind.data) continue
    cells += info.cells
    bytes += storedBytes(info)
  }
  return cells === 0 ? 0 : (bytes * Math.min(tombstones, cells)) / cells
}
