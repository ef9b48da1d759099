import { keyBeginsWith, kindOfCell, reconcile } from '@cassiopeia/protocol'
import {
  comparePlaces,
  PAGE_BYTES,
  PageBuilder,
  type PlacedCell,
  partitionOfCell,
} from './cell-pages'
import type { CellPage, CellSource, CellsOptions } from './cell-source'

export class MemoryCells implements CellSource {
  private constructor(
    private readonly sorted: readonly PlacedCell[],
    readonly partitionBits: number,
    private readonly pageBytes: number,
  ) {}

  /** @param cells In any order; kept by reference. Only the newest cell of each key is used. */
  static of(cells: readonly Buffer[], partitionBits: number, pageBytes = PAGE_BYTES): MemoryCells {
    const sorted = cells
      .map((cell) => ({ cells: cell, at: 0, partition: partitionOfCell(cell, 0, partitionBits) }))
      .sort((a, b) => comparePlaces(a, b) || reconcile(b.cells, 0, a.cells, 0))
      .filter((cell, i, all) => i === 0 || comparePlaces(all[i - 1]!, cell) !== 0)
    return new MemoryCells(sorted, partitionBits, pageBytes)
  }

  records(): AsyncIterable<CellPage> {
    return this.pagesOf(({ cells }) => kindOfCell(cells, 0).backups === 'records')
  }

  cells({ fromPartition = 0, prefix }: CellsOptions = {}): AsyncIterable<CellPage> {
    return this.pagesOf(
      ({ cells, partition }) =>
        partition >= fromPartition &&
        kindOfCell(cells, 0).backups === 'cells' &&
        (prefix === undefined || keyBeginsWith(cells, 0, prefix)),
    )
  }

  private async *pagesOf(isWanted: (cell: PlacedCell) => boolean): AsyncGenerator<CellPage> {
    const page = new PageBuilder()
    for (const cell of this.sorted) {
      if (isWanted(cell)) page.add(cell)
      if (page.bytes >= this.pageBytes) yield page.take()
    }
    if (page.bytes > 0) yield page.take()
  }
}
