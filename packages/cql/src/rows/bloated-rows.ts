import { BoundedMap, CELL_HEADER_BYTES, crc32 } from '@cassiopeia/protocol'
import { timestampOfCell } from './cell-value'
import type { MergedRow } from './merge-row'
import type { LiveElement, LiveValue } from './row'
import { keyEndOf, placeEndOf } from './row-key'

/** Below this size, trimming a row saves less than its request costs. */
export const BLOATED_BYTES_MIN: number = 64 * 1024
/** The cells of a bloated row have more than this many times the bytes that its content needs. */
const BLOAT_FACTOR = 4
/** About the bytes of an entry, without its path and its value. */
const ENTRY_BYTES = 16
const ROWS_MAX = 4_096

/**
 * Remembers the rows in which a node's reads have found mostly dead entries. Later reads ask the
 * replicas for these rows in trimmed form (`row-trimmer.ts`). A mistake only costs time, so a row
 * is known by a checksum of its key. Methods take any cell of the row.
 */
export class BloatedRows {
  private readonly rows = new BoundedMap<true, number>({ entriesMax: ROWS_MAX })

  /** @param bytesMin Smaller rows are never added. */
  constructor(private readonly bytesMin: number) {}

  has(cell: Buffer): boolean {
    return this.rows.has(nameOf(cell))
  }

  add(cell: Buffer): void {
    this.rows.set(nameOf(cell), true)
  }

  delete(cell: Buffer): void {
    this.rows.delete(nameOf(cell))
  }

  /** Adds the row if it is bloated. Deleted cells do not count, because filters skip those. */
  judge(cells: readonly Buffer[], bytes: number, { content, usedCells, deleted }: MergedRow): void {
    if (bytes < this.bytesMin || cells.length === 0) return
    let needed = usedCells * keyEndOf(cells[0]!)
    if (bytes <= BLOAT_FACTOR * needed) return
    for (const live of (content?.flat() ?? []) as (LiveValue & Partial<LiveElement>)[]) {
      if (live !== undefined) needed += ENTRY_BYTES + live.value.length + (live.path?.length ?? 0)
    }
    const bytesMax = Math.max(this.bytesMin, BLOAT_FACTOR * needed)
    if (bytes <= bytesMax) return
    const left = cells.filter((cell) => timestampOfCell(cell) > deleted)
    if (left.reduce((sum, { length }) => sum + length, 0) > bytesMax) this.add(cells[0]!)
  }
}

function nameOf(cell: Buffer): number {
  return crc32(cell.subarray(CELL_HEADER_BYTES, placeEndOf(cell)), 0)
}
