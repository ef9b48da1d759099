import { partitionOfKeyAt } from '@cassiopeia/placement'
import {
  CELL_HEADER_BYTES,
  CellPacker,
  cellKeyLength,
  cellSize,
  keyHash,
} from '@cassiopeia/protocol'
import type { CellPage } from './cell-source'

/** A page of cells is closed as soon as it reaches this size. */
export const PAGE_BYTES: number = 1024 * 1024

export function partitionOfCell(cells: Buffer, at: number, partitionBits: number): number {
  const from = at + CELL_HEADER_BYTES
  const to = from + cellKeyLength(cells, at)
  return partitionOfKeyAt(cells, from, to, keyHash(cells, from, to), partitionBits)
}

export interface PlacedCell {
  readonly cells: Buffer
  readonly at: number
  readonly partition: number
}

/** Orders cells by partition, then by key. @returns 0 for two cells of the same key. */
export function comparePlaces(a: PlacedCell, b: PlacedCell): number {
  if (a.partition !== b.partition) return a.partition - b.partition
  const aFrom = a.at + CELL_HEADER_BYTES
  const bFrom = b.at + CELL_HEADER_BYTES
  const aLength = cellKeyLength(a.cells, a.at)
  const bLength = cellKeyLength(b.cells, b.at)
  // Most keys differ early, and then a loop is several times as fast as `Buffer.compare`.
  for (let i = 0, common = Math.min(aLength, bLength); i < common; i += 1) {
    const difference = a.cells[aFrom + i]! - b.cells[bFrom + i]!
    if (difference !== 0) return difference
  }
  return aLength - bLength
}

/** Copies cells into pages. The cells must be added in order of partition and key. */
export class PageBuilder {
  private packer = new CellPacker()
  private firstPartition = 0
  private lastPartition = 0

  get bytes(): number {
    return this.packer.bytes
  }

  add({ cells, at, partition }: PlacedCell): void {
    if (this.packer.count === 0) this.firstPartition = partition
    this.lastPartition = partition
    this.packer.add(cells, at, false)
  }

  /** Returns the cells that were added since the last call. There must be some. */
  take(): CellPage {
    const { packer, firstPartition, lastPartition } = this
    this.packer = new CellPacker()
    return { cells: packer.finish(), firstPartition, lastPartition }
  }
}

/** Moves through pages cell by cell. It has no cell until `nextPage` has returned true. */
export class CellCursor implements PlacedCell {
  cells: Buffer = Buffer.alloc(0)
  at = 0
  partition = 0
  lastPartition = 0
  private readonly pages: AsyncIterator<CellPage>

  constructor(
    pages: AsyncIterable<CellPage>,
    private readonly partitionBits: number,
  ) {
    this.pages = pages[Symbol.asyncIterator]()
  }

  /** Moves to the next cell of the page. @returns false if there is none. */
  nextCell(): boolean {
    this.at += cellSize(this.cells, this.at)
    if (this.at >= this.cells.length) return false
    if (this.partition < this.lastPartition) {
      this.partition = partitionOfCell(this.cells, this.at, this.partitionBits)
    }
    return true
  }

  /** Moves to the first cell of the next page. @returns false if there is none. */
  async nextPage(): Promise<boolean> {
    const step = await this.pages.next()
    if (step.done === true) return false
    this.cells = step.value.cells
    this.at = 0
    this.partition = step.value.firstPartition
    this.lastPartition = step.value.lastPartition
    return true
  }

  async close(): Promise<void> {
    await this.pages.return?.()
  }
}
