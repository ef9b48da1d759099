import { CELL_HEADER_BYTES, copyBytes } from '@cassiopeia/protocol'
import { blockTag } from '../block'

/** The smallest cell has a header and a key of one byte. */
const CELL_BYTES_MIN = CELL_HEADER_BYTES + 1
/** The most that a cell adds to a block's trailer: a hash tag, an offset and a partition entry. */
const TRAILER_BYTES_PER_CELL = 10
const TRAILER_COUNTS_BYTES = 4

/**
 * Collects the cells of one data block and encodes its payload, which `block.ts` reads. Pure.
 * Adding a cell allocates nothing.
 */
export class BlockBuilder {
  cells = 0
  cellBytes = 0
  /** The payload so far. The cells stay readable here after `clear`, until the next `add`. */
  payload: Buffer
  /** Offset of the last added cell in `payload`; also valid after `clear`. */
  lastAt = 0
  private readonly usualBytes: number
  private readonly tags: Uint16Array
  private readonly offsets: Uint16Array
  private sections = 0
  private readonly sectionPartitions: Uint32Array
  private readonly sectionCells: Uint16Array

  constructor(private readonly blockBytes: number) {
    const cellsMax = Math.ceil(blockBytes / CELL_BYTES_MIN) + 1
    this.usualBytes = blockBytes + cellsMax * TRAILER_BYTES_PER_CELL + TRAILER_COUNTS_BYTES
    this.payload = Buffer.allocUnsafeSlow(this.usualBytes)
    this.tags = new Uint16Array(cellsMax)
    this.offsets = new Uint16Array(cellsMax)
    this.sectionPartitions = new Uint32Array(cellsMax)
    this.sectionCells = new Uint16Array(cellsMax)
  }

  /** Whether the block accepts a cell of `size` bytes. An empty block accepts any. */
  fits(size: number): boolean {
    return this.cells === 0 || this.cellBytes + size <= this.blockBytes
  }

  /** Copies the cell. It must fit, and must come after all cells in the block. */
  add(partition: number, hash: number, cell: Buffer, at: number, size: number): void {
    const { cells } = this
    if (cells === 0) this.resize(size)
    copyBytes(cell, at, at + size, this.payload, this.cellBytes)
    this.tags[cells] = blockTag(hash)
    this.offsets[cells] = this.cellBytes
    if (this.sections === 0 || this.sectionPartitions[this.sections - 1] !== partition) {
      this.sectionPartitions[this.sections] = partition
      this.sectionCells[this.sections] = cells
      this.sections += 1
    }
    this.lastAt = this.cellBytes
    this.cellBytes += size
    this.cells = cells + 1
  }

  /** Writes the trailer after the cells. @returns the size of the payload. */
  finish(): number {
    const { payload, cells, sections } = this
    let at = this.cellBytes
    for (let i = 0; i < sections; i += 1) {
      at = payload.writeUInt32BE(this.sectionPartitions[i]!, at)
      at = payload.writeUInt16BE(this.sectionCells[i]!, at)
    }
    for (let i = 0; i < cells; i += 1) at = putU16(payload, at, this.tags[i]!)
    for (let i = 0; i < cells; i += 1) at = putU16(payload, at, this.offsets[i]!)
    at = putU16(payload, at, cells)
    return putU16(payload, at, sections)
  }

  clear(): void {
    this.cells = 0
    this.cellBytes = 0
    this.sections = 0
  }

  private resize(cellSize: number): void {
    const single = cellSize + TRAILER_BYTES_PER_CELL + TRAILER_COUNTS_BYTES
    const bytes = Math.max(this.usualBytes, single)
    // Shrink the buffer again after a block with one large cell.
    if (this.payload.length !== bytes) this.payload = Buffer.allocUnsafeSlow(bytes)
  }
}

function putU16(bytes: Buffer, at: number, value: number): number {
  bytes[at] = value >>> 8
  bytes[at + 1] = value
  return at + 2
}
