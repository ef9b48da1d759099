import {
  cellKey,
  cellSize,
  cqlPrefixBytes,
  shareCqlPartition,
  totalLength,
  WHOLE_BYTES_MAX,
} from '@cassiopeia/protocol'
import type { CollectedPage, MergedPage } from './merge-runs'

/**
 * Holds back the pages that end in an unfinished CQL partition. If a node fails, that CQL partition
 * is read again from its start. Otherwise a backup could have half of a batch that only the failed
 * node has stored, or only its substitute. Pure.
 */
export class HeldPages {
  /** All end in one CQL partition, which begins in the first. */
  private readonly held: CollectedPage[] = []

  /**
   * @param passedKey The last key that the reader's caller has got.
   * @param isSplit Whether the caller may have got only a part of that key's CQL partition, which
   * was too large to hold back. The rest must then come from the same nodes.
   */
  constructor(
    private passedKey: Buffer | undefined,
    public isSplit: boolean,
  ) {}

  /** @returns the pages that may be passed on now. */
  add(next: CollectedPage): MergedPage[] {
    const { lastKey } = next
    const free = shareCqlPartition(lastKey, this.held[0]?.lastKey) ? [] : this.takeAll()
    this.held.push(next)
    const isHeld =
      cqlPrefixBytes(lastKey) > 0 &&
      !shareCqlPartition(lastKey, this.passedKey) &&
      totalLength(this.held.slice(1).map(({ page }) => page.cells)) <= WHOLE_BYTES_MAX
    this.isSplit = !isHeld && cqlPrefixBytes(lastKey) > 0
    return isHeld ? free : [...free, ...this.takeAll()]
  }

  takeAll(): MergedPage[] {
    this.passedKey = this.held.at(-1)?.lastKey ?? this.passedKey
    return this.held.splice(0)
  }

  /** Returns the held cells that lie before the unfinished CQL partition. */
  finishedPart(): MergedPage[] {
    if (this.held.length === 0) return []
    const { page, lastKey, lastPartitionAt, previousPartition } = this.held[0]!
    let lastAt = 0
    let end = 0
    while (!shareCqlPartition(lastKey, cellKey(page.cells, end))) {
      lastAt = end
      end += cellSize(page.cells, end)
    }
    if (end === 0) return []
    const cells = page.cells.subarray(0, end)
    const lastPartition = end > lastPartitionAt ? page.lastPartition : previousPartition
    return [{ page: { ...page, cells, lastPartition }, lastKey: cellKey(cells, lastAt) }]
  }
}
