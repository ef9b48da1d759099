import { partitionOfKey } from '@cassiopeia/placement'
import { COLOCATED_KEY_PREFIX, compareKeyOf, keyBeginsWith } from '@cassiopeia/protocol'
import { CellCursor } from '../cells/cell-pages'
import type { CellSource } from '../cells/cell-source'

/** The most pages to skip. Beyond that, the source is reopened at the wanted partition. */
const SKIPPED_PAGES_MAX = 64

/** Each buffer holds consecutive cells of one page. */
export type CellRuns = AsyncIterable<Buffer>

/**
 * Finds the elements of large collections in one pass over a source. The elements of one version of
 * a collection share a key prefix, its *generation*. Generations that the caller does not ask for
 * (deleted, expired or uncommitted ones) are skipped.
 */
export class GenerationCursor {
  private cursor: CellCursor | undefined
  private hasCell = false
  private last: { readonly partition: number; readonly prefix: Buffer } | undefined

  /** @param isSelective Whether the source can cheaply read a single prefix, as live nodes can. */
  constructor(
    private readonly source: CellSource,
    private readonly isSelective: boolean,
  ) {}

  /** Yields the cells with this prefix. Reopens the source if the cursor is already past it. */
  async *cellsOf(prefix: Buffer): CellRuns {
    const partition = partitionOfKey(prefix, this.source.partitionBits)
    const { last } = this
    const isAhead = last && (last.partition - partition || last.prefix.compare(prefix)) < 0
    this.last = { partition, prefix }
    if (this.isSelective || !isAhead) await this.open(partition, prefix)
    for (let skipped = 0; this.hasCell && this.cursor!.lastPartition < partition; skipped += 1) {
      if (skipped === SKIPPED_PAGES_MAX) await this.open(partition, prefix)
      else this.hasCell = await this.cursor!.nextPage()
    }
    const cursor = this.cursor!
    const isBelow = () =>
      (cursor.partition - partition || compareKeyOf(cursor.cells, cursor.at, prefix)) < 0
    const isWithin = () => keyBeginsWith(cursor.cells, cursor.at, prefix)
    while (this.hasCell && isBelow()) this.hasCell = cursor.nextCell() || (await cursor.nextPage())
    while (this.hasCell && isWithin()) {
      const from = cursor.at
      let isInPage = cursor.nextCell()
      while (isInPage && isWithin()) isInPage = cursor.nextCell()
      const run = cursor.cells.subarray(from, cursor.at)
      if (!isInPage) this.hasCell = await cursor.nextPage()
      yield run
    }
  }

  async close(): Promise<void> {
    await this.cursor?.close()
  }

  private async open(partition: number, prefix: Buffer): Promise<void> {
    const { source, isSelective } = this
    await this.close()
    const wanted = isSelective
      ? { prefix, toPartition: partition + 1 }
      : { prefix: COLOCATED_KEY_PREFIX }
    const pages = source.cells({ fromPartition: partition, ...wanted })
    this.cursor = new CellCursor(pages, source.partitionBits)
    this.hasCell = await this.cursor.nextPage()
  }
}
