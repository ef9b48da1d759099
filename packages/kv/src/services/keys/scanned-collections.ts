import { partitionOfKey } from '@cassiopeia/placement'
import {
  type CassioError,
  type ConsistencyCode,
  cellKey,
  cellSize,
  cellValue,
  collectionSizeOf,
  isHeaderCell,
  omittedCell,
  type PackedScanPage,
  type ScanPage,
  setCellKind,
  unpackCells,
  ValueKind,
} from '@cassiopeia/protocol'
import { PAGE_BYTES_MAX } from '../../replication/replica/page-reader'
import { type CollectionReader, cellOf, headerIn } from './collection-reader'

export interface ScanTerms {
  readonly level: ConsistencyCode
  readonly keysOnly: boolean
  /** Whether large collections are returned as type and size only, without their elements. */
  readonly omitsLarge?: boolean
  /** Undefined if the scan is in key order instead of partition order. */
  readonly partitionBits: number | undefined
  readonly deadlineMs: number
}

/** At most this many large collections are read for one page. Each needs reads of its own. */
const ASSEMBLED_MAX = 128
/** The approximate overhead of each item when a collection is assembled into one value. */
const ITEM_BYTES = 8

/**
 * Replaces the header of each large collection in a scan's page by the whole collection, as one
 * value. The page ends early if these are too large or too many. Deleted collections are left out.
 * @throws CassioError like all reads.
 */
export async function withoutHeaders(
  reader: CollectionReader,
  page: PackedScanPage | ScanPage,
  terms: ScanTerms,
): Promise<PackedScanPage | ScanPage> {
  const given = page.cells
  const isPacked = Buffer.isBuffer(given)
  if (isPacked ? !hasHeader(given) : !given.some(hasHeader)) return page
  const all = isPacked ? unpackCells(given) : given
  if (terms.keysOnly) {
    for (const cell of all) if (isHeaderCell(cell, 0)) setCellKind(cell, 0, ValueKind.dataType)
    return page
  }
  const kept = terms.omitsLarge ? all : all.slice(0, countFitting(reader, all))
  const read = await Promise.all(
    kept.map((cell) => (isHeaderCell(cell, 0) ? assemble(reader, cell, terms) : cell)),
  )
  const cells = read.filter((cell) => cell !== undefined)
  const next = kept.length === all.length ? page.next : cursorAfter(kept.at(-1)!, terms)
  const rest = next && { next }
  return isPacked ? { cells: Buffer.concat(cells), ...rest } : { cells, ...rest }
}

function hasHeader(cells: Buffer): boolean {
  for (let at = 0; at < cells.length; at += cellSize(cells, at)) {
    if (isHeaderCell(cells, at)) return true
  }
  return false
}

/** Returns how many cells fit into a page once collections replace headers. At least one. */
function countFitting(reader: CollectionReader, cells: readonly Buffer[]): number {
  let bytes = 0
  let assembled = 0
  for (const [i, cell] of cells.entries()) {
    bytes += cell.length
    if (isHeaderCell(cell, 0) && !reader.isTooLarge(cellValue(cell, 0))) {
      const size = collectionSizeOf(cellValue(cell, 0))
      bytes += size.bytes + size.count * ITEM_BYTES
      assembled += 1
    }
    if (i > 0 && (bytes > PAGE_BYTES_MAX || assembled > ASSEMBLED_MAX)) return i
  }
  return cells.length
}

async function assemble(
  reader: CollectionReader,
  cell: Buffer,
  { level, deadlineMs, omitsLarge }: ScanTerms,
): Promise<Buffer | undefined> {
  if (omitsLarge) return omittedCell(cell)
  const key = cellKey(cell, 0)
  try {
    const found = await reader.assemble(key, headerIn(cell, 0), level, deadlineMs)
    return found && cellOf(key, found)
  } catch (error) {
    // A collection that has lost elements must not stop the scan from reaching later keys.
    if ((error as CassioError).code === 'CASSIO_CORRUPT') return omittedCell(cell)
    throw error
  }
}

function cursorAfter(cell: Buffer, { partitionBits }: ScanTerms): ScanPage['next'] {
  const afterKey = Buffer.from(cellKey(cell, 0))
  if (partitionBits === undefined) return { partition: 0, afterKey }
  return { partition: partitionOfKey(afterKey, partitionBits), afterKey }
}
