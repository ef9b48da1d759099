import { fileKey } from '@cassiopeia/files'
import { CassioError, cellBytes, inKeyspace, keyspaceNumber, writeCell } from '@cassiopeia/protocol'
import { CellCursor, comparePlaces, type PlacedCell, partitionOfCell } from '../cells/cell-pages'
import { CellSorter } from '../cells/cell-sorter'
import type { CellSource } from '../cells/cell-source'
import type { Scratch } from '../cells/scratch'
import type { ContentPart, KeyFacts } from '../contents/contents'

const NO_VALUE = Buffer.alloc(0)

/**
 * Finds the keys that a cluster has and a backup lacks. The backup's keys, including those of file
 * records, are sorted on disk into the target cluster's scan order, and then merged with a scan.
 */
export class SavedNames {
  private readonly sorter: CellSorter
  private sorted: CellSource | undefined

  /**
   * @param partitionBits The target cluster's `partitionBits`.
   * @param idOf Returns the id that a saved keyspace has in the target; undefined if it has none.
   */
  constructor(
    private readonly partitionBits: number,
    scratch: Scratch,
    private readonly idOf: (savedId: number) => number | undefined,
  ) {
    this.sorter = new CellSorter(partitionBits, scratch)
  }

  async add(part: ContentPart): Promise<void> {
    const { sorter } = this
    if (part.type === 'keys') for (const saved of part.keys) this.addKey(saved)
    else if (part.type === 'collection') this.addKey(part)
    else for (const { sha256 } of part.files) sorter.add(cellOf(fileKey(sha256)))
    await sorter.spillIfFull()
  }

  /**
   * Returns the keys of `scan` that the backup lacks. Do not call `add` afterwards.
   * @throws CassioError CASSIO_PROTOCOL if the scan is out of order, because saved keys would then
   * be reported as lacking.
   */
  async *others(scan: AsyncIterable<Buffer>, keyspaceId = 0): AsyncGenerator<Buffer, void> {
    const { partitionBits } = this
    this.sorted ??= this.sorter.finish()
    const fromPartition = keyspaceNumber(keyspaceId) << partitionBits
    const saved = new CellCursor(this.sorted.cells({ fromPartition }), partitionBits)
    let last: PlacedCell | undefined
    try {
      let hasMore = await saved.nextPage()
      for await (const key of scan) {
        const cells = cellOf(inKeyspace(keyspaceId, key))
        const found = { cells, at: 0, partition: partitionOfCell(cells, 0, partitionBits) }
        if (last !== undefined && comparePlaces(last, found) >= 0) {
          throw new CassioError('CASSIO_PROTOCOL', 'a scan has returned keys out of order')
        }
        last = found
        while (hasMore && comparePlaces(saved, found) < 0) {
          hasMore = saved.nextCell() || (await saved.nextPage())
        }
        if (!hasMore || comparePlaces(saved, found) > 0) yield key
      }
    } finally {
      await saved.close()
    }
  }

  private addKey({ key, keyspaceId }: KeyFacts): void {
    const id = this.idOf(keyspaceId)
    if (id !== undefined) this.sorter.add(cellOf(inKeyspace(id, key)))
  }
}

function cellOf(key: Buffer): Buffer {
  const cell = Buffer.allocUnsafe(cellBytes(key.length, 0))
  writeCell(cell, 0, key, NO_VALUE, 0, 0)
  return cell
}
