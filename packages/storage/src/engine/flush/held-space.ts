import { sumOf } from '@cassiopeia/protocol'
import { mergeCost } from '../../compaction/picker'
import {
  isLocalTable,
  plainBytes,
  storedBytes,
  type TableInfo,
  TableKind,
} from '../../table/table-info'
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

/** A read passes fewer tombstones than this in a fraction of a millisecond. */
const LOCAL_TOMBSTONES_MIN = 1_000

/**
 * Whether reads have spent more on passing the tombstones of local partitions than it costs to
 * remove those in memory, by a flush and a merge of the local tables.
 */
export function slowsLocalReads(
  memtables: readonly MemtableWithLog[],
  tables: readonly { readonly info: TableInfo }[],
  passed: number,
): boolean {
  const { keys, cellBytes, localTombstones } = memtables[0]!.memtable
  if (memtables.length > 1 || localTombstones < LOCAL_TOMBSTONES_MIN) return false
  const local = tables.filter(isLocalTable)
  const cells = keys + sumOf(local, ({ info }) => info.cells)
  return passed >= mergeCost(cells, cellBytes + sumOf(local, ({ info }) => plainBytes(info)))
}
