import {
  CELL_HEADER_BYTES,
  COLOCATED_TABLE_AT,
  cellKeyLength,
  isColocatedKey,
  isTombstone,
  readUint32,
} from '@cassiopeia/protocol'
import type { Slice } from './slice'

/**
 * Recognises requests for a *retired* CQL table: one that was dropped, truncated or replaced by a
 * restore, or whose keyspace was dropped.
 *
 * A coordinator that was paused or cut off during such a change still has the table's former
 * number. Its writes would be acknowledged and lost. Its reads would return the former rows, and
 * even deleted ones, because the sweep removes a dead table's cells in any order. The version of a
 * partition does not change with the schema. So replicas refuse these requests as they refuse an
 * old version, and the coordinator waits for the newer map.
 */
export class RetiredTables {
  /** Undefined until the node has loaded the code for tables. */
  isRetired: ((tableNumber: number) => boolean) | undefined

  /** Tombstones do not count, because they free the table's space. */
  areWrittenBy(cells: readonly Buffer[]): boolean {
    if (this.isRetired === undefined) return false
    for (const cell of cells) {
      const keyTo = CELL_HEADER_BYTES + cellKeyLength(cell, 0)
      if (!isTombstone(cell, 0) && this.have(cell, CELL_HEADER_BYTES, keyTo)) return true
    }
    return false
  }

  /** All keys of a slice belong to one table. */
  areReadBy({ keys, ranges }: Slice): boolean {
    const key = ranges[0]?.lower ?? keys[0]
    return key !== undefined && this.have(key)
  }

  /** Whether the key `bytes[from..to)` belongs to a retired table. */
  have(bytes: Uint8Array, from = 0, to: number = bytes.length): boolean {
    if (this.isRetired === undefined || !isColocatedKey(bytes, from, to)) return false
    const number = readUint32(bytes, from + COLOCATED_TABLE_AT)
    return number !== 0 && this.isRetired(number)
  }
}
