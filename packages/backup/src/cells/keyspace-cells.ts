import {
  CELL_HEADER_BYTES,
  cellKeyLength,
  cellSize,
  cellValue,
  decodeTransactionRecord,
  isTombstone,
  keyspaceIdOfKey,
  keyspaceNumber,
} from '@cassiopeia/protocol'
import { PageBuilder, partitionOfCell } from './cell-pages'
import type { CellPage, CellSource, Moment } from './cell-source'

/** Selects cells by keyspace id, since a new keyspace may reuse a dropped one's partitions. */

function keyspaceIdOfCell(cells: Buffer, at: number): number {
  const from = at + CELL_HEADER_BYTES
  return keyspaceIdOfKey(cells, from, from + cellKeyLength(cells, at))
}

/** Returns the cells of the keyspaces with these ids, and stops reading after the last one. */
export async function* pagesIn(
  ids: ReadonlySet<number>,
  pages: AsyncIterable<CellPage>,
  partitionBits: number,
): AsyncGenerator<CellPage> {
  const lastNumber = Math.max(...[...ids].map(keyspaceNumber))
  for await (const page of pages) {
    if (page.firstPartition >>> partitionBits > lastNumber) return
    const { cells } = page
    const isWanted = (at: number) => ids.has(keyspaceIdOfCell(cells, at))
    let at = page.lastPartition >>> partitionBits === 0 && ids.has(0) ? cells.length : 0
    while (at < cells.length && isWanted(at)) at += cellSize(cells, at)
    yield* at === cells.length ? [page] : selected(cells, isWanted, partitionBits)
  }
}

/**
 * Returns the records of the transactions that write keyspace `id`. Leaving out the other records
 * is safe: a locked key keeps its old value if its transaction's record is missing. An earlier
 * backup may supply an older version of an omitted record. That version names another transaction,
 * so the key again keeps its old value.
 */
export async function* recordsFor(
  id: number,
  pages: AsyncIterable<CellPage>,
  partitionBits: number,
): AsyncGenerator<CellPage> {
  for await (const { cells } of pages) {
    const isWanted = (at: number) =>
      !isTombstone(cells, at) &&
      decodeTransactionRecord({ value: { bytes: cellValue(cells, at) } }).writes.some(
        ({ key }) => keyspaceIdOfKey(key) === id,
      )
    yield* selected(cells, isWanted, partitionBits)
  }
}

/** Copies the wanted cells into one page. Returns no page if no cell is wanted. */
function selected(
  cells: Buffer,
  isWanted: (at: number) => boolean,
  partitionBits: number,
): CellPage[] {
  const kept = new PageBuilder()
  for (let at = 0; at < cells.length; at += cellSize(cells, at)) {
    if (isWanted(at)) kept.add({ cells, at, partition: partitionOfCell(cells, at, partitionBits) })
  }
  return kept.bytes > 0 ? [kept.take()] : []
}

/** Returns a source with the cells of one keyspace, and all transaction records of `source`. */
export function keyspaceCells(source: CellSource, id: number): CellSource {
  const { partitionBits } = source
  const first = keyspaceNumber(id) << partitionBits
  return {
    partitionBits,
    records: () => source.records(),
    cells(options = {}) {
      const fromPartition = Math.max(first, options.fromPartition ?? 0)
      const toPartition = Math.min(first + 2 ** partitionBits, options.toPartition ?? Infinity)
      const pages = source.cells({ ...options, fromPartition, toPartition })
      return pagesIn(new Set([id]), pages, partitionBits)
    },
  }
}

/** Returns the fraction of the source's partitions that lie below `partition`, from 0 to 1. */
export function shareBelow(
  { partitionBits, keyspaces = [], only }: CellSource & Pick<Moment, 'only'>,
  partition: number,
): number {
  const within = (partition / 2 ** partitionBits) % 1
  if (only !== undefined) return within
  const number = partition >>> partitionBits
  const earlier = keyspaces.filter(({ id }) => keyspaceNumber(id) <= number).length
  return (earlier + within) / (keyspaces.length + 1)
}
