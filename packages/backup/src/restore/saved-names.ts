import { fileKey } from '@cassiopeia/files'
import { CassioError, cellBytes, writeCell } from '@cassiopeia/protocol'
import { CellCursor, comparePlaces, type PlacedCell, partitionOfCell } from '../cells/cell-pages'
import { CellSorter } from '../cells/cell-sorter'
import type { CellSource } from '../cells/cell-source'
import type { Scratch } from '../cells/scratch'
import type { ContentPart } from '../contents/contents'

const NO_VALUE = Buffer.alloc(0)

/**
 * The keys of a point, and those of its files' records. They are sorted on disk into the order in
 * which the target cluster scans. One merge with such a scan then finds what the point lacks.
 */
export class SavedNames {
  private readonly sorter: CellSorter
  private sorted: CellSource | undefined

  /** @param partitionBits Those of the target cluster. */
  constructor(
    private readonly partitionBits: number,
    scratch: Scratch,
  ) {
    this.sorter = new CellSorter(partitionBits, scratch)
  }

  async add(part: ContentPart): Promise<void> {
    const { sorter } = this
    if (part.type === 'keys') for (const { key } of part.keys) sorter.add(cellOf(key))
    else if (part.type === 'collection') sorter.add(cellOf(part.key))
    else for (const { sha256 } of part.files) sorter.add(cellOf(fileKey(sha256)))
    await sorter.spillIfFull()
  }

  /**
   * Returns the keys of a scan that were not added. Add none afterwards.
   * @throws CassioError CASSIO_PROTOCOL if the scan has another order, in which saved keys would
   *   pass for others.
   */
  async *others(scan: AsyncIterable<Buffer>): AsyncGenerator<Buffer, void> {
    const { partitionBits } = this
    this.sorted ??= this.sorter.finish()
    const saved = new CellCursor(this.sorted.cells(), partitionBits)
    let last: PlacedCell | undefined
    try {
      let hasMore = await saved.nextPage()
      for await (const key of scan) {
        const cells = cellOf(key)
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
}

function cellOf(key: Buffer): Buffer {
  const cell = Buffer.allocUnsafe(cellBytes(key.length, 0))
  writeCell(cell, 0, key, NO_VALUE, 0, 0)
  return cell
}
