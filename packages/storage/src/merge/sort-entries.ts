import { CELL_HEADER_BYTES, cellKeyLength, cellSize } from '@cassiopeia/protocol'
import type { MemtableImage } from '../jobs/job'
import { PAGE_BITS, SLOT_CHUNK, SLOT_NEXT, SLOT_OFFSET, SLOT_WORDS } from '../memtable/memtable'
import { KeySorter } from './sort-keys'

const PAGE_MASK = (1 << PAGE_BITS) - 1

/**
 * A cursor over the cells of a memtable image (a copy of a memtable), in the order (partition,
 * key). The cursor begins at the first cell, and copies no cells. Pure. The constructor blocks
 * while it sorts all cells, some millions per second, so it should run on a worker thread.
 */
export class SortedEntries {
  readonly count: number
  private readonly chunks: readonly Buffer[]
  private readonly order: Uint32Array
  private readonly chunkOf: Uint32Array
  /** Offsets of the keys. A cell's header lies before its key. */
  private readonly keysAt: Uint32Array
  /** Two numbers for each partition that has cells: the partition, and its end in `order`. */
  private readonly partitions: number[] = []
  private index = 0
  private partitionIndex = 0

  constructor(image: MemtableImage) {
    this.count = image.keys
    this.chunks = image.chunks.map((chunk) =>
      Buffer.from(chunk.buffer, chunk.byteOffset, chunk.byteLength),
    )
    this.order = new Uint32Array(image.keys)
    this.chunkOf = new Uint32Array(image.keys)
    this.keysAt = new Uint32Array(image.keys)
    const lengths = new Uint16Array(image.keys)
    const largestPartitionCells = this.collect(image, lengths)
    const locations = {
      buffers: this.chunks,
      bufferOf: this.chunkOf,
      starts: this.keysAt,
      lengths,
    }
    const sorter = new KeySorter(locations, largestPartitionCells)
    for (let i = 0, from = 0; i < this.partitions.length; i += 2) {
      const to = this.partitions[i + 1]!
      sorter.sort(this.order, from, to)
      from = to
    }
  }

  /** Whether there is no cell left. The fields below are meaningless then. */
  get ended(): boolean {
    return this.index >= this.count
  }

  /** The image's chunk that holds the cell. */
  get chunk(): number {
    return this.chunkOf[this.order[this.index]!]!
  }

  get buffer(): Buffer {
    return this.chunks[this.chunkOf[this.order[this.index]!]!]!
  }

  get at(): number {
    return this.keysAt[this.order[this.index]!]! - CELL_HEADER_BYTES
  }

  get size(): number {
    return cellSize(this.buffer, this.at)
  }

  get partition(): number {
    return this.partitions[this.partitionIndex]!
  }

  /** Visits all cells by partition, but unsorted within each partition. */
  forEach(visit: (cell: Buffer, at: number, chunk: number) => void): void {
    for (let entry = 0; entry < this.count; entry += 1) {
      const chunk = this.chunkOf[entry]!
      visit(this.chunks[chunk]!, this.keysAt[entry]! - CELL_HEADER_BYTES, chunk)
    }
  }

  advance(): void {
    this.index += 1
    if (this.index >= this.partitions[this.partitionIndex + 1]!) this.partitionIndex += 2
  }

  /** Fills the arrays from the image. @returns the number of cells in the largest partition. */
  private collect(image: MemtableImage, lengths: Uint16Array): number {
    const { partitionHeads, slotPages, localLinks = [] } = image
    let entry = 0
    let largest = 0
    for (let i = 0; i < partitionHeads.length + localLinks.length; i += 1) {
      const local = i < partitionHeads.length ? undefined : localLinks[i - partitionHeads.length]
      const partition = local?.[0] ?? i
      const from = entry
      let link = local?.[1] ?? partitionHeads[i]!
      while (link !== 0) {
        const slot = link - 1
        const page = slotPages[slot >>> PAGE_BITS]!
        const word = (slot & PAGE_MASK) * SLOT_WORDS
        const chunk = page[word + SLOT_CHUNK]!
        const offset = page[word + SLOT_OFFSET]!
        this.order[entry] = entry
        this.chunkOf[entry] = chunk
        this.keysAt[entry] = offset + CELL_HEADER_BYTES
        lengths[entry] = cellKeyLength(this.chunks[chunk]!, offset)
        entry += 1
        link = page[word + SLOT_NEXT]!
      }
      if (entry > from) this.partitions.push(partition, entry)
      if (entry - from > largest) largest = entry - from
    }
    return largest
  }
}
